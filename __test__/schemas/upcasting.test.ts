// Payloads of older shapes, which a program sees in the shape of today.
import { expect, test } from 'vitest'
import { type RecordedEvent, Store } from '../../index.js'
import { refused, rejected, rejectedArgument } from '../helpers/refusals.js'
import { temporaryFolder } from '../helpers/stores.js'

/** Turns `{ name }` of version 1 into `{ first, last }`. */
function apply(event: RecordedEvent): unknown {
  const { name } = (event.payload ?? {}) as { name?: string }
  if (event.fact !== 'named' || name === undefined) return undefined
  const [first, last] = name.split(' ')
  return { first, last }
}

const upcast = { writes: { named: ['name', 'first', 'last'] }, apply }
const old = { entity: 'user:1', fact: 'named', payload: { name: 'Ada Lovelace' } }
const today = { first: 'Ada', last: 'Lovelace' }

test('every way of reading gives the payload of today', async () => {
  await using store = await Store.memory({ upcast })
  await store.append([old, { ...old, fact: 'other' }, { ...old, payload: today }])
  const payloads = [today, old.payload, today]
  const read = (events: readonly RecordedEvent[]) => events.map(({ payload }) => payload)
  expect(read(await store.all().toArray())).toEqual(payloads)
  expect(read(await store.stream('user:1').toArray())).toEqual(payloads)
  expect(read(await store.query({ fact: 'named' }).toArray())).toEqual([today, today])
  expect((await store.event(0))?.payload).toEqual(today)
  expect((await store.event(0))?.detach().payload).toEqual(today)
  await store.append({ ...old, entity: 'user:2' })
  expect((await store.latest('user:2'))?.payload).toEqual(today)
  const last = {
    initial: () => null,
    apply: (_: unknown, event: RecordedEvent) => event.payload,
  }
  expect((await store.load(last, 'user:2')).state).toEqual(today)
  expect(await store.project(last).upTo()).toEqual(today)
  for await (const event of store.subscribe()) {
    expect(event.payload).toEqual(today)
    break
  }
})

test('bytes(), text() and json() have what is stored', async () => {
  const path = temporaryFolder()
  const writer = await Store.open(path)
  await writer.append(old)
  await writer.close()
  await using store = await Store.open(path, { upcast, readOnly: true })
  const event = (await store.event(0)) as RecordedEvent
  expect(event.payload).toEqual(today)
  expect(event.json()).toEqual(old.payload)
  expect(event.text()).toBe(JSON.stringify(old.payload))
  expect(Buffer.from(event.bytes()).toString()).toBe(event.text())
})

test('is called when a payload is first read, and its error reaches everybody who reads it, with the event', async () => {
  let calls = 0
  const failed = new Error('failed')
  const fail = () => {
    calls++
    throw failed
  }
  await using store = await Store.memory({ upcast: { writes: [], apply: fail } })
  await store.append(old)
  const event = (await store.event(0)) as RecordedEvent
  expect([event.fact, event.json(), calls]).toEqual(['named', old.payload, 0])
  const error = { position: 0, entity: 'user:1', version: 0, cause: failed }
  for (let i = 1; i <= 2; i++) refused(() => event.payload, 'ERR_UPCAST', error)
  expect(calls).toBe(2)
  const last = {
    initial: () => null,
    apply: (_: unknown, { payload }: RecordedEvent) => payload,
  }
  await rejected(() => store.load(last, 'user:1'), 'ERR_UPCAST', error)
  await rejected(() => store.project(last).upTo(), 'ERR_UPCAST', error)
  const consumer = await store.consume('c', {}, ({ payload }) => payload, {
    from: 'start',
    onRetry() {},
  })
  await expect
    .poll(async () => (await store.consumers.get('c'))?.error, { timeout: 20_000 })
    .toMatch(/position 0, .* 'user:1': failed/)
  await consumer.close()
})

test('must name what it writes, and not be async', async () => {
  for (const [given, argument] of [
    [3, ''],
    [apply, ''],
    [{ apply }, '.writes'],
    [{ apply, writes: { named: 'first' } }, '.writes.named'],
    [{ writes: [] }, '.apply'],
  ])
    await rejectedArgument(
      () => Store.memory({ upcast: given as never }),
      `options.upcast${argument}`,
    )
  await using store = await Store.memory({ upcast: { writes: [], apply: async () => today } })
  await store.append(old)
  await rejectedArgument(async () => (await store.event(0))?.payload, 'options.upcast')
})

test.each<[string, string, (payload: { a: { list: number[] } }) => unknown]>([
  ['adds a field', 'b', (payload) => ({ ...payload, b: 1 })],
  ['adds one in place', 'b', (payload) => void Object.assign(payload, { b: 1 })],
  ['changes a nested one in place', 'a', (payload) => void payload.a.list.push(2)],
  ['changes one to a Date', 'a', () => ({ a: new Date(0) })],
  ['removes a field', 'a', () => ({})],
  ['returns a text', 'a', () => 'text'],
])('is refused if it %s without naming it', async (_, field, convert) => {
  const read = async (writes: string[]) => {
    const apply = ({ payload }: RecordedEvent) => convert(Object(payload))
    await using store = await Store.memory({ upcast: { writes, apply } })
    await store.append({ ...old, payload: { a: { list: [1] } } })
    return (await store.event(0))?.payload
  }
  await expect(read(['other'])).rejects.toThrow(`'${field}': add that field to upcast.writes`)
  await read([field])
})

test('gets the event after formerly has renamed its fields', async () => {
  const formerly = { named: { name: 'title' } }
  const stored = { title: old.payload.name }
  const seen: unknown[] = []
  const spying = (event: RecordedEvent) => {
    seen.push(event.json(), event.position)
    return apply(event)
  }
  await using store = await Store.memory({ formerly, upcast: { ...upcast, apply: spying } })
  await store.append({ ...old, payload: stored })
  expect([(await store.event(0))?.payload, seen]).toEqual([today, [stored, 0]])
})

test('a redaction is refused while the data stays in the field that upcast takes it from', async () => {
  await using store = await Store.memory({ upcast })
  await store.append([old, { ...old, payload: today }])
  await expect(store.redact('user:1', { members: ['last'] })).rejects.toThrow('only from upcast')
  await store.redact('user:1', { members: ['name'] })
  await store.redact('user:1', { members: ['last'] })
  expect((await store.all().toArray()).map(({ payload }) => payload)).toEqual([
    {},
    { first: 'Ada' },
  ])
})
