// Events as values. Code that compares or shows them uses their fields.
import assert from 'node:assert/strict'
import { inspect, isDeepStrictEqual } from 'node:util'
import { expect, test } from 'vitest'
import { type RecordedEvent, Store, verifyLinks } from '../../index.js'

const PLACED = { entity: 'order:1', fact: 'placed', payload: { total: 3 }, tags: ['new'] }
const PAID = { entity: 'order:2', fact: 'paid', payload: { total: 8 } }

async function pairs(): Promise<[RecordedEvent, RecordedEvent][]> {
  const store = await Store.memory()
  await store.append([PLACED, PAID])
  const [placed, paid] = (await store.all().toArray()) as [RecordedEvent, RecordedEvent]
  const latest = (await store.latest('order:2')) as RecordedEvent
  return [
    [placed, paid],
    [placed, latest],
    [placed.detach(), paid.detach()],
    [Object.freeze(placed.detach()), Object.freeze(paid.detach())],
  ]
}

function message(check: () => void): string {
  try {
    check()
  } catch (error) {
    return `${(error as Error).message}\n${(error as { diff?: string }).diff ?? ''}`
  }
  throw new Error('it should have failed')
}

test('two different events are unequal, also in arrays and objects', async () => {
  for (const [a, b] of await pairs()) {
    for (const wrap of [(x: unknown) => x, (x: unknown) => [x], (x: unknown) => ({ x })]) {
      expect(isDeepStrictEqual(wrap(a), wrap(b))).toBe(false)
      expect(wrap(a)).not.toEqual(wrap(b))
      expect(wrap(a)).not.toStrictEqual(wrap(b))
      expect(() => assert.deepEqual(wrap(a), wrap(b))).toThrow()
    }
  }
})

test('events are unequal for code that compares their texts', async () => {
  for (const [a, b] of await pairs()) {
    expect(String(a)).not.toBe(String(b))
    expect(String(a)).toBe(a.checkpoint)
  }
})

test('events with the same fields in different stores are different events', async () => {
  const [one, other] = await Promise.all([Store.memory(), Store.memory()])
  await Promise.all([one.append(PLACED), other.append(PLACED)])
  const [a, b] = [await one.latest('order:1'), await other.latest('order:1')]
  expect(isDeepStrictEqual(a, b)).toBe(false)
  expect(a).not.toEqual(b)
})

test('the same event is equal for every way of reading it', async () => {
  const store = await Store.memory()
  await store.append([PLACED, PAID])
  const read = await Promise.all([
    store.latest('order:1'),
    store.event(0),
    store.all().first(),
    store.stream('order:1').first(),
    store
      .all()
      .first()
      .then((event) => event?.detach()),
  ])
  for (const event of read) {
    expect(isDeepStrictEqual(event, read[0])).toBe(true)
    expect(event).toEqual(read[0])
    expect(event).toStrictEqual(read[0])
  }
})

test('a part of an event can be compared, and a failure shows the difference', async () => {
  const store = await Store.memory()
  await store.append([PLACED, PAID])
  const [placed, paid] = (await store.all().toArray()) as [RecordedEvent, RecordedEvent]
  expect(placed).toMatchObject(PLACED)
  expect([placed, paid]).toMatchObject([PLACED, PAID])
  const [other] = await store.stream('order:2').toArray()
  expect([placed]).not.toMatchObject([other])
  expect(paid).toMatchObject(other as RecordedEvent)
  expect(placed).toEqual(expect.objectContaining({ fact: 'placed', payload: { total: 3 } }))
  for (const shown of [
    message(() => expect(placed).toMatchObject(PAID)),
    message(() => expect([placed]).toMatchObject([PAID])),
    message(() => expect(placed).toEqual(paid)),
    message(() => assert.deepEqual(placed, paid)),
  ]) {
    expect(shown).not.toContain('private')
  }
  expect(inspect(placed)).toContain("fact: 'placed'")
})

