// A consumer runs on one node at a time, and is managed from any.
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test } from 'vitest'
import type { Consumer, RecordedEvent, Store } from '../../index.js'
import { eventsOf, temporaryFolder } from '../helpers/stores.js'
import { eventually } from '../server/servers.js'
import { childNode } from './children.js'
import { MemoryJournal } from './memory-journal.js'
import { EVENT, gate, hold, nodeOf, twoNodes } from './nodes.js'

const active = (consumer: Consumer) => eventually(() => expect(consumer.active).toBe(true))

async function noting(store: Store) {
  const seen: number[] = []
  const consumer = await store.consume('work', EVENT, ({ position }) => void seen.push(position))
  return { seen, consumer }
}

test('a second one stands by, and goes on where the first has closed', async () => {
  const { a, b } = await twoNodes()
  const first = await noting(a.store)
  await active(first.consumer)
  const second = await noting(b.store)
  await second.consumer.upTo((await b.store.append([EVENT, EVENT])).lastPosition)
  expect(second.consumer.active).toBe(false)
  expect(await b.store.consumers.get('work')).toMatchObject({ running: true, position: 1 })
  await a.store.close()
  await second.consumer.upTo((await b.store.append(EVENT)).position)
  expect([first.seen, second.seen]).toEqual([[0, 1], [2]])
})

test('a node that was killed has its consumer again when it is back', async () => {
  const [journal, folder] = [new MemoryJournal(), temporaryFolder()]
  const child = await childNode(journal.way(), { folder })
  await child.run(
    `await (await store.consume('work', { entity: 'e', fact: 'f' }, () => {})).upTo()`,
  )
  await child.kill()
  expect((await noting((await nodeOf(journal, { folder })).store)).consumer.active).toBe(true)
})

test('a silent node loses its consumer; when it is back it saves nothing, and its effect is not stored again', async () => {
  const { a, b } = await twoNodes({ journalTimeoutMs: 60_000 })
  const [entered, goOn] = [gate(), gate()]
  const consume = (store: Store, by: string, before: () => unknown) =>
    store.consume('work', EVENT, async (_, { append }) => {
      await before()
      await append({ entity: 'effects', fact: 'done', payload: by })
    })
  const first = await consume(a.store, 'a', () => {
    entered.resolve()
    return goOn.promise
  })
  await a.store.append(EVENT)
  await entered.promise
  const release = hold(a.way)
  const second = await consume(b.store, 'b', () => {})
  await b.store.append([EVENT, EVENT])
  await expect.poll(() => second.active, { timeout: 50_000 }).toBe(true)
  await second.upTo()
  goOn.resolve()
  await sleep(1200)
  release()
  await eventually(() => expect(first.active).toBe(false))
  await first.close()
  await second.close()
  await a.store.sync()
  expect((await a.store.stream('effects').toArray()).map(({ payload }) => payload)).toEqual([
    'b',
    'b',
    'b',
  ])
  expect((await a.store.consumers.get('work'))?.position).toBeGreaterThanOrEqual(2)
}, 90_000)

test('what is parked on one node is retried and skipped from another', async () => {
  const { a, b } = await twoNodes()
  let fails = true
  const seen: string[] = []
  const handle = ({ entity }: RecordedEvent): void => {
    if (fails) throw new Error('not now')
    seen.push(entity)
  }
  const consumer = await a.store.consume('work', {}, handle, { attempts: 1, onParked() {} })
  await b.store.append([...eventsOf('x', 1), ...eventsOf('y', 1)])
  await eventually(async () => expect(await b.store.consumers.parked('work').count()).toBe(2))
  fails = false
  await b.store.consumers.skip('work', 'x')
  expect(await b.store.consumers.retry('work')).toBe(1)
  await eventually(async () =>
    expect([seen, await b.store.consumers.parked('work').count()]).toEqual([['y'], 0]),
  )
  await expect(b.store.consumers.skip('work', 'z')).rejects.toMatchObject({
    code: 'ERR_INVALID_ARGUMENT',
  })
  expect(consumer.active).toBe(true)
})

test('it is reset or deleted from another node only while it runs on none', async () => {
  const { a, b } = await twoNodes()
  await a.store.append([EVENT, EVENT])
  const { consumer } = await noting(a.store)
  await consumer.upTo()
  const running = { code: 'ERR_CONSUMER_RUNNING' }
  await expect(b.store.consumers.reset('work', { from: 'start' })).rejects.toMatchObject(running)
  await consumer.close()
  await b.store.consumers.reset('work', { from: 'start' })
  const again = await noting(a.store)
  await again.consumer.upTo()
  expect(again.seen).toEqual([0, 1])
  await again.consumer.close()
  expect(await b.store.consumers.delete('work')).toBe(true)
})

test('it goes on by itself after the journal was away for longer than calls wait', async () => {
  const { a, b } = await twoNodes({ journalTimeoutMs: 500 })
  const [entered, goOn] = [gate(), gate()]
  const consumer = await a.store.consume(
    'work',
    EVENT,
    async (_, { append }) => {
      entered.resolve()
      await goOn.promise
      await append({ entity: 'effects', fact: 'done' })
    },
    { attempts: 1000, retryDelayMs: [10, 10], onRetry() {} },
  )
  await eventually(() => b.store.append({ ...EVENT, id: '00000000-0000-4000-8000-000000000000' }))
  await entered.promise
  a.way.isCut = true
  goOn.resolve()
  await sleep(1500)
  a.way.isCut = false
  await eventually(async () => expect(await b.store.stream('effects').count()).toBe(1))
  await active(consumer)
})
