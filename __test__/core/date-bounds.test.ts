// Ranges of dates. A Date has milliseconds and a clock has nanoseconds, so a Date stands for its whole millisecond.
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { type ClockRange, clock, type Store } from '../../index.js'
import { refusedArgument, rejectedArgument } from '../helpers/refusals.js'
import { cases } from '../helpers/seeded.js'
import { memoryStore } from '../helpers/stores.js'

const NOON = Date.UTC(2026, 0, 1, 12)
const date = (ms: number) => new Date(NOON + ms)
/** Gives the clock of a number of nanoseconds after noon, with further bytes after it if they are given. */
const at = (ns: number, ...more: number[]) =>
  Uint8Array.of(...clock.fromNs(BigInt(NOON) * 1_000_000n + BigInt(ns)), ...more)

async function storeWith(...clocks: Uint8Array[]): Promise<Store> {
  const store = await memoryStore()
  await store.append(clocks.map((clock) => ({ entity: 'a', fact: 'f', clock })))
  return store
}

const found = async (store: Store, range: ClockRange) =>
  (await store.query({ clock: range }).toArray()).map(({ position }) => position)

test('an event that has just been stored is found with until(new Date())', async () => {
  const store = await memoryStore()
  for (let i = 1; i <= 200; i++) {
    await store.append({ entity: 'a', fact: 'f' })
    expect(await store.query().until(new Date()).count()).toBe(i)
  }
  const last = (await store.latest('a'))?.clock as Uint8Array
  expect(await store.query().until(clock.toDate(last)).count()).toBe(200)
})

test('a date includes exactly its whole millisecond', async () => {
  const clocks = [at(-1), at(0), at(999_999), at(999_999, 0xff, 7), at(1_000_000)]
  const store = await storeWith(...clocks)
  expect(await found(store, { from: date(0) })).toEqual([1, 2, 3, 4])
  expect(await found(store, { to: date(0) })).toEqual([0, 1, 2, 3])
  expect(await found(store, { before: date(0) })).toEqual([0])
  expect(await found(store, { from: date(0), to: date(0) })).toEqual([1, 2, 3])
  expect(await store.query().since(date(0)).until(date(0)).count()).toBe(3)
  expect(await found(store, { to: clock.fromDate(date(0)) })).toEqual([0, 1])
})

test('two ranges that meet at a date share no event and miss none', async () => {
  const store = await memoryStore()
  await fc.assert(
    fc.property(
      fc.nat(4_000_000),
      fc.nat(4),
      fc.uint8Array({ maxLength: 3 }),
      async (ns, ms, more) => {
        const { position } = await store.append({ entity: 'a', fact: 'f', clock: at(ns, ...more) })
        const within = async (range: ClockRange) =>
          (await store.query({ clock: range }, { from: position }).toArray()).length === 1
        const later = await within({ from: date(ms) })
        expect(await within({ before: date(ms) })).toBe(!later)
        expect(await within({ to: date(ms - 1) })).toBe(!later)
      },
    ),
    cases(100),
  )
})

test('dates outside the range of clocks include every event on their side', async () => {
  const clocks = [
    new Uint8Array(0),
    at(0),
    clock.fromNs(2n ** 64n - 1n),
    new Uint8Array(64).fill(255),
  ]
  const store = await storeWith(...clocks)
  const all = [0, 1, 2, 3]
  const [early, late] = [new Date('1900-01-01'), new Date('9999-12-31')]
  expect(await store.query().since(early).until(late).count()).toBe(4)
  expect(await found(store, { from: early, before: late })).toEqual(all)
  expect(await found(store, { from: late })).toEqual([])
  expect(await found(store, { before: early })).toEqual([])
  // The last millisecond that begins within the range of clocks.
  const last = clock.toDate(clock.fromNs(2n ** 64n - 1n))
  expect(await found(store, { to: last })).toEqual(all)
  expect(await found(store, { from: last })).toEqual([2, 3])
  expect(await found(store, { from: new Date(0) })).toEqual([1, 2, 3])
})

test('a condition counts the whole millisecond too', async () => {
  const store = await storeWith(at(999_999))
  const unless = { match: { clock: { to: date(0) } } }
  await expect(store.append({ entity: 'a', fact: 'f' }, { unless })).rejects.toMatchObject({
    code: 'ERR_CONDITION_FAILED',
  })
})

test('invalid dates and other times are refused as every bound, and dates outside of 1970 to 2554 as a clock', async () => {
  const store = await memoryStore()
  for (const none of [new Date(Number.NaN), Number.NaN, NOON, BigInt(NOON), '2026-01-01', null]) {
    for (const bound of ['from', 'to', 'before']) {
      refusedArgument(() => store.query({ clock: { [bound]: none } }), `filter.clock.${bound}`)
    }
    refusedArgument(() => store.query().since(none as Date), 'clock')
    refusedArgument(() => store.query().until(none as Date), 'clock')
  }
  for (const [text, message] of [
    ['1969-12-31', /before 1970/],
    ['2555-01-01', /after the year 2554/],
  ] as const) {
    const append = () => store.append({ entity: 'a', fact: 'f', clock: new Date(text) })
    expect((await rejectedArgument(append, 'events[0].clock')).message).toMatch(message)
  }
})
