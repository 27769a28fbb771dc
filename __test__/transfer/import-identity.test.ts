// Which events an import takes for the same: an entity has an id once, whoever made it.

import { PassThrough, Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { describe, expect, test } from 'vitest'
import { type EventJson, type NewEvent, type Store, uuidFrom } from '../../index.js'
import { encryptingStore } from '../helpers/encryption.js'
import { memoryStore } from '../helpers/stores.js'

const importLines = (store: Store, events: readonly object[]) =>
  store.import(Readable.from(events.map((event) => `${JSON.stringify(event)}\n`)))

async function exported(store: Store): Promise<EventJson[]> {
  const target = new PassThrough()
  const [lines] = await Promise.all([text(target), store.export(target)])
  return lines
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line) as EventJson)
}

/** What somebody leaves of an export who needs only the events themselves. */
const withoutPlaces = (events: readonly EventJson[]) =>
  events.map(({ position, version, recordedAt, link, previousLink, ...event }) => event)

const order = (day: number, fact = 'placed') => ({
  entity: `order:${day}`,
  fact,
  clock: `2026-03-0${day}T08:00:00Z`,
})

test('an event with a time and no id is stored once, wherever it stands in the next file', async () => {
  const store = await memoryStore()
  await importLines(store, [order(1), order(2)])
  expect(await importLines(store, [order(2), order(3)])).toEqual({ events: 1, skipped: 1 })
})

test('the order of the members makes no difference, in a payload neither', async () => {
  const store = await memoryStore()
  await importLines(store, [{ ...order(1), payload: { a: 1, b: { c: 1, d: 2 } } }])
  const again = { payload: { b: { d: 2, c: 1 }, a: 1 }, ...order(1) }
  expect(await importLines(store, [again])).toEqual({ events: 0, skipped: 1 })
})

class Money {
  readonly #cents: number
  constructor(cents: number) {
    this.#cents = cents
  }
  toJSON() {
    return this.#cents
  }
}
const sold = (amount: unknown) => ({ ...order(1, 'sold'), payload: { amount } })

test('objects are identified by what their toJSON() returns', async () => {
  const store = await memoryStore()
  await store.import([sold(new Money(5))])
  expect(await store.import([sold(new Money(7))])).toEqual({ events: 1, skipped: 0 })
  expect(await store.import([sold(new Money(5)), sold(7)])).toEqual({ events: 0, skipped: 2 })
})

test('an object that an older version identified without its toJSON() is known', async () => {
  const store = await memoryStore()
  // An older version gave every amount the id of an empty object.
  await store.import([sold({})])
  expect(await store.import([sold(new Money(5))])).toEqual({ events: 0, skipped: 1 })
})

test('a toJSON() that returns the own fields does not change an id', async () => {
  const store = await memoryStore()
  const amount = Object.assign(Object.create({ toJSON: () => ({ cents: 5 }) }), { cents: 5 })
  await store.import([sold({ cents: 5 }), sold({ cents: 5 })])
  expect(await store.import([sold(amount), sold(amount)])).toEqual({ events: 0, skipped: 2 })
})

test('events that say the same are as many as one file has', async () => {
  const store = await memoryStore()
  const scanned = order(1, 'scanned')
  expect(await importLines(store, [scanned, order(2), scanned])).toMatchObject({ events: 3 })
  expect(await importLines(store, [scanned, scanned, scanned])).toEqual({ events: 1, skipped: 2 })
})

test('an event without id and time is known by its number in the file too', async () => {
  const store = await memoryStore()
  const opened = { entity: 'door', fact: 'opened' }
  await importLines(store, [opened, opened])
  expect(await importLines(store, [opened, opened, opened])).toEqual({ events: 1, skipped: 2 })
})

