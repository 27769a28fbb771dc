// An append that resolves is read back as it was given, through every interface.
import { randomUUID } from 'node:crypto'
import { join } from 'node:path'
import { runInNewContext } from 'node:vm'
import * as fc from 'fast-check'
import { expect, onTestFinished, test } from 'vitest'
import * as z from 'zod'
import { type Fold, type NewEvent, type RecordedEvent, Store } from '../../index.js'
import { connect } from '../../src/client/index.js'
import { emmettStore } from '../../src/emmett/index.js'
import { ReadRequest, ReadResponse } from '../../src/kurrent/messages/streams.js'
import { twoNodes } from '../cluster/nodes.js'
import { anyCharacter } from '../helpers/characters.js'
import { tetralog } from '../helpers/command.js'
import { encryptingStore } from '../helpers/encryption.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { cases, SCALE } from '../helpers/seeded.js'
import { memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'
import { bareClient, framed, STREAMS } from '../kurrent/bare.js'
import { ALL, appending, proposed, served as servedGrpc } from './grpc-clients.js'
import { objectsIn, served } from './servers.js'

const EVENT = { entity: 'a', fact: 'f' }
const FORMATS = ['ndjson', 'cloudevents'] as const

class Money {
  readonly currency = 'EUR'
  readonly #cents = 5
  get cents(): number {
    return this.#cents
  }
}

class Point {
  readonly x = 1
  move(): void {}
}

class Page extends Array<number> {
  readonly total = 5
}

const withTotal = Object.assign([1], { total: 5 })

const text = fc.string({ unit: anyCharacter, maxLength: 5 })
const { value: anyValue } = fc.letrec((tie) => ({
  value: fc.oneof(
    { maxDepth: 3 },
    { weight: 4, arbitrary: fc.jsonValue({ maxDepth: 1, stringUnit: anyCharacter }) },
    fc.anything({
      ...{ maxDepth: 1, withBigInt: true, withBoxedValues: true, withDate: true, withMap: true },
      ...{ withNullPrototype: true, withSet: true, withSparseArray: true, withTypedArray: true },
    }),
    fc.oneof(fc.date(), fc.uint8Array({ maxLength: 4 })),
    fc.constantFrom<unknown>(
      ...[new Money(), new Point(), new URL('https://example.org'), new Error('x'), /x/],
      ...[
        Page.of(1),
        withTotal,
        Symbol('s'),
        () => {},
        { base64: 'AQID' },
        runInNewContext('({ at: new Date(0) })'),
      ],
    ),
    { weight: 2, arbitrary: fc.array(tie('value'), { maxLength: 3 }) },
    { weight: 3, arbitrary: fc.dictionary(text, tie('value'), { maxKeys: 3 }) },
    tie('value').map((inner) => ({ toJSON: () => inner })),
  ),
}))

const kindOf = (value: unknown): string => Object.prototype.toString.call(value).slice(8, -1)

/** Returns all the data of a value. What JSON has no form for is left as it is, and so equals nothing that is read. */
function dataOf(given: unknown, isEmmett = false): unknown {
  const { toJSON } = Object(given)
  const value =
    typeof toJSON === 'function' && kindOf(given) !== 'Date' ? toJSON.call(given) : given
  if (isEmmett && kindOf(value) === 'Date') return value.toISOString()
  if (isEmmett && kindOf(value) === 'BigInt') return `${value}`
  if (['Number', 'String', 'Boolean'].includes(kindOf(value)))
    return value.valueOf() === 0 ? 0 : value.valueOf()
  if (Array.isArray(value) && 'total' in value) return { ...value }
  if (Array.isArray(value)) return Array.from(value, (one) => dataOf(one, isEmmett))
  if (kindOf(value) !== 'Object') return value
  const members = Object.entries(value instanceof Money ? { ...value, cents: value.cents } : value)
  return Object.fromEntries(
    members
      .map(([name, one]) => [name, dataOf(one, isEmmett)])
      .filter(([, one]) => one !== undefined),
  )
}

const contentOf = (event?: { payload?: unknown; metadata?: unknown }) =>
  [event?.payload, event?.metadata].map((one) =>
    one instanceof Uint8Array ? { bytes: [...one] } : one,
  )

async function copyOf(store: Store, format: (typeof FORMATS)[number]): Promise<Store> {
  const [file, copy] = [join(temporaryFolder(), 'events'), await memoryStore()]
  await store.export(file, { format })
  await copy.import(file, { format })
  return copy
}

/** Whether a value is plain JSON, which no interface may refuse. */
function isPlainJson(value: unknown): boolean {
  if (typeof value === 'string') return value.isWellFormed()
  if (value === null || typeof value === 'boolean' || Number.isFinite(value)) return true
  const prototype = typeof value === 'object' && Object.getPrototypeOf(value)
  if (prototype === Array.prototype)
    return value !== withTotal && Array.from(value as []).every(isPlainJson)
  return prototype === Object.prototype && Object.values(value as object).every(isPlainJson)
}

/** Resolves with false if the value is refused. */
const isAccepted = (append: () => unknown): Promise<boolean> =>
  (async () => append())().then(
    () => true,
    ({ code }) => {
      expect(['ERR_INVALID_ARGUMENT', 'ERR_IMPORT']).toContain(code)
      return false
    },
  )

const LAST_CONTENT: Fold<unknown[]> = { initial: () => [], apply: (_, event) => contentOf(event) }

test('any value is refused, or every interface reads back an equal one, also after an export', {
  timeout: 120_000 * SCALE,
}, async () => {
  const folder = temporaryFolder()
  const store = await openStore(folder, { durability: 'none', shared: true })
  const sharing = await openStore(folder, { durability: 'none', shared: true })
  const [http, grpc] = [await served({ store }), await servedGrpc(undefined, store)]
  const [client, connected] = [connect(http.url), await Store.connect(http.url)]
  onTestFinished(() => connected.close())
  const kurrent = bareClient(http.url)
  const { store: encrypting } = await encryptingStore()
  const checking = await Store.memory({ schemas: { f: z.unknown().transform((one) => one) } })
  onTestFinished(() => checking.close())
  const { url, token } = await checking.serve({ port: 0 })
  const nodes = await twoNodes({ durability: 'none' })
  const appends: ((event: NewEvent) => unknown)[] = [
    ...[store, sharing, connected, client].map((one) => (event: NewEvent) => one.append(event)),
    (event) => store.appendSync(event),
    (event) => store.import([{ ...event, id: randomUUID() }]),
    (event) => store.import([{ ...event, id: randomUUID() }].values()),
    (event) => store.execute(LAST_CONTENT, event.entity, () => event),
    (event) => connected.execute(LAST_CONTENT, event.entity, () => event),
    (event) => client.execute(LAST_CONTENT, event.entity, () => event),
  ]
  const elsewhere: [Store, (event: NewEvent) => unknown][] = [
    [encrypting, (event) => encrypting.append({ ...event, encrypt: { subject: 'ada' } })],
    [checking as Store, (event) => (checking as Store).append(event)],
    [checking as Store, (event) => connect(url, { token }).append(event)],
    [nodes.b.store, (event) => nodes.a.store.append(event).then(() => nodes.b.store.sync())],
  ]
  const stored: unknown[][] = []
  let refused = 0

  async function bytesOverGrpc(entity: string, field: string): Promise<Buffer[]> {
    const { events } = await grpc.call('ReadStream', { stream_id: entity, max_count: ALL })
    const options = { stream: { name: entity, start: true }, count: 1 } as const
    const { messages } = await kurrent.call(`${STREAMS}/Read`, framed(ReadRequest, { options }))
    const record = ReadResponse.decode(messages[0] as Buffer).event?.event
    return [
      Reflect.get(events[0] as object, field),
      record?.[field === 'payload' ? 'data' : 'metadata'],
    ].map((bytes) => Buffer.from(bytes ?? []))
  }

  const check = async (value: unknown, field: string, way: number, nth: number) => {
    const event = { entity: randomUUID(), fact: 'f', [field]: value }
    const expected = contentOf({ [field]: kindOf(value) === 'Uint8Array' ? value : dataOf(value) })
    const accepts = async (append: (event: NewEvent) => unknown) => {
      const isStored = await isAccepted(() => append(event))
      if (isPlainJson(value)) expect(isStored).toBe(true)
      return isStored
    }
    const [other, append] = elsewhere[nth] as (typeof elsewhere)[0]
    if (await accepts(append)) expect(contentOf(await other.latest(event.entity))).toEqual(expected)
    if (!(await accepts(appends[way] as (typeof appends)[0]))) {
      expect(await store.version(event.entity)).toBe(-1)
      refused++
      return
    }
    stored.push(expected)
    for (const reader of [store, sharing, connected, client])
      expect(contentOf(await reader.latest(event.entity))).toEqual(expected)
    expect((await store.load(LAST_CONTENT, event.entity)).state).toEqual(expected)
    for (const bytes of await bytesOverGrpc(event.entity, field)) {
      if (value instanceof Uint8Array) expect([...bytes]).toEqual([...value])
      else if (typeof value === 'string' && field === 'payload') expect(`${bytes}`).toBe(value)
      else if (value !== undefined) expect(JSON.parse(`${bytes}`)).toEqual(dataOf(value))
    }
  }
  const field = fc.constantFrom('payload', 'metadata')
  const way = fc.noBias(fc.nat(appends.length - 1))
  const nth = fc.noBias(fc.nat(elsewhere.length - 1))
  for (const way of appends.keys())
    for (const field of ['payload', 'metadata'])
      await check({ list: withTotal }, field, way, way % elsewhere.length)
  await fc.assert(fc.property(anyValue, field, way, nth, check), cases(250))
  expect(Math.min(stored.length, refused)).toBeGreaterThan(30)

  const copies = await Promise.all(FORMATS.map((format) => copyOf(store, format)))
  for (const lines of [
    (await http.call('/events?limit=100000')).text,
    (await tetralog(['read', folder, '--json'])).stdout,
  ]) {
    copies.push(await memoryStore())
    await copies.at(-1)?.import(objectsIn(lines))
  }
  for (const copy of copies) expect((await copy.all().toArray()).map(contentOf)).toEqual(stored)

  const handled: unknown[][] = []
  const handle = (event: RecordedEvent) => void handled.push(contentOf(event))
  await (await connected.consume('c', {}, handle, { from: 'start', order: 'log' })).upTo()
  expect(handled).toEqual(stored)
})

test("any value is refused by Emmett's adapter, or read back with its dates and bigints as text", async () => {
  const events = emmettStore(await memoryStore())
  const check = async (value: unknown) => {
    const [stream, data] = [randomUUID(), { value }]
    if (!(await isAccepted(() => events.appendToStream(stream, [{ type: 'f', data }])))) {
      expect(isPlainJson(value)).toBe(false)
      return
    }
    const [read] = (await events.readStream(stream)).events
    expect(read?.data).toEqual(dataOf(data, true))
  }
  await fc.assert(fc.property(anyValue, check), cases(250))
})

test('a date is refused from a schema, in meta.set(), and in the data of an imported CloudEvent', async () => {
  const store = (await Store.memory({ schemas: { f: z.object({ at: z.coerce.date() }) } })) as Store
  onTestFinished(() => store.close())
  await rejectedArgument(
    () => store.append({ ...EVENT, payload: { at: 5 } }),
    'events[0].payload.at',
  )
  await rejectedArgument(() => store.meta.set('name', { at: new Date() }), 'value.at')
  const plain = await memoryStore()
  const event = { specversion: '1.0', id: '1', source: '/a', type: 'f', time: new Date() }
  const importing = (data: unknown) =>
    plain.import([{ ...event, data }] as never, { format: 'cloudevents' })
  await expect(importing({ at: new Date() })).rejects.toThrow('data.at is a Date')
  expect(await importing({ at: 5 })).toMatchObject({ events: 1 })
})

test("a handler's metadata is refused like any other, although lineage copies it", async () => {
  const store = await memoryStore()
  await store.append(EVENT)
  const errors: unknown[] = []
  const consumer = await store.consume(
    'c',
    { fact: 'f' },
    (_, { append }) =>
      append({ entity: 'b', fact: 'g', metadata: new Money() }).catch((error) =>
        errors.push(error),
      ),
    { from: 'start' },
  )
  await consumer.upTo()
  expect(errors).toMatchObject([{ argument: 'events[0].metadata' }])
})

const nested = (levels: number) => Buffer.from(`${'['.repeat(levels)}"[{\\""${']'.repeat(levels)}`)
const UNREADABLE: [contentType: string, payload: Buffer][] = [
  ['application/json', nested(1001)],
  ['application/json', Buffer.from('{"total":')],
  ['application/json', Buffer.from('\ufeff{}')],
  ['application/json', Buffer.from('"Größe"', 'latin1')],
  ['application/ld+json; charset=utf-16le', Buffer.from('{}', 'utf16le')],
  ['text/plain; charset=ISO-8859-1', Buffer.from('Größe', 'latin1')],
  ['text/plain;Charset="UTF-16LE"', Buffer.from('Size', 'utf16le')],
  ['text/plain; charset=ebcdic', Buffer.from('Size')],
  ['text/csv', Buffer.from('Größe', 'latin1')],
]
const CLOUD_EVENT = { 'ce-specversion': '1.0', 'ce-source': '/a', 'ce-type': 'f' }

async function posting() {
  const { call, store } = await served()
  const post = async (type: string, body: Buffer) => {
    const headers = { ...CLOUD_EVENT, 'ce-id': randomUUID(), 'content-type': type }
    return (await call('/events', { headers, body })).status
  }
  return { store, post }
}

test.each(UNREADABLE)(
  'bytes that would be misread as %s are refused, but imported from an export',
  async (contentType, payload) => {
    const { store, post } = await posting()
    const event = { ...EVENT, contentType, payload }
    await rejectedArgument(() => store.append(event), 'events[0].payload')
    const { store: encrypting } = await encryptingStore()
    await rejectedArgument(
      () => encrypting.append({ ...event, encrypt: { subject: 'ada' } }),
      'events[0].payload',
    )
    expect(await post(contentType, payload)).toBe(400)
    await expect(store.import([event])).rejects.toMatchObject({ code: 'ERR_IMPORT' })

    const base64 = payload.toString('base64')
    await store.import([
      { ...event, payload: { base64 }, payloadIs: 'bytes', position: 0, link: '0'.repeat(64) },
    ] as never)
    const exported = {
      specversion: '1.0',
      id: randomUUID(),
      source: '/a',
      type: 'f',
      sequence: `${'0'.repeat(15)}1:${'0'.repeat(16)}`,
    }
    await store.import(
      [{ ...exported, datacontenttype: contentType, data_base64: base64 }] as never,
      { format: 'cloudevents' },
    )
    expect((await store.all().toArray()).map(contentOf)).toEqual([
      contentOf(event),
      contentOf(event),
    ])
  },
)

test('the deepest JSON, and text that is the same in UTF-8, are accepted and exported', async () => {
  const { store, post } = await posting()
  const wide = Buffer.from(JSON.stringify(Array(2000).fill([{}])))
  const given = [
    ['application/json', nested(1000)],
    ['application/json', wide],
    ['text/plain; charset=ISO-8859-1', Buffer.from('Size')],
  ] as const
  for (const [contentType, payload] of given) {
    await store.append({ ...EVENT, contentType, payload })
    expect(await post(contentType, payload)).toBe(201)
  }
  const texts = given.flatMap(([, payload]) => [`${payload}`, `${payload}`])
  for (const format of FORMATS) {
    const copies = await (await copyOf(store, format)).all().toArray()
    expect(copies.map((event) => event.text())).toEqual(texts)
  }
})

test("a gRPC client's JSON beyond the limit of depth is stored as bytes", async () => {
  const { call, store } = await servedGrpc()
  const payload = nested(1001)
  await call('Append', appending(randomUUID(), [proposed({ payload, metadata: payload })]))
  expect(contentOf(await store.event(0))).toEqual(contentOf({ payload, metadata: payload }))
})
