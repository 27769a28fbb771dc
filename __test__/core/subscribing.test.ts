import { expect, test } from 'vitest'
import type { RecordedEvent, Store, Subscription } from '../../index.js'
import { refusedArgument, rejected } from '../helpers/refusals.js'
import {
  eventsOf,
  memoryStore,
  onEachBackend,
  openStore,
  positions,
  temporaryFolder,
  testWithFiles,
} from '../helpers/stores.js'

/** Takes a number of events, and leaves the subscription open. */
async function take(subscription: Subscription, count: number): Promise<RecordedEvent[]> {
  const iterator = subscription[Symbol.asyncIterator]()
  const events: RecordedEvent[] = []
  while (events.length < count) {
    const { value } = await iterator.next()
    if (value === undefined) throw new Error('the subscription ended')
    events.push(value)
  }
  return events
}

onEachBackend((make) => {
  testWithFiles(
    'a subscription gives what is stored, then what is appended, once and in order',
    async () => {
      const store = await make()
      await store.append(eventsOf('a', 3))
      const subscription = store.subscribe()
      expect(positions(await take(subscription, 3))).toEqual([0, 1, 2])
      const next = take(subscription, 5)
      await store.append(eventsOf('a', 2))
      await store.append(eventsOf('b', 2))
      store.appendSync(eventsOf('c', 1))
      expect(positions(await next)).toEqual([3, 4, 5, 6, 7])
    },
  )

  test('it gives only what matches, and its place moves past the rest', async () => {
    const store = await make()
    const subscription = store.subscribe({ fact: 'f1' })
    const batches = subscription.batches()[Symbol.asyncIterator]()
    expect((await batches.next()).value).toEqual([])
    expect(subscription.position).toBe(-1)
    expect(subscription.checkpoint).toBe('')
    await store.append(eventsOf('a', 3))
    expect(positions((await batches.next()).value ?? [])).toEqual([1])
    expect(subscription.position).toBe(2)
    expect(subscription.checkpoint).toBe((await store.event(2))?.checkpoint)
  })
})

test('its place is after the last event that was handed out', async () => {
  const store = await memoryStore()
  await store.append(eventsOf('a', 3))
  const subscription = store.subscribe({ fact: ['f0', 'f1'] }, { after: -1 })
  const [first] = await take(subscription, 1)
  expect([subscription.position, subscription.checkpoint]).toEqual([0, first?.checkpoint])
  await take(subscription, 1)
  expect(subscription.position).toBe(2)
  await store.close()
  expect(subscription.checkpoint).toMatch(/^0000000000000002:/)
})

test('it says when it has caught up, and when it falls behind', async () => {
  const store = await memoryStore()
  await store.append(eventsOf('a', 3))
  const subscription = store.subscribe()
  const told: string[] = []
  subscription.on('caughtUp', (position) => told.push(`caught up at ${position}`))
  subscription.on('fellBehind', (position) => told.push(`fell behind at ${position}`))
  await take(subscription, 2)
  expect(subscription.live).toBe(false)
  await take(subscription, 1)
  expect(subscription.live).toBe(true)
  expect(told).toEqual([])
  const rest = take(subscription, 2000)
  await subscription.caughtUp
  for (let nth = 0; nth < 2; nth++) await store.append(eventsOf('b', 1000))
  await rest
  await store.append(eventsOf('c', 1))
  await take(subscription, 1)
  expect(told.slice(0, 2)).toEqual(['caught up at 2', 'fell behind at 2'])
})

testWithFiles('it is woken by an append that blocks the thread', async () => {
  const store = await memoryStore()
  const subscription = store.subscribe()
  const next = take(subscription, 1)
  await subscription.caughtUp
  store.appendSync(eventsOf('a', 1))
  expect(positions(await next)).toEqual([0])
})

test('it begins at the start, now, at a position, or after an event', async () => {
  const store = await memoryStore()
  await store.append(eventsOf('a', 5))
  const checkpoint = (await store.event(2))?.checkpoint as string
  const first = async (options: Parameters<Store['subscribe']>[1]) =>
    positions(await take(store.subscribe({}, options), 1))
  const now = first({ from: 'now' })
  await store.append(eventsOf('a', 1))
  expect(await now).toEqual([5])
  expect(await first({})).toEqual([0])
  expect(await first({ from: 'start' })).toEqual([0])
  expect(await first({ from: 2 })).toEqual([2])
  expect(await first({ after: 2 })).toEqual([3])
  expect(await first({ after: checkpoint })).toEqual([3])
  expect(await first({ after: '' })).toEqual([0])
})