test('events that an older version has imported are known', async () => {
  const store = await memoryStore()
  // The ids are those that it gave to the lines below.
  await store.append([
    { entity: 'order:1', fact: 'placed', id: '71ae5b2b-57af-5d9d-a399-acee9f6f9323' },
    { entity: 'order:2', fact: 'placed', id: '5843c86d-2888-5150-8ad8-61533661f062' },
    { entity: 'door', fact: 'opened', id: '614f0878-3a8d-5f2d-b70b-9ea839d796dd' },
  ])
  await store.append({
    entity: '/shop',
    fact: 'placed',
    id: 'fbfb6b37-002a-5a40-a4bc-132d4b8871d2',
  })
  const lines = [
    order(1),
    { ...order(2), payload: { base64: 'AAAA' }, metadata: 3 },
    { entity: 'door', fact: 'opened' },
  ]
  expect(await importLines(store, lines)).toEqual({ events: 0, skipped: 3 })
  const event = { specversion: '1.0', id: '17', source: '/shop', type: 'placed' }
  const source = Readable.from([JSON.stringify(event)])
  expect(await store.import(source, { format: 'cloudevents' })).toMatchObject({ skipped: 1 })
})

test('events go from one store to another and back without becoming more', async () => {
  const [from, to] = [await memoryStore(), await memoryStore()]
  await from.append([order(1), order(2), order(2, 'paid')].map(({ clock: _, ...event }) => event))
  await importLines(to, await exported(from))
  const back = await exported(to)
  expect(await importLines(from, back)).toEqual({ events: 0, skipped: 3 })
  expect(await importLines(from, withoutPlaces(await exported(from)))).toEqual({
    events: 0,
    skipped: 3,
  })
  await from.delete('order:2')
  const deleted = { events: 0, skipped: 3, deleted: 2 }
  expect(await importLines(from, back)).toEqual(deleted)
  expect(await importLines(from, await exported(to))).toEqual(deleted)
})

test('an append with an id that an event of its entity got from the store is a repetition', async () => {
  const store = await memoryStore()
  await store.append({ entity: 'order:1', fact: 'placed' })
  const id = (await store.latest('order:1'))?.id as string
  const repeated = await store.append({ entity: 'order:1', fact: 'placed', id })
  expect(repeated).toMatchObject({ duplicate: true, position: 0 })
  expect(repeated).not.toHaveProperty('deleted')
  expect((await store.append({ entity: 'invoice:1', fact: 'made', id })).duplicate).toBe(false)
})

test('two events with one id, as older versions could have them, both arrive in another store', async () => {
  const store = await memoryStore()
  const [placed, invoiced] = ['placed', 'invoiced'].map((fact, position) => ({
    ...order(1, fact),
    id: '0190163d-8694-739b-aea5-966c26f8ad91',
    position,
    version: position,
    link: String(position).repeat(64),
  })) as [object, object]
  expect(await importLines(store, [placed, invoiced])).toEqual({ events: 2, skipped: 0 })
  expect(await importLines(store, [placed, invoiced])).toEqual({ events: 0, skipped: 2 })
})

test('a repetition of something deleted says so, and stores nothing', async () => {
  const store = await memoryStore()
  const registered = { entity: 'customer:1', fact: 'registered', id: uuidFrom('customer 1') }
  const execute = () =>
    store.execute(
      { initial: () => 0, apply: (count: number) => count + 1 },
      'customer:2',
      () => ({ fact: 'registered' }),
      { id: uuidFrom('req-17') },
    )
  await store.append(registered)
  await execute()
  await store.delete({ entity: { prefix: 'customer:' } })
  for (const compacts of [false, true]) {
    if (compacts) await store.compact()
    expect(await store.append(registered)).toMatchObject({ duplicate: true, deleted: true })
    expect((await execute()).receipt).toMatchObject({ duplicate: true, deleted: true })
    const more = { ...registered, id: uuidFrom('customer 1, again') } satisfies NewEvent
    const partly = store.append([registered, more], { expect: 'exists' })
    await expect(partly).rejects.toMatchObject({ stored: [true, false], deleted: [true, false] })
    expect(await importLines(store, [registered])).toEqual({ events: 0, skipped: 1, deleted: 1 })
  }
  expect(await store.query().count()).toBe(0)
})

const ID_TAKEN = 'has the same id, but another fact or payload'
const ROW = { ...order(1), id: 1, payload: { a: 1, b: 2 } }

