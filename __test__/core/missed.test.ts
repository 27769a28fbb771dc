// Followers learn how many events they missed, because retention rules had hidden them before.

import { expect, test } from 'vitest'
import { manualTime, Store, type Subscription } from '../../index.js'
import { forceExpiry } from '../helpers/retention.js'
import { memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'

const order = (nth: number) => ({
  entity: `order:${nth % 5}`,
  fact: nth % 2 === 0 ? 'placed' : 'paid',
  scope: nth < 20 ? 'a' : 'b',
})
const orders = Array.from({ length: 40 }, (_, nth) => order(nth))
/** Leaves the newest events, one of each order. */
const keepOne = { name: 'last', match: { fact: ['placed', 'paid'] }, maxCount: 1 }
const missedBy = async (store: Store, name: string) => (await store.consumers.get(name))?.missed

test('a consumer that stood still tells how many', async () => {
  const store = await memoryStore()
  const handled: number[] = []
  const start = () =>
    store.consume('c', { fact: 'placed' }, ({ position }) => void handled.push(position), {
      from: 'start',
    })
  await store.append({ entity: 'first', fact: 'placed' })
  const before = await start()
  await before.upTo()
  await before.close()
  await store.append(orders)
  expect(await missedBy(store, 'c')).toBe(0)
  // What people have deleted is not missed, before and after a rule.
  await store.delete('order:1', { upTo: 10 })
  await forceExpiry(store, keepOne)
  await store.delete('order:2', { upTo: 10 })
  const missed = orders.flatMap(({ entity, fact }, nth) => {
    const isDeleted = nth < 10 && (entity === 'order:1' || entity === 'order:2')
    return fact === 'placed' && nth < 35 && !isDeleted ? [nth + 1] : []
  })
  expect(await missedBy(store, 'c')).toBe(missed.length)
  // Little remains of what is gone from the files, so the number is at least one for each order.
  await store.compact()
  const left = (await missedBy(store, 'c')) ?? 0
  expect(left).toBeGreaterThanOrEqual(5)
  expect(left).toBeLessThanOrEqual(missed.length)

  const after = await start()
  await after.upTo()
  expect(await missedBy(store, 'c')).toBe(left)
  await after.close()
  expect(handled).toEqual([0, 37, 39])
  // The number stays, and the place has passed those that were missed.
  expect(await missedBy(store, 'c')).toBe(left)
})

test('a new consumer knows what it never gets', async () => {
  const store = await memoryStore()
  await store.append(orders)
  await store.retention.set(keepOne)
  await (await store.consume('new', {}, () => {}, { from: 'start' })).upTo()
  await store.append(orders)
  await store.consume('now', {}, () => {}, { from: 'now' })
  expect([await missedBy(store, 'new'), await missedBy(store, 'now')]).toEqual([35, 0])
})

test('a subscription counts them as it passes, in other openers too', async () => {
  const folder = temporaryFolder()
  const store = await openStore(folder)
  const reader = await openStore(folder, { readOnly: true })
  await store.append(orders)
  await store.retention.set(keepOne)
  await store.append({ entity: 'new', fact: 'placed' })
  const counts = async (subscription: Subscription) => {
    const passed: [number, number][] = []
    for await (const { position } of subscription) {
      passed.push([position, subscription.missed])
      if (subscription.live) break
    }
    return passed
  }
  for (const opener of [store, reader]) {
    const after = { after: 20, partial: true }
    expect(await counts(opener.subscribe())).toEqual(
      [35, 36, 37, 38, 39, 40].map((position) => [position, 35]),
    )
    expect((await counts(opener.subscribe({}, after))).at(0)).toEqual([35, 14])
    expect((await counts(opener.subscribe({ entity: 'order:0' }, after))).at(0)).toEqual([35, 2])
  }
})

test('a partial projection counts those that it came too late for', async () => {
  const store = await memoryStore()
  const count = { initial: () => 0, apply: (events: number) => events + 1 }
  const early = store.project(count)
  await store.append(orders)
  expect(await early.upTo()).toBe(40)
  await store.retention.set(keepOne)
  const late = store.project(count, { fact: 'placed' }, { partial: true })
  await Promise.all([early.upTo(), late.upTo()])
  expect([early.missed, early.state]).toEqual([0, 40])
  expect([late.missed, late.state]).toEqual([18, 2])
})

test.each([
  ['deleted', (store: Store) => store.delete('order:0', { upTo: 3 }), false],
  ['expired', (store: Store) => store.retention.set(keepOne), true],
])(
  'a partial subscription passes events that were %s and purged while it was busy, and another only deleted ones',
  async (_, hide, isMissed) => {
    const store = await openStore(temporaryFolder())
    const placed = { entity: 'order:0', fact: 'placed' }
    await store.append({ ...placed, entity: 'first' })
    const [events, strict] = [true, false].map((partial) =>
      store.subscribe({ fact: 'placed' }, { partial }),
    ) as [Subscription, Subscription]
    const next = async (one: Subscription) =>
      one[Symbol.asyncIterator]()
        .next()
        .then(
          ({ value }) => value?.position,
          ({ code }) => code,
        )
    expect([await next(events), await next(strict)]).toEqual([0, 0])
    await store.append([placed, placed, placed, placed])
    await hide(store)
    await store.compact()
    expect([await next(events), events.missed > 0]).toEqual([4, isMissed])
    expect(await next(strict)).toBe(isMissed ? 'ERR_HISTORY_HIDDEN' : 4)
  },
)

test('a timer counts as missed although a compaction has kept no record of its event', async () => {
  const time = manualTime()
  await using store = await Store.memory({ time })
  const delays = [0, 0, 60_000, 0, 0, 0]
  await store.append(
    delays.map((ms) => ({ ...order(0), payload: { at: time.now.getTime() + ms } })),
  )
  await time.advance(10)
  const consumer = await store.consume('c', {}, () => {}, {
    from: 'start',
    due: { at: 'payload.at' },
  })
  await consumer.upTo()
  await forceExpiry(store, keepOne)
  await store.compact()
  await time.advance(61_000)
  await consumer.upTo()
  expect(await missedBy(store, 'c')).toBe(1)
})

test('a parked event of an unordered consumer counts as missed without such a record too', async () => {
  const store = await memoryStore()
  await store.append(Array.from({ length: 6 }, () => order(0)))
  const handled = new Set<number>()
  const consumer = await store.consume(
    'c',
    { fact: 'placed' },
    ({ position }) => {
      if (position === 2) throw new Error('not now')
      handled.add(position)
    },
    { from: 'start', order: 'none', attempts: 1, onParked() {} },
  )
  await consumer.upTo()
  await forceExpiry(store, keepOne)
  await store.compact()
  await store.consumers.retry('c')
  await consumer.upTo()
  expect(handled).toEqual(new Set([0, 1, 3, 4, 5]))
  expect(await store.consumers.get('c')).toMatchObject({ missed: 1, parked: 0 })
})
