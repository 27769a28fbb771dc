// The codec, and callers that send what no client would: malformed messages, huge counts, costly filters, or nothing.
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import type { Http2Session } from 'node:http2'
import { fromJSON, type MessageTypeDefinition } from '@grpc/proto-loader'
import * as fc from 'fast-check'
import { expect, test, vi } from 'vitest'
import { CreateRequest, GroupRequest, InfoRequest } from '../../src/kurrent/messages/groups.js'
import { ProposedEvent, ProposedFields } from '../../src/kurrent/messages/proposed-event.js'
import { RecordsRequest, SessionRequest } from '../../src/kurrent/messages/records.js'
import { textOf, Uuid, uuidOf } from '../../src/kurrent/messages/shared.js'
import {
  AppendRequest,
  BatchRequest,
  BatchResponse,
  DeleteRequest,
  ReadRequest,
  ReadResponse,
} from '../../src/kurrent/messages/streams.js'
import { testOf } from '../../src/kurrent/read/expressions.js'
import { Frames } from '../../src/server/grpc/frames.js'
import { ProtoWriter } from '../../src/server/grpc/protobuf.js'
import * as schema from '../../src/server/grpc/schema.js'
import { GrpcError } from '../../src/server/grpc/status.js'
import { cases, SCALE } from '../helpers/seeded.js'
import { eventually, served } from '../server/servers.js'
import { bareClient, framed, GROUPS, proposed, RECORDS, STREAMS } from './bare.js'

vi.setConfig({ testTimeout: 120_000 * SCALE })

const MIB = 1024 * 1024
const HELD = 'reserved_memory_bytes'
const ID = '0190163d-8694-739b-aea5-966c26f8ad91'
const options = { stream: 's', any: true } as const

function prefixed(message: Uint8Array, length = message.length): Buffer {
  const bytes = Buffer.concat([Buffer.alloc(5), message])
  bytes.writeUInt32BE(length, 1)
  return bytes
}

const batch = (given: BatchRequest = {}): Buffer =>
  framed(BatchRequest, {
    correlationId: { text: randomUUID() },
    options,
    events: [proposed()],
    isFinal: true,
    ...given,
  })

async function withClient(setup?: Parameters<typeof served>[0]) {
  const server = await served(setup)
  return { ...server, client: bareClient(server.url) }
}

test('the expected length of a field does not change its bytes', () => {
  const lengths = [0, 1, 127, 128, 16_383, 16_384]
  for (const length of lengths) {
    const content = Buffer.alloc(length, 'content')
    for (const expected of lengths) {
      const [guessing, knowing] = [new ProtoWriter(), new ProtoWriter()]
      const start = guessing.beginField(1, expected)
      guessing.raw(content)
      guessing.endField(start, expected)
      knowing.bytes(1, content)
      expect(guessing.take().equals(knowing.take())).toBe(true)
    }
  }
})

test('the codec agrees with protobuf.js', async () => {
  const fields = {
    big: { type: 'int64', id: 1 },
    zigzag: { type: 'sint64', id: 15 },
    small: { type: 'int32', id: 16 },
    real: { type: 'double', id: 17 },
    texts: { type: 'string', id: 5000, rule: 'repeated' },
  }
  const theirs = fromJSON({
    nested: { Inner: { fields }, Outer: { fields: { inner: { type: 'Inner', id: 2 } } } },
  }).Outer as MessageTypeDefinition<object, object>
  const { message, int64, sint, int, double, string } = schema
  const ours = message({
    inner: [
      2,
      message({
        big: [1, int64],
        zigzag: [15, sint],
        small: [16, int],
        real: [17, double],
        texts: [5000, string, 99],
      }),
    ],
  })
  const text = fc
    .tuple(fc.string({ unit: 'grapheme' }), fc.constantFrom(1, 9, 999))
    .map(([part, times]) => part.repeat(times))
  const values = fc.record({
    big: fc.bigInt(-(2n ** 63n), 2n ** 63n - 1n),
    zigzag: fc.maxSafeInteger(),
    small: fc.integer(),
    real: fc.double({ noNaN: true }),
    texts: fc.array(text, { minLength: 1, maxLength: 3 }),
  })
  await fc.assert(
    fc.property(values, (inner) => {
      const bytes = theirs.serialize({ inner: { ...inner, big: String(inner.big) } })
      expect(ours.decode(bytes)).toEqual({ inner })
      expect(ours.encode({ inner }).equals(bytes)).toBe(true)
    }),
    cases(200),
  )
  await fc.assert(
    fc.property(fc.uuid(), (id) => textOf(Uuid.decode(Uuid.encode(uuidOf(id, true)))) === id),
    cases(100),
  )
})