test('an event shows the time that its clock says, unless the clock is none', async () => {
  const store = await Store.memory()
  const clock = new Date('2021-03-01T00:02:45.006Z')
  await store.append([
    { ...PLACED, clock },
    { ...PLACED, clock: Uint8Array.of(7) },
  ])
  const [timed, counted] = (await store.all().toArray()) as [RecordedEvent, RecordedEvent]
  expect(timed.occurredAt).toEqual(clock)
  for (const text of [inspect(timed), JSON.stringify(timed)]) {
    expect(text).toContain('2021-03-01T00:02:45.006000Z')
  }
  expect(counted.occurredAt).toBeUndefined()
  expect(counted.toJSON()).not.toHaveProperty('occurredAt')
})

test('a copy of an event has every field, however it is made', async () => {
  for (const [event] of await pairs()) {
    const inherited = Object.getOwnPropertyDescriptors(Object.getPrototypeOf(event))
    const names = Object.keys(inherited).filter((name) => inherited[name]?.get)
    expect(names).toEqual(expect.arrayContaining(['payload', 'checkpoint', 'previousLink']))
    const fields = Object.fromEntries(names.map((name) => [name, Reflect.get(event, name)]))
    const looped: Record<string, unknown> = {}
    for (const name in event) looped[name] = Reflect.get(event, name)
    expect(looped).toStrictEqual(fields)
    expect({ ...event }).toStrictEqual(fields)
    expect(Object.fromEntries(Object.entries(event))).toStrictEqual(fields)
    expect(structuredClone({ ...event })).toEqual(fields)
    expect(() => structuredClone(event)).toThrow('could not be cloned')
  }
})

test('a clone of a copy has no bytes of other events', async () => {
  const store = await Store.memory()
  await store.append([
    { ...PLACED, payload: Uint8Array.of(1, 2), metadata: Uint8Array.of(3) },
    { ...PAID, payload: 'a secret of another customer' },
  ])
  const [event] = (await store.all().toArray()) as [RecordedEvent]
  expect(event.payload).toEqual(Uint8Array.of(1, 2))
  const fields = Object.values(structuredClone({ ...event })).filter(ArrayBuffer.isView)
  expect(fields).toHaveLength(5)
  for (const bytes of fields) expect(bytes.buffer.byteLength).toBe(bytes.byteLength)
})

test('a fold that copies its events sees all of their fields in a command', async () => {
  const store = await Store.memory()
  const copies = {
    initial: (): object[] => [],
    apply: (state: object[], event: RecordedEvent) => void state.push({ ...event }),
  }
  const paid = () =>
    store.execute(copies, 'order:2', () => ({ fact: 'paid', payload: PAID.payload }))
  await Promise.all([paid(), paid(), paid()])
  const { state } = await paid()
  expect(state).toMatchObject([0, 1, 2, 3].map((position) => ({ ...PAID, position })))
})

test('an event that was read can be appended to another store', async () => {
  const [store, other] = await Promise.all([Store.memory(), Store.memory()])
  await store.append(PLACED)
  const event = (await store.event(0)) as RecordedEvent
  await other.append(event)
  expect(await other.event(0)).toMatchObject({ ...PLACED, id: event.id })
})

test('JSON has the upcast payload, and still verifies and imports as it is stored', async () => {
  const store = await Store.memory({
    upcast: {
      writes: 'all',
      apply: ({ fact }) => (fact === 'placed' ? { cents: 300 } : undefined),
    },
  })
  await store.append([PLACED, PAID, { entity: 'order:3', fact: 'placed' }])
  const events = await store.all().toArray()
  const sent = JSON.parse(JSON.stringify(events))
  expect(sent).toMatchObject(events.map(({ payload }) => ({ payload })))
  expect(sent[1]).not.toHaveProperty('stored')
  expect(await verifyLinks(sent)).toMatchObject({ ok: true })

  const copy = await Store.memory()
  await expect(copy.import(events.map((event) => ({ ...event })))).rejects.toThrow(
    'a copy of an event',
  )
  await copy.import(sent)
  const payloads = (await copy.all().toArray()).map(({ payload }) => payload)
  expect(payloads).toEqual([PLACED.payload, PAID.payload, undefined])
})