test.each([{ fact: 'paid' }, { payload: { a: 2 } }, { payload: undefined }])(
  'an id that comes again with %o is refused, in the same file or a later one',
  async (change) => {
    const [store, other] = [await memoryStore(), { ...ROW, ...change }]
    const [before, after] = [2, 3].map((id) => ({ ...ROW, id }))
    for (const lines of [
      [ROW, before, other, after],
      [before, before, other, after],
    ]) {
      const message = expect.stringMatching(`line 3\\b.*${ID_TAKEN}`)
      await expect(importLines(store, lines as object[])).rejects.toMatchObject({ message })
      expect(await store.all().count()).toBe(2)
    }
  },
)

test.each([
  [{ clock: '2026-03-01T08:00:00+01:00' }, 'another time'],
  [{ scope: 'eu' }, 'another scope'],
  [{ tags: ['vip'] }, 'other tags'],
  [{ metadata: { user: 'ada' } }, 'other metadata'],
])('a row that comes again with %o is refused, unless it is deleted', async (change, problem) => {
  const [store, other] = [await memoryStore(), { ...ROW, ...change }]
  for (const lines of [[ROW, other], [other]])
    await expect(importLines(store, lines)).rejects.toThrow(`the same id, but ${problem}`)
  await store.delete(ROW.entity)
  expect(await importLines(store, [other])).toMatchObject({ events: 0, deleted: 1 })
})

test('a row is skipped if the store has all that it says, or has redacted it', async () => {
  const store = await memoryStore()
  const row = { ...ROW, scope: 'eu', tags: ['b', 'a'] }
  await importLines(store, [row])
  const less = { ...ROW, clock: undefined, tags: ['a'] }
  expect(await importLines(store, [row, less])).toEqual({ events: 0, skipped: 2 })
  await store.redact(ROW.entity, { tags: ['a'] })
  expect(await importLines(store, [row])).toEqual({ events: 0, skipped: 1 })
})

test('an event that is delivered twice is skipped quietly', async () => {
  const store = await memoryStore()
  const lines = [
    { ...ROW, metadata: { user: 'ada', trace: { a: 1, b: 2 } } },
    { ...ROW, payload: { b: 2, a: 1 }, metadata: { trace: { b: 2, a: 1 } } },
  ]
  expect(await importLines(store, lines)).toEqual({ events: 1, skipped: 1 })
  expect(await importLines(store, lines)).toEqual({ events: 0, skipped: 2 })
})

test.each([{ user: 'ada' }, Uint8Array.of(1), 'text'])(
  'an exported event is skipped only if the stored one has its metadata, such as %o',
  async (metadata) => {
    const event = { entity: 'a', fact: 'paid', id: '0190a000-0000-7000-8000-000000000001' }
    const storeWith = async (metadata: unknown) => {
      const store = await memoryStore()
      await store.append({ ...event, metadata })
      return store
    }
    const exported = await (await storeWith(metadata)).stream('a').toArray()
    expect(await (await storeWith(metadata)).import(exported)).toEqual({ events: 0, skipped: 1 })
    for (const other of [undefined, { user: 'bob' }, Uint8Array.of(2)])
      await expect((await storeWith(other)).import(exported)).rejects.toThrow('other metadata')
  },
)

test('an id that a deleted event of another fact has is refused until that is purged', async () => {
  const store = await memoryStore()
  await importLines(store, [ROW])
  await store.delete(ROW.entity)
  const payments = [{ entity: ROW.entity, fact: 'paid', id: '1' }]
  await expect(store.import(payments)).rejects.toThrow(ID_TAKEN)
  await store.compact()
  expect(await store.import(payments)).toEqual({ events: 0, skipped: 1, deleted: 1 })
})

test('an event without id and time is refused if another file had it at the same index', async () => {
  const store = await memoryStore()
  const day = (first: string) => [first, 'closed'].map((fact) => ({ entity: 'door', fact }))
  await importLines(store, day('opened'))
  await expect(importLines(store, day('forced'))).rejects.toThrow(
    /line 2\b.*neither an id nor a time/,
  )
})