test('messages are found wherever their bytes are cut', async () => {
  await fc.assert(
    fc.property(fc.array(fc.uint8Array()), fc.integer({ min: 1, max: 40 }), (messages, size) => {
      const bytes = Buffer.concat(messages.map((one) => prefixed(one)))
      const frames = new Frames(MIB)
      const found: Buffer[] = []
      for (let at = 0; at < bytes.length; at += size) {
        frames.add(bytes.subarray(at, at + size))
        for (let one = frames.take(); one !== undefined; one = frames.take()) found.push(one)
      }
      expect(found.map((one) => new Uint8Array(one))).toEqual(messages)
    }),
    cases(200),
  )
})

const sample = <T>(path: string, type: schema.ProtoMessage<T>, value: NoInfer<T>) => ({
  path,
  decode: type.decode as (bytes: Buffer) => unknown,
  bytes: type.encode(value),
})
const records = [
  {
    id: ID,
    stream: 'r',
    schema: { format: 1, name: 't' },
    properties: [{ key: 'k', value: { list: { items: [{ number: 1 }, { text: 'a' }] } } }],
  },
]
const filter = { type: { regex: '^(?!a{2})[b-c]+', prefixes: ['p'] }, window: 3 }
const SAMPLES = [
  sample(`${STREAMS}/Read`, ReadRequest, {
    options: { all: { position: { commit: 1 } }, count: 5, filter },
  }),
  sample(`${STREAMS}/Read`, ReadRequest, {
    options: { stream: { name: '$et-t', revision: 9 }, backwards: true, count: 5 },
  }),
  sample(`${STREAMS}/Append`, AppendRequest, { options }),
  sample(`${STREAMS}/BatchAppend`, BatchRequest, {
    correlationId: uuidOf(ID, true),
    options: { ...options, timeout: 9e9 },
    events: [proposed('t', '{}', ID)],
    isFinal: true,
  }),
  sample(`${STREAMS}/Delete`, DeleteRequest, { options: { stream: 's', revision: 0 } }),
  sample(`${RECORDS}/AppendSession`, SessionRequest, { stream: '$$r', records, expected: -2 }),
  sample(`${RECORDS}/AppendRecords`, RecordsRequest, {
    records,
    checks: [{ state: { stream: 's', expected: -4 } }],
  }),
  sample(`${GROUPS}/Create`, CreateRequest, {
    options: {
      group: 'g',
      all: { filter },
      settings: { historyBufferSize: 9, maxRetries: -1, timeoutTicks: 7 },
    },
  }),
  sample(`${GROUPS}/GetInfo`, InfoRequest, { options: { group: 'g', all: true } }),
  sample(`${GROUPS}/Read`, GroupRequest, { options: { group: 'g', all: true, bufferSize: -1 } }),
]

const edits = fc.array(fc.tuple(fc.nat(), fc.nat(255), fc.constantFrom(1, 1, 1, 0, 9)), {
  maxLength: 3,
})

function edited(bytes: Buffer, changes: [number, number, number][]): Buffer {
  const mutated = [...bytes]
  for (const [at, byte, removed] of changes) mutated.splice(at % mutated.length, removed, byte)
  return Buffer.from(mutated)
}

const mutants = fc
  .tuple(fc.constantFrom(...SAMPLES), edits)
  .map(([{ bytes, ...rest }, changes]) => ({ ...rest, bytes: edited(bytes, changes) }))

test('an appended event is read as its table says, whatever its bytes are', {
  tags: 'slow',
}, async () => {
  const byHand = schema.message({ event: [1, ProposedEvent] })
  const byTable = schema.message({ event: [1, ProposedFields] })
  const outcome = (type: typeof byHand, bytes: Buffer) => {
    try {
      return type.decode(bytes)
    } catch (error) {
      return String(error)
    }
  }
  const events = fc.record({
    id: fc.boolean().map((isStructured) => uuidOf(ID, isStructured)),
    properties: fc
      .constantFrom(0, 2, 2, 64, 65)
      .map((n) => Array(n).fill({ key: 'k', value: 'ü' })),
    metadata: fc.uint8Array(),
    data: fc.uint8Array(),
  })
  await fc.assert(
    fc.property(events, edits, (event, changes) => {
      const bytes = edited(byTable.encode({ event }), changes)
      expect(outcome(byHand, bytes)).toEqual(outcome(byTable, bytes))
    }),
    cases(1000),
  )
})

test('a mutated message is decoded or refused with a status', async () => {
  await fc.assert(
    fc.property(mutants, ({ decode, bytes }) => {
      try {
        return typeof decode(bytes) === 'object'
      } catch (error) {
        return error instanceof GrpcError
      }
    }),
    cases(3000),
  )
})

