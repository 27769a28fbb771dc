// The arguments that every upTo() takes.
import { getEventListeners } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import type { Fold, Projection, Store } from '../../index.js'
import { gate } from '../cluster/nodes.js'
import { run } from '../helpers/child.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { eventsOf, memoryStore } from '../helpers/stores.js'
import { counting, memoryDatabase } from '../sql/databases.js'

const count: Fold<number> = { initial: () => 0, apply: (n) => n + 1 }

type Start = (
  store: Store,
  handle: () => Promise<void>,
) => Promise<Pick<Projection<unknown>, 'upTo'>>

const READERS: Record<string, Start> = {
  consumer: (store, handle) => store.consume('c', {}, handle, { from: 'start' }),
  worker: (store, handle) => store.consume('c', {}, handle, { from: 'start', distribute: true }),
  'SQL projection': (store, before) => counting(store, memoryDatabase(), { before }),
}

describe.each(Object.entries(READERS))('a %s', (_, start) => {
  test('waits for the whole append of a receipt or a command', async () => {
    const store = await memoryStore()
    let handled = 0
    const reader = await start(store, () => sleep(10).then(() => void handled++))
    const { signal } = new AbortController()
    await reader.upTo(await store.append(eventsOf('a', 2)), { signal })
    expect(handled).toBe(2)
    await reader.upTo(await store.execute(count, 'a', () => [{ fact: 'f' }, { fact: 'f' }]))
    expect(handled).toBe(4)
    await store.append(eventsOf('a', 1))
    await reader.upTo(await store.execute(count, 'a', () => {}))
    await reader.upTo(await store.append([]))
    expect([handled, getEventListeners(signal, 'abort')]).toEqual([5, []])
    await rejectedArgument(() => reader.upTo(Promise.resolve() as never), 'position')
  })

  test('stops waiting at an abort, and continues', async () => {
    const [store, goOn] = [await memoryStore(), gate()]
    const reader = await start(store, () => goOn.promise)
    const receipt = await store.append(eventsOf('a', 1))
    await expect(reader.upTo(receipt, { signal: AbortSignal.timeout(30) })).rejects.toMatchObject({
      name: 'TimeoutError',
    })
    goOn.resolve()
    await reader.upTo(receipt)
    await expect(reader.upTo({ signal: AbortSignal.abort('early') })).rejects.toBe('early')
  })
})

test('a projection takes a receipt, and an aborted wait does not keep the process alive', async () => {
  const ended = await run(`
    const store = await Store.memory()
    const projection = store.project({ initial: () => 0, apply: (n) => n + 1 })
    console.log(String(await projection.upTo(await store.append(Array(3000).fill({ entity: 'a', fact: 'f' })))))
    await projection.upTo(5000, { signal: AbortSignal.timeout(30) }).catch(({ name }) => console.log(name))`)
  expect(ended).toMatchObject({ code: 0, stdout: '3000\nTimeoutError\n' })
})
