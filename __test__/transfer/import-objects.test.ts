// Imports of events that are given as objects.
import { Readable } from 'node:stream'
import { expect, test } from 'vitest'
import type { EventJson, NewEvent } from '../../index.js'
import { memoryStore } from '../helpers/stores.js'

const rows: NewEvent[] = [
  { entity: 'order:1', fact: 'placed', clock: new Date('2026-03-01'), payload: { total: 3 } },
  { entity: 'order:1', fact: 'photographed', payload: Uint8Array.of(1, 2, 255), tags: ['new'] },
  { entity: 'order:2', fact: 'noted', payload: 'text', metadata: { by: 'ada' } },
]
async function* cursor() {
  yield* rows
}

test.each([
  ['an array', () => rows],
  ['a set', () => new Set(rows)],
  ['a generator', cursor],
  ['a stream of objects', () => Readable.from(rows)],
])('%s is imported, and known when it comes again', async (_, source) => {
  const store = await memoryStore()
  expect(await store.import(source())).toEqual({ events: 3, skipped: 0 })
  const [placed, photographed, noted] = await store.all().toArray()
  expect(placed).toMatchObject({ payload: { total: 3 }, occurredAt: new Date('2026-03-01') })
  expect(photographed).toMatchObject({ payload: Uint8Array.of(1, 2, 255), tags: ['new'] })
  expect(noted).toMatchObject({ payload: 'text', metadata: { by: 'ada' } })
  expect(await store.import(source())).toEqual({ events: 0, skipped: 3 })
})

test('rows of a table may have null, a number as the id and a time as text', async () => {
  const store = await memoryStore()
  const row = { entity: 'a', fact: 'f', id: 17, clock: '2021-03-01 01:02:45.866+01', scope: null }
  await store.import([row as never])
  const event = await store.latest('a')
  expect(event).toMatchObject({ scope: '', occurredAt: new Date('2021-03-01T00:02:45.866Z') })
  expect(await store.import([{ ...row, id: '17' } as never])).toMatchObject({ skipped: 1 })
})

test('the events of another store are imported as they are', async () => {
  const [from, to, third] = [await memoryStore(), await memoryStore(), await memoryStore()]
  await from.import(rows)
  await to.import(from.all())
  await third.import((await from.all().toArray()).map((event): EventJson => event.toJSON()))
  const events = (await from.all().toArray()).map(({ id, clock, payload }) => [id, clock, payload])
  for (const copy of [to, third]) {
    const copied = await copy.all().toArray()
    expect(copied.map(({ id, clock, payload }) => [id, clock, payload])).toEqual(events)
  }
})

test('objects in the other format are imported too', async () => {
  const store = await memoryStore()
  const event = { specversion: '1.0', id: 'a', source: '/shop', type: 'placed', data: { n: 1 } }
  await store.import([event as never], { format: 'cloudevents' })
  expect(await store.event(0)).toMatchObject({ fact: 'placed', payload: { n: 1 } })
})

test.each([
  [{ entity: 'a' }, /fact is missing/],
  [{ entity: 'a', fact: 'f', payload: { n: Number.NaN } }, /payload\.n is NaN/],
  [{ entity: 'a', fact: 'f', payload: { n: 1n } }, /payload\.n is a bigint/],
  [{ entity: 'a', fact: 'f', clock: new Date('never') }, /clock is not a valid date/],
  [{ entity: 'a', fact: 'f', time: 5 }, /'time' is not a member.*perhaps you mean 'clock'/],
  [['a', 'f'], /must be an object, not an array/],
  [undefined, /must be an object, not undefined/],
])('the mistake in %o is told with the number of the event', async (bad, message) => {
  const store = await memoryStore()
  await expect(store.import([rows[0], bad, rows[1]] as never)).rejects.toMatchObject({
    code: 'ERR_IMPORT',
    line: 2,
    column: 0,
    message: expect.stringMatching(/^Event 2: .*The events before it are stored/),
  })
  await expect(store.import([bad] as never)).rejects.toThrow(message)
  expect(await store.head()).toBe(0)
})

test('events that are too many for one append are stored in several', {
  tags: 'slow',
}, async () => {
  const store = await memoryStore()
  const payload = 'x'.repeat(1 << 20)
  const large = Array.from({ length: 100 }, (_, n) => ({
    entity: 'a',
    fact: 'f',
    payload: [n, payload],
  }))
  expect(await store.import(large)).toEqual({ events: 100, skipped: 0 })
})

test.each([
  [{ entity: 'a', fact: 'f' }, /put a single event into an array/],
  [Promise.resolve([]), /await it first/],
  [17, /must be a string or a URL, not 17/],
  ['{"entity":"a","fact":"f"}', /as \[text\]/],
])('%o is refused as a source', async (source, message) => {
  const store = await memoryStore()
  const refused = { argument: 'source', message: expect.stringMatching(message) }
  await expect(store.import(source as never)).rejects.toMatchObject(refused)
})