test('the server answers mutated requests without failing', async () => {
  const { client } = await withClient({ limits: { streams: 64 } })
  await fc.assert(
    fc.property(mutants, async ({ path, bytes }) => {
      const { stream, ended, messages } = client.open(path)
      // A mutant may be a subscription, which has no end.
      if (path === `${STREAMS}/Read`) stream.once('data', () => stream.close())
      stream.end(prefixed(bytes))
      const { status, text } = await ended
      if (messages.length === 0) expect(status).not.toMatch(/undefined|UNAVAILABLE/)
      expect(text).not.toContain('The server failed')
    }),
    cases(200),
  )
})

test('huge counts, lengths and depths are refused', async () => {
  const { client, store } = await withClient()
  const writer = new ProtoWriter()
  const starts = [1, 2, 2, ...Array(500).fill([6, 1]).flat()].map((field) =>
    writer.beginField(field),
  )
  for (const start of starts.reverse()) writer.endField(start)
  for (const [path, body, text] of [
    [`${STREAMS}/BatchAppend`, prefixed(Buffer.alloc(200_000, '\x1a\0')), 'more than 65536 events'],
    [
      `${STREAMS}/BatchAppend`,
      prefixed(Buffer.alloc(5 * MIB, '\x20\0')),
      'more than 2097152 fields',
    ],
    [`${STREAMS}/BatchAppend`, prefixed(Buffer.alloc(0), 2 ** 32 - 1), 'over the limit'],
    [`${STREAMS}/BatchAppend`, batch({ isFinal: false }), 'set is_final'],
    [
      `${STREAMS}/Append`,
      framed(AppendRequest, { options }, { event: proposed() }, { event: proposed() }).subarray(
        0,
        -1,
      ),
      'ends before its message',
    ],
    [`${RECORDS}/AppendRecords`, prefixed(writer.take()), 'more than 100 levels'],
    [
      '/event_store.client.users.Users/Create',
      prefixed(Buffer.alloc(0)),
      'tokens instead of users',
    ],
  ] as const) {
    expect((await client.call(path, body)).text).toContain(text)
  }
  expect(await store.head()).toBe(-1)
})

test('an append whose connection is lost before its end writes nothing', async () => {
  const { client, store, metric } = await withClient()
  const { stream } = client.open(`${STREAMS}/Append`)
  stream.write(framed(AppendRequest, { options }, { event: proposed('t', Buffer.alloc(MIB)) }))
  await eventually(async () => expect(await metric(HELD)).toBeGreaterThan(MIB))
  stream.session?.destroy()
  await eventually(async () => expect(await metric(HELD)).toBe(0))
  expect(await store.head()).toBe(-1)
})

test('each part of a read is prompted by a frame that needs no answer', async () => {
  const { client } = await withClient()
  await client.append('s')
  const { stream, ended } = client.open(`${STREAMS}/Read`)
  const session = stream.session as Http2Session
  const nextFrame = () =>
    Promise.race(['altsvc', 'ping'].map((frame) => once(session, frame).then(() => frame)))
  expect(await nextFrame()).toBe('altsvc')
  stream.write(framed(ReadRequest, { options: { stream: { name: 's', start: true }, count: 1 } }))
  expect(await nextFrame()).toBe('altsvc')
  stream.end()
  expect(await ended).toMatchObject({ status: 'OK', messages: [expect.anything()] })
})

test('each append of a batch gets its own answer, also if parts alternate', async () => {
  const { client, store } = await withClient()
  const correlationId = uuidOf(ID, true)
  const { status, messages } = await client.call(
    `${STREAMS}/BatchAppend`,
    Buffer.concat([
      batch({ correlationId, isFinal: false, events: [proposed('large', Buffer.alloc(5 * MIB))] }),
      batch({ options: { ...options, deadline: 1 } }),
      batch({ events: [{}] }),
      batch({ correlationId, options: undefined }),
    ]),
  )
  const answers = messages
    .map(BatchResponse.decode)
    .sort((a, b) => (a.error?.code ?? 0) - (b.error?.code ?? 0))
  expect([status, answers]).toMatchObject([
    'OK',
    [
      { correlationId, success: { current: 1 } },
      { error: { code: 3 }, stream: 's' },
      { error: { code: 4 } },
    ],
  ])
  expect((await store.event(0))?.contentType).toBe('application/octet-stream; declared=json')
  const read = await client.call(
    `${STREAMS}/Read`,
    framed(ReadRequest, { options: { all: {}, count: 1 } }),
  )
  expect(ReadResponse.decode(read.messages[0] as Buffer).event?.event?.properties).toContainEqual({
    key: 'content-type',
    value: 'application/json',
  })
})