test('a place that the log does not have is refused, and named as it was given', async () => {
  const store = await memoryStore()
  await store.append(eventsOf('a', 2))
  const other = await memoryStore()
  await other.append(eventsOf('b', 2))
  const foreign = (await other.event(1))?.checkpoint as string
  const first = (after: number | string) => () => take(store.subscribe({}, { after }), 1)
  await rejected(first(2), 'ERR_POSITION_AHEAD', { position: 2, head: 1 })
  const from = { from: 4 }
  const ahead = { position: 4, head: 1 }
  await rejected(() => take(store.subscribe({}, from), 1), 'ERR_POSITION_AHEAD', ahead)
  await rejected(() => store.consume('c', {}, () => {}, from), 'ERR_POSITION_AHEAD', ahead)
  await (await store.consume('c', {}, () => {}, { from: 'start' })).close()
  await rejected(() => store.consumers.reset('c', from), 'ERR_POSITION_AHEAD', ahead)
  await rejected(first(foreign), 'ERR_CHECKPOINT_DIVERGED', { position: 1 })
})

test('a loop ends on break, on close() and when the store closes', async () => {
  const store = await memoryStore()
  await store.append(eventsOf('a', 2))
  const left = store.subscribe()
  for await (const _ of left) break
  expect((await left[Symbol.asyncIterator]().next()).done).toBe(true)
  const loop = async (subscription: Subscription) => {
    let count = 0
    for await (const _ of subscription) count++
    return count
  }
  const [closed, open] = [store.subscribe(), store.subscribe()]
  const ended = [loop(closed), loop(open)]
  await Promise.all([closed.caughtUp, open.caughtUp])
  await closed.close()
  expect(await ended[0]).toBe(2)
  await store.close()
  expect(await ended[1]).toBe(2)
})

test('a loop throws the reason of an abort, also while it waits', async () => {
  const store = await memoryStore()
  const controller = new AbortController()
  const subscription = store.subscribe({}, { signal: controller.signal })
  const waiting = take(subscription, 1)
  await subscription.caughtUp
  const reason = new Error('enough')
  controller.abort(reason)
  await expect(waiting).rejects.toBe(reason)
})

test('a query with an order or a window cannot be followed', async () => {
  const store = await memoryStore()
  const query = store.query({ fact: 'a' })
  expect(() => store.subscribe(query.orderBy('clock'))).toThrow(/in log order/)
  expect(() => store.subscribe(query.limit(3))).toThrow(/limit/)
  refusedArgument(() => store.subscribe({}, { from: 'end' as 'now' }), 'options.from')
  refusedArgument(() => store.subscribe({}, { from: 1, after: 1 }), 'options.after')
})

test('the error for a date to begin at says to match clocks', async () => {
  const store = await memoryStore()
  const { message } = refusedArgument(
    () => store.subscribe({}, { from: new Date() as never }),
    'options.from',
  )
  expect(message).toMatch(/'start', 'now' or a position, not a Date: .* { clock: { from: date } }/)
})

test('a read-only store follows its writer', async () => {
  const folder = temporaryFolder()
  const writer = await openStore(folder)
  await writer.append(eventsOf('a', 1))
  const reader = await openStore(folder, { readOnly: true })
  const three = take(reader.subscribe(), 3)
  await writer.append(eventsOf('a', 1))
  await writer.append(eventsOf('a', 1))
  expect(positions(await three)).toEqual([0, 1, 2])
})

test.each([0, 1, 600, 1500])('a loop can stop at the end of a log of %s events', async (count) => {
  const store = await memoryStore()
  for (let i = 0; i < count; i += 100) await store.append(eventsOf(`e:${i}`, Math.min(100, count)))
  const batches = store.subscribe()
  let events = 0
  for await (const batch of batches.batches()) {
    events += batch.length
    if (batches.live) break
  }
  expect(events).toBe(count)
  if (count === 0) return
  const single = store.subscribe()
  let last = -1
  for await (const event of single) {
    last = event.position
    if (single.live) break
  }
  expect(last).toBe(count - 1)
})
