// Live subscriptions with the same filter share one read, and still behave as if each were alone.
import { expect, onTestFinished, test, vi } from 'vitest'
import type { RecordedEvent, Store, Subscription } from '../../index.js'
import { resultBudget } from '../../src/core/loop/turn-budget.js'
import { rowOfEvent } from '../../src/core/read/event.js'
import { Follower } from '../../src/core/subscribe/follower.js'
import { contextOf } from '../../src/store.js'
import { encryptingStore, secretOf } from '../helpers/encryption.js'
import { eventsOf, memoryStore, positions, testOfWriter } from '../helpers/stores.js'
import { eventually } from '../server/servers.js'

const turn = () => new Promise(setImmediate)
const upTo = (count: number, from = 0) => Array.from({ length: count }, (_, nth) => from + nth)

/** Subscribes, and returns once all subscriptions are waiting for their first event. */
async function waiting(store: Store, filters: readonly object[], signal?: AbortSignal) {
  const waits = vi.spyOn(contextOf(store, 'test').session, 'wait')
  const all = filters.map((filter, nth) =>
    store.subscribe(filter, { from: 'now', ...(nth === 0 && signal && { signal }) }),
  )
  const first = all.map(next)
  await Promise.all(all.map(({ caughtUp }) => caughtUp))
  await turn()
  // A subscription that has caught up reads once more if the engine is busy when it wants to wait.
  await eventually(() => {
    const followers = waits.mock.calls.flat().filter((one) => one instanceof Follower)
    expect(new Set(followers).size).toBe(all.length)
  })
  waits.mockRestore()
  return { all, first }
}

async function next(subscription: Subscription): Promise<RecordedEvent> {
  return (await subscription[Symbol.asyncIterator]().next()).value as RecordedEvent
}

async function rest(subscription: Subscription, count: number): Promise<number[]> {
  const events: RecordedEvent[] = []
  while (events.length < count) events.push(await next(subscription))
  return positions(events)
}

/** Counts the reads that events have come from. */
const readsOf = (events: readonly RecordedEvent[]): number =>
  new Set(
    events.map((event) => {
      const { view } = rowOfEvent(event)[0]
      return events.findIndex((other) => {
        const { buffer, byteOffset } = rowOfEvent(other)[0].view
        return buffer === view.buffer && byteOffset === view.byteOffset
      })
    }),
  ).size

const A = { entity: 'a' }

test('subscriptions with the same filter wait and read once, and others do not join them', async () => {
  const store = await memoryStore()
  const waits = vi.spyOn(contextOf(store, 'test').session.wakeUps, 'wait')
  const { first } = await waiting(store, [A, A, A, { entity: 'b' }, { entity: 'b' }])
  // A busy engine refuses a wait with NaN.
  expect(waits.mock.results.filter(({ value }) => !Number.isNaN(value))).toHaveLength(2)
  await store.append([...eventsOf('a', 1), ...eventsOf('b', 1)])
  const events = await Promise.all(first)
  expect(events.map(({ entity }) => entity)).toEqual(['a', 'a', 'a', 'b', 'b'])
  expect(readsOf(events)).toBe(2)
})

test.each([
  ['JSON', { items: ['pen'] }],
  ['bytes', Uint8Array.of(1, 2, 3)],
])('a subscriber that changes an event with %s affects no other', async (_, value) => {
  const store = await memoryStore()
  const { first } = await waiting(store, [A, A])
  await store.append(upTo(2).map(() => ({ ...A, fact: 'f', payload: value, metadata: value })))
  const [one, other] = (await Promise.all(first)) as [RecordedEvent, RecordedEvent]
  expect(readsOf([one, other])).toBe(1)
  for (const field of [one.payload, one.metadata, one.link, one.previousLink, one.clock]) {
    if (field instanceof Uint8Array) new Uint8Array(field.buffer).fill(9)
    else Object(field).items.pop()
  }
  Object.assign(one, { note: 'mine' })
  expect(other).not.toHaveProperty('note')
  expect(other.toJSON()).toEqual((await store.event(0))?.toJSON())
})