describe('events without id and time at the start of a file', () => {
  const day = (...facts: string[]) => facts.map((fact) => ({ entity: 'door', fact }))

  test.each([
    ['goes on differently', day('opened', 'forced')],
    ['ends sooner', day('opened')],
  ])('are refused if another file began with them, and this one %s', async (_, lines) => {
    const store = await memoryStore()
    await importLines(store, day('opened', 'closed'))
    await expect(importLines(store, lines)).rejects.toThrow(/line 1\b.*neither an id nor a time/)
    expect(await store.all().count()).toBe(2)
  })

  test.each([false, true])(
    'are refused if they were deleted, and new ones follow (compacted: %s)',
    async (compacts) => {
      const store = await memoryStore()
      await importLines(store, day('opened', 'closed'))
      await store.delete({ fact: 'opened' })
      if (compacts) await store.compact()
      await expect(importLines(store, day('opened', 'forced'))).rejects.toThrow(
        /line 1\b.*has been deleted.*Import only the new events/,
      )
      expect(await store.all().count()).toBe(1)
    },
  )

  test('are skipped if the same file is imported again, also after it has grown', async () => {
    const store = await memoryStore()
    const lines = day('opened', 'closed', 'opened', 'closed')
    await importLines(store, lines.slice(0, 2))
    await store.append({ entity: 'door', fact: 'painted' })
    expect(await importLines(store, lines)).toEqual({ events: 2, skipped: 2 })
    expect(await importLines(store, lines)).toEqual({ events: 0, skipped: 4 })
    await store.delete('door')
    expect(await importLines(store, lines)).toEqual({ events: 0, skipped: 4, deleted: 4 })
  })
})

describe.each([
  ['the exported store', false],
  ['a store that has imported it before', true],
])('an edited line of an export is refused by %s', (_, isOther) => {
  test.each([
    ['"scope":"eu"', '"scope":"us"', 'another scope'],
    ['"tags":["new"]', '"tags":["old"]', 'other tags'],
    [/"clock":"\w+","occurredAt":"[^"]+"/, '"clock":"2026-03-02T08:00:00Z"', 'another time'],
    ['9007199254740993', '9007199254740995', 'payload'],
    ['18014398509481985', '18014398509481983', 'payload'],
  ])('if %s has become %s', async (before, after, difference) => {
    const payload = { a: JSON.rawJSON('9007199254740993'), b: JSON.rawJSON('18014398509481985') }
    const [source, target] = [await memoryStore(), new PassThrough()]
    await source.import([{ ...order(1), id: 1, scope: 'eu', tags: ['new'], payload }])
    const [line] = await Promise.all([text(target), source.export(target)])
    const store = isOther ? await memoryStore() : source
    await store.import([line])
    expect(await store.import([line])).toEqual({ events: 0, skipped: 1 })
    await expect(store.import([line.replace(before, after)])).rejects.toThrow(difference)
  })
})

test('an edited line of an export is refused if its original is encrypted', async () => {
  const { store } = await encryptingStore()
  const encrypt = { subject: 'ada', except: ['plan'] }
  await store.append({
    entity: 'user:1',
    fact: 'joined',
    payload: { name: 'Ada', plan: 1 },
    encrypt,
  })
  const line = (await exported(store))[0] as EventJson
  expect(await importLines(store, [line])).toEqual({ events: 0, skipped: 1 })
  const edited = { ...line, payload: { ...Object(line.payload), plan: 2 } }
  await expect(importLines(store, [edited])).rejects.toThrow('another fact, payload or metadata')
})

test('the times that two stores have assigned to the same events may differ', async () => {
  const lines = Array.from({ length: 2000 }, (_, id) => ({ entity: 'a', fact: 'f', id }))
  const [one, other] = [await memoryStore(), await memoryStore()]
  for (const store of [one, other]) await store.import(lines)
  expect(await importLines(other, await exported(one))).toEqual({ events: 0, skipped: 2000 })
})
