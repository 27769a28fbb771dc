// Reads by recorded time.
import { setTimeout } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { type Fold, manualTime, type NewEvent, Store } from '../../index.js'
import { refusedArgument, rejectedArgument } from '../helpers/refusals.js'
import {
  memoryStore,
  openStore,
  positions,
  temporaryFolder,
  testOfWriter,
} from '../helpers/stores.js'

const count: Fold<number> = {
  name: 'n',
  revision: 1,
  snapshotEvery: 1,
  initial: () => 0,
  apply: (n) => n + 1,
}
const [EARLIEST, LATEST] = [new Date(-8.64e15), new Date(8.64e15)]

/** Appends, and returns the recorded time once its millisecond is over. */
async function record(store: Store, events: NewEvent[]): Promise<Date> {
  const { lastPosition } = await store.append(events)
  const time = (await store.event(lastPosition))?.recordedAt as Date
  while (Date.now() <= time.getTime() + 1) await setTimeout(1)
  return time
}

/** Records an event of `a` and one of `b` at each of four times. Their own clocks go backwards. */
async function history(store: Store): Promise<Date[]> {
  const times: Date[] = []
  for (const year of [2200, 2100, 2000, 1990]) {
    const clock = new Date(Date.UTC(year))
    times.push(
      await record(
        store,
        ['a', 'b'].map((entity) => ({ entity, fact: `${year}`, clock })),
      ),
    )
  }
  return times
}

test('positionAt() includes the whole millisecond, and takes any date', async () => {
  const store = await memoryStore()
  expect(await store.positionAt(LATEST)).toBe(-1)
  for (const [nth, time] of (await history(store)).entries()) {
    const around = [-1, 0, 1].map((ms) => store.positionAt(new Date(time.getTime() + ms)))
    expect(await Promise.all(around)).toEqual([2 * nth - 1, 2 * nth + 1, 2 * nth + 1])
  }
  const ends = [EARLIEST, new Date(-1), new Date(0), LATEST]
  expect(await Promise.all(ends.map((date) => store.positionAt(date)))).toEqual([-1, -1, -1, 7])
})

test('reads and folds end with what was recorded, whatever clocks and snapshots say', async () => {
  const store = await memoryStore()
  const times = await history(store)
  await store.load(count, 'a')
  await store.load(count, [{ entity: 'b' }])
  for (const [n, asOf] of [EARLIEST, ...times].entries()) {
    const ofA = [0, 2, 4, 6].slice(0, n)
    expect(await store.all({ asOf }).count()).toBe(2 * n)
    expect(positions(await store.stream('a', { asOf }).toArray())).toEqual(ofA)
    expect(await store.stream('a', { asOf }).count()).toBe(n)
    expect((await store.stream('a', { asOf, backwards: true }).first())?.position).toBe(ofA.at(-1))
    const byClock = store.query({ entity: 'a' }).asOf(asOf).orderBy('clock').backwards()
    expect(positions(await byClock.toArray())).toEqual(ofA)
    expect(await store.load(count, 'a', { asOf })).toEqual({ state: n, version: n - 1 })
    expect(await store.load(count, [{ entity: 'b' }], { asOf })).toMatchObject({
      state: n,
      head: 2 * n - 1,
    })
  }
})

test('a read of many batches keeps its end, and its date is copied', async () => {
  const store = await memoryStore()
  const event = { entity: 'a', fact: 'f', payload: 'x'.repeat(50_000) }
  const asOf = await record(store, Array(60).fill(event))
  await store.append(event)
  const reading = store.all({ asOf, after: (await store.event(0))?.checkpoint })
  asOf.setTime(0)
  expect(positions(await reading.toArray())).toEqual(Array.from({ length: 59 }, (_, n) => n + 1))
})

test.each([[['2200']], [['2100', '2000']], [['2000', '1990']]])(
  'purging the facts %j leaves the times of the others',
  async (fact) => {
    const folder = temporaryFolder()
    const store = await openStore(folder, { durability: 'none' })
    const times = await history(store)
    await store.delete({ fact })
    const left = positions(await store.all().toArray())
    await store.compact()
    await store.close()
    const again = await openStore(folder)
    for (const [n, asOf] of [EARLIEST, ...times].entries())
      expect(positions(await again.all({ asOf }).toArray())).toEqual(
        left.filter((at) => at < 2 * n),
      )
    expect(await again.positionAt(LATEST)).toBe(7)
  },
)

testOfWriter('times hold across segments that a retention rule has thinned', async () => {
  const time = manualTime()
  await using store = await Store.memory({ time, segmentMaxBytes: 1 << 20 })
  const times: Date[] = []
  for (let nth = 0; nth < 60; nth++) {
    await store.append({
      entity: 's',
      fact: nth % 7 ? 'noise' : 'kept',
      payload: 'x'.repeat(60_000),
    })
    times.push(time.now)
    await time.advance(1000)
  }
  await store.retention.set({ name: 'r', match: { fact: 'noise' }, maxAgeMs: 1 })
  await store.compact()
  for (const [nth, asOf] of times.entries())
    expect(await store.all({ asOf }).count()).toBe(Math.floor(nth / 7) + 1)
})

test('what is no valid date is refused', async () => {
  const store = await memoryStore()
  for (const asOf of [new Date(Number.NaN), '2026-03-03'] as Date[]) {
    refusedArgument(() => store.all({ asOf }), 'options.asOf')
    await rejectedArgument(() => store.load(count, 'a', { asOf }), 'options.asOf')
    await rejectedArgument(() => store.positionAt(asOf), 'date')
  }
  await rejectedArgument(() => store.positionAt(Date.now() as never), 'date')
})