test('a subscriber that pauses delays no other, misses nothing, and sees no event that was deleted meanwhile', async () => {
  const store = await memoryStore()
  const { all, first } = await waiting(store, [{}, {}, {}])
  const [slow, ...quick] = all as [Subscription, Subscription, Subscription]
  await store.append(eventsOf('a', 1))
  await Promise.all(first)
  for (const entity of ['a', 'gone', 'a']) {
    const events = Promise.all(quick.map(next))
    const { position } = await store.append(eventsOf(entity, 1))
    expect(positions(await events)).toEqual([position, position])
  }
  await store.delete('gone')
  expect(slow.position).toBe(0)
  expect(await rest(slow, 2)).toEqual([1, 3])
})

test.each([3, 700, 20_000])('each gets a burst of %i events once, and in order', async (count) => {
  const store = await memoryStore()
  const { all, first } = await waiting(store, [A, A, A])
  const reading = all.map(async (one, nth) => [
    (await first[nth])?.position,
    ...(await rest(one, 2 * count - 1)),
  ])
  for (const _ of [1, 2]) await store.append(eventsOf('a', count))
  for (const own of await Promise.all(reading)) expect(own).toEqual(upTo(2 * count))
  for (const one of all) expect([one.position, one.live]).toEqual([2 * count - 1, true])
})

test('more subscribers than one turn serves each get every event', async () => {
  const store = await memoryStore()
  const { all, first } = await waiting(
    store,
    upTo(300).map(() => A),
  )
  const reading = all.map(async (one, nth) => [
    (await first[nth])?.position,
    ...(await rest(one, 4)),
  ])
  for (const _ of upTo(5)) await store.append(eventsOf('a', 1))
  for (const own of await Promise.all(reading)) expect(own).toEqual(upTo(5))
})

testOfWriter(
  'a subscriber whose turn comes after a deletion does not get the deleted event',
  async () => {
    const store = await memoryStore()
    const { first } = await waiting(
      store,
      upTo(40).map(() => A),
    )
    const nextTurn = Promise.withResolvers<void>()
    const isSpent = vi.spyOn(resultBudget, 'isSpent')
    const paused = vi.spyOn(resultBudget, 'nextTurn')
    onTestFinished(() => void [isSpent, paused].map((spy) => spy.mockRestore()))
    // The budget runs out as soon as the first subscriber has decoded its events.
    const take = vi.spyOn(Follower.prototype, 'take')
    onTestFinished(() => take.mockRestore())
    isSpent.mockImplementation(() => take.mock.calls.length > 0 && paused.mock.calls.length === 0)
    paused.mockReturnValueOnce(nextTurn.promise)
    await store.append(eventsOf('a', 1))
    await first[0]
    await store.delete('a')
    const { position } = await store.append(eventsOf('a', 1))
    nextTurn.resolve()
    expect(positions(await Promise.all(first.slice(-2)))).toEqual([position, position])
  },
)

test('the others go on when the first is aborted and the second is closed', async () => {
  const store = await memoryStore()
  const stop = new AbortController()
  const { all, first } = await waiting(store, [A, A, A, A], stop.signal)
  stop.abort('enough')
  await expect(first[0]).rejects.toBe('enough')
  await all[1]?.close()
  expect(await first[1]).toBeUndefined()
  await store.append(eventsOf('a', 1))
  expect(positions(await Promise.all(first.slice(2)))).toEqual([0, 0])
  expect(all.map(({ position }) => position)).toEqual([-1, -1, 0, 0])
})

test('each decrypts a shared event', async () => {
  const { store } = await encryptingStore()
  const { first } = await waiting(store, [{ entity: 'e' }, { entity: 'e' }])
  await store.append(secretOf('ada'))
  const events = await Promise.all(first)
  expect(readsOf(events)).toBe(1)
  expect(events.map(({ payload }) => payload)).toEqual([{ secret: 'ada' }, { secret: 'ada' }])
  expect(events[0]?.payload).not.toBe(events[1]?.payload)
})