test('a part that cannot be read fails its whole append, and no other', async () => {
  const { client, store } = await withClient()
  const correlationId = { text: ID }
  const brokenName = batch({ options: { ...options, stream: 'broken' } })
  brokenName[brokenName.indexOf('broken')] = 0xff
  const { status, messages } = await client.call(
    `${STREAMS}/BatchAppend`,
    Buffer.concat([
      batch({ correlationId, isFinal: false }),
      batch({ correlationId, isFinal: false, events: Array(65_537).fill({}) }),
      batch({ correlationId }),
      brokenName,
      batch(),
    ]),
  )
  expect([status, messages.map(BatchResponse.decode)]).toMatchObject([
    'OK',
    [
      { correlationId, error: { code: 3, message: expect.stringContaining('65536 events') } },
      { error: { code: 3, message: expect.stringContaining('is not UTF-8') } },
      { success: { current: 0 } },
    ],
  ])
  expect(await store.head()).toBe(0)
})

test('parts that wait for their end count against the memory of the server', async () => {
  const { client, metric } = await withClient({ limits: { allBodyBytes: MIB } })
  const { stream, ended } = client.open(`${STREAMS}/BatchAppend`)
  for (let n = 0; n < 20; n++)
    stream.write(batch({ isFinal: false, events: [proposed('t', Buffer.alloc(100_000))] }))
  expect(await ended).toMatchObject({
    status: 'UNAVAILABLE',
    text: expect.stringContaining('ERR_OVERLOADED'),
  })
  await eventually(async () => expect(await metric(HELD)).toBe(0))
})

test('a server that stops answers the appends that it has begun', async () => {
  const { client, store, close } = await withClient()
  const append = store.append.bind(store)
  const subscription = client.subscribe('$all')
  await eventually(() => expect(subscription.seen()).toContain('caughtUp'))
  vi.spyOn(store, 'append').mockImplementation(async (...given) => {
    void close()
    await subscription.ended
    return append(...given)
  })
  const { stream, ended } = client.open(`${STREAMS}/BatchAppend`)
  stream.write(batch())
  const { status, messages } = await ended
  expect([status, (await subscription.ended).status]).toEqual(['UNAVAILABLE', 'UNAVAILABLE'])
  expect(messages.map(BatchResponse.decode)).toMatchObject([{ success: { current: 0 } }])
})

test.each(['read', 'subscription'])(
  'a %s that stalls holds one write, and then gets every event once',
  async (kind) => {
    const { client, store, metric } = await withClient()
    const payload = Buffer.alloc(200_000)
    await store.append(Array.from({ length: 30 }, () => ({ entity: 's', fact: 'f', payload })))
    const { stream, seen } = client.subscribe(
      's',
      kind === 'read' ? { subscription: undefined, count: 2 ** 53 } : {},
    )
    stream.pause()
    await eventually(async () => expect(await metric(HELD)).toBeCloseTo(payload.length, -3))
    stream.resume()
    await eventually(() =>
      expect(seen().filter((one) => one.includes('@'))).toEqual(
        Array.from({ length: 30 }, (_, n) => `${n}@s`),
      ),
    )
  },
)

test('an expression that would take RegExp for ever is answered', async () => {
  const { client } = await withClient()
  for (const stream of [`${'a'.repeat(1000)}!`, 'aa']) await client.append(stream)
  expect(await client.read('$all', { filter: { stream: { regex: '^(a+)+$' } } })).toEqual(['0@aa'])
  expect(await client.read('$all', { filter: { stream: { regex: '(' } } })).toBe('INVALID_ARGUMENT')
})

test.each([
  ['instructions', 'a{1000}'.repeat(1000)],
  ['instructions', '(abcdef){1000}'],
  ['characters', 'a'.repeat(9000)],
  ['Unicode classes', `(?i)${'[B-\\x{1e942}]'.repeat(500)}`],
  ['back-references', '(a)\\1'],
  ['look-around', 'a(?=b)'],
  ['look-around', '^(?!a)b|c'],
])('an expression is refused for its %s', async (reason, source) => {
  await expect(testOf(source)).rejects.toThrow(reason)
})

test('an expression that is taken means what it means to RegExp', async () => {
  const pieces = fc
    .array(fc.constantFrom(...'a b . a* b{2} | (a|b) ( ) [)|] \\) $ ^ ? (?!b)'.split(' ')), {
      maxLength: 4,
    })
    .map((all) => all.join(''))
  let compared = 0
  await fc.assert(
    fc.property(pieces, pieces, async (excluded, rest) => {
      const source = `^(?!${excluded})${rest}`
      const both = await testOf(source)
        .then((ours) => ({ ours, theirs: new RegExp(source) }))
        .catch(() => undefined)
      if (both === undefined) return
      compared++
      for (const name of ['a', 'b', 'ab', 'ba', 'bb', 'a)', '|'])
        expect(both.ours(name), name).toBe(both.theirs.test(name))
    }),
    cases(300),
  )
  expect(compared).toBeGreaterThan(50)
})
