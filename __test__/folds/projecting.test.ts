import { beforeEach, expect, test } from 'vitest'
import type { Fold, Store } from '../../index.js'
import { refusedArgument, rejected, rejectedArgument } from '../helpers/refusals.js'
import { eventsOf, memoryStore } from '../helpers/stores.js'

const facts: Fold<string[]> = {
  initial: () => [],
  apply: (all, event) => {
    all.push(event.fact)
  },
}
const count: Fold<number> = { initial: () => 0, apply: (count) => count + 1 }

let store: Store
beforeEach(async () => {
  store = await memoryStore()
  await store.append(eventsOf('a', 3))
})

test('a projection has what was stored before, and what is appended', async () => {
  const projection = store.project(facts)
  expect([projection.state, projection.position, projection.live]).toEqual([[], -1, false])
  expect(await projection.upTo()).toEqual(['f0', 'f1', 'f2'])
  expect([projection.position, projection.live]).toEqual([2, true])
  for (let nth = 3; nth < 20; nth++) {
    await store.append({ entity: 'b', fact: `f${nth}` })
    expect(await projection.upTo()).toHaveLength(nth + 1)
    expect(projection.state.at(-1)).toBe(`f${nth}`)
  }
})

test('a projection has only what matches, and passes the rest', async () => {
  const projection = store.project(facts, { fact: ['f1', 'x'] })
  const query = store.project(facts, store.query().fact('f1', 'x'))
  await store.append([...eventsOf('b', 2), { entity: 'b', fact: 'x' }, ...eventsOf('b', 1)])
  for (const each of [projection, query]) {
    expect(await each.upTo()).toEqual(['f1', 'f1', 'x'])
    expect(each.position).toBe(6)
  }
})

test('upTo() waits for a position that is still to come', async () => {
  const projection = store.project(count)
  const later = projection.upTo(4)
  expect(await projection.upTo(1)).toBeGreaterThanOrEqual(2)
  await store.append({ entity: 'a', fact: 'x' })
  await store.append({ entity: 'a', fact: 'y' })
  expect(await later).toBe(5)
})

test('what a fold throws stops the projection, and nobody gets a state that is half done', async () => {
  const failed = new Error('failed')
  const projection = store.project({
    initial: () => 0,
    apply: (sum: number, event) => {
      if (event.fact === 'bad') throw failed
      return sum + 1
    },
  })
  expect(await projection.upTo()).toBe(3)
  await Promise.all([
    expect(projection.upTo(1e6)).rejects.toBe(failed),
    store.append({ entity: 'a', fact: 'bad' }),
  ])
  await expect(projection.stopped).rejects.toBe(failed)
  await expect(projection.upTo()).rejects.toBe(failed)
  await expect(projection.upTo(0)).rejects.toBe(failed)
  expect(() => projection.state).toThrow(failed)
  expect(projection.live).toBe(false)
  await projection.close()
})

test('close(), an abort and the store end a projection, which keeps its state', async () => {
  const closed = store.project(count)
  const controller = new AbortController()
  const aborted = store.project(count, undefined, { signal: controller.signal })
  const left = store.project(count)
  for (const each of [closed, aborted, left]) await each.upTo()
  const ends = [closed, aborted, left].map((each) => each.upTo(9).catch((error) => error))

  await closed.close()
  controller.abort(new Error('enough'))
  await aborted.stopped
  await rejected(() => closed.upTo(9), 'ERR_CLOSED')
  await store.append({ entity: 'a', fact: 'x' })
  await left.upTo()
  await store.close()
  await left.stopped
  expect([closed.state, aborted.state, left.state]).toEqual([3, 3, 4])
  const closing = { code: 'ERR_CLOSED' }
  expect(await Promise.all(ends)).toMatchObject([closing, { message: 'enough' }, closing])
  refusedArgument(() => store.project(3 as never), 'fold')
})

test('progress goes from the first event to the head of the beginning, once', async () => {
  await store.append(eventsOf('b', 3000))
  const shares: number[] = []
  let events = 0
  const onProgress = (progress: { events: number; share: number }) => {
    shares.push(progress.share)
    events = progress.events
  }
  const projection = store.project(count, undefined, { onProgress })
  await projection.upTo()
  await store.append(eventsOf('b', 1))
  await projection.upTo()
  expect(shares.filter((share) => share === 1)).toHaveLength(1)
  expect(shares.at(-1)).toBe(1)
  expect(events).toBeGreaterThanOrEqual(3003)
})

test('wrong arguments are named', async () => {
  refusedArgument(() => store.project(count, { fcat: 'x' } as never), 'over.fcat')
  refusedArgument(() => store.project(count, store.query().limit(1)), 'over')
  refusedArgument(() => store.project(count, [], { onProgress: 1 as never }), 'options.onProgress')
  refusedArgument(() => store.project(count, [], { from: 3 } as never), 'options.from')
  await rejectedArgument(() => store.project(count).upTo(0.5), 'position')
})
