// Callers that send what no library would, that stall or vanish, and a server that stops.
import { once } from 'node:events'
import { constants } from 'node:http2'
import { inspect } from 'node:util'
import * as fc from 'fast-check'
import { describe, expect, test, vi } from 'vitest'
import type { Store } from '../../index.js'
import { appendRequest } from '../../src/server/eventfold/requests.js'
import { timeoutOf } from '../../src/server/grpc/headers.js'
import { PIECE_BYTES } from '../../src/server/grpc/limits.js'
import { plainRequest } from '../../src/server/grpc/plain-request.js'
import { GrpcError } from '../../src/server/grpc/status.js'
import { anyCharacter } from '../helpers/characters.js'
import { cases } from '../helpers/seeded.js'
import { eventsOf } from '../helpers/stores.js'
import {
  ALL,
  appending,
  clientOf,
  framed,
  METHODS,
  messagesIn,
  type Name,
  proposed,
  requestOf,
  served,
  statusOf,
  summary,
} from './grpc-clients.js'

const A = '0190163d-8694-739b-aea5-966c26f8ad91'
const soon = (read: () => unknown) => expect.poll(read, { timeout: 20_000, interval: 10 })
const anAppend = (): Buffer => requestOf('Append', appending(A, [proposed()]))
const fill = (store: Store, count: number) =>
  store.append(eventsOf(A, count).map((event) => ({ ...event, payload: Buffer.alloc(1000) })))

describe('bytes of strangers', () => {
  const valid = METHODS.Append.requestSerialize(
    appending(A, [proposed({ event_id: A, payload: Buffer.from('{"a":1}') })], { exact: 0 }),
  )
  const changes = fc.array(
    fc.tuple(fc.nat(valid.length), fc.nat(3), fc.uint8Array({ maxLength: 3 })),
    { maxLength: 3 },
  )
  const hostile = fc.oneof(
    fc.uint8Array().map((bytes) => Buffer.from(bytes)),
    fc
      .array(fc.constantFrom(0, 1, 2, 8, 10, 16, 18, 24, 26, 34, 35, 36, 37, 128, 255), {
        maxLength: 30,
      })
      .map((bytes) => Buffer.from(bytes)),
    changes.map((list) =>
      list.reduce(
        (bytes, [at, cut, put]) =>
          Buffer.concat([bytes.subarray(0, at), put, bytes.subarray(at + cut)]),
        valid,
      ),
    ),
  )

  test('any bytes are read or refused', async () => {
    const readers = [appendRequest, (bytes: Buffer) => plainRequest(bytes, 'name', 'from', 'count')]
    await fc.assert(
      fc.property(hostile, fc.constantFrom(...readers), (bytes, read) => {
        try {
          read(bytes)
        } catch (error) {
          if (!(error instanceof GrpcError)) throw error
        }
      }),
      cases(10_000),
    )
  })

  test('what another library writes is read, also among unknown fields', async () => {
    const unknown = fc.constantFrom(
      '',
      '7801',
      '790102030405060708',
      '7a020a00',
      '7d01020304',
      '7b08017b7c7c',
    )
    const text = fc.string({ unit: anyCharacter })
    const u64 = fc.oneof(fc.bigInt(0n, 2n ** 64n - 1n), fc.maxSafeNat().map(BigInt))
    const safe = (value: bigint) => Math.min(Number(value), Number.MAX_SAFE_INTEGER)
    await fc.assert(
      fc.property(text, u64, u64, unknown, (name, from, count, more) => {
        const own = METHODS.ReadStream.requestSerialize({
          stream_id: name,
          from_version: `${from}`,
          max_count: `${count}`,
        })
        const bytes = Buffer.concat([Buffer.from(more, 'hex'), own, Buffer.from(more, 'hex')])
        expect(plainRequest(bytes, 'name', 'from', 'count')).toEqual({
          name,
          from: safe(from),
          count: safe(count),
        })
      }),
      cases(1000),
    )
  })

  test.each([
    ['a length past the end', '0a05616263'],
    ['a number without an end', '10ff'],
    ['a number of 65 bits', '10ffffffffffffffffff02'],
    ['field 0', '0001'],
    ['a string as a number', '0801'],
    ['a string that is not UTF-8', '0a01ff'],
    ['a wire type that does not exist', '7e'],
    ['a group without an end', '7b'],
    ['the end of another group', '7b74'],
    ['groups without a bottom', '7b'.repeat(100_000)],
  ])('%s is refused', (_, hex) => {
    expect(() => plainRequest(Buffer.from(hex, 'hex'), 'name', 'from')).toThrow(GrpcError)
  })

  test('every call ends with a status, and none with a fault of the server', {
    tags: 'slow',
  }, async () => {
    const { send, streams } = await served()
    const names = fc.constantFrom<Name>(
      'Append',
      'Append',
      'ReadStream',
      'ReadAll',
      'ListStreams',
      'Check',
    )
    await fc.assert(
      fc.property(
        names,
        fc.oneof(
          hostile,
          hostile.map((bytes) => framed(bytes)),
          hostile.map((bytes) => framed(bytes)),
        ),
        async (name, body) => {
          const { status, headers } = await send(name, body).outcome()
          expect(status).toBeDefined()
          expect(headers['grpc-message'] ?? '').not.toContain('The server failed')
        },
      ),
      cases(400),
    )
    await soon(() => streams.size).toBe(0)
  })
})

describe('requests', () => {
  test('a message may come byte by byte', async () => {
    const { open } = await served()
    const { stream, outcome } = open('Append')
    for (const byte of anAppend()) await new Promise((done) => stream.write(Buffer.of(byte), done))
    stream.end()
    expect((await outcome()).status).toBe('OK')
  })

  test('what is not one plain message is refused, and writes nothing', async () => {
    const { send, store } = await served()
    const good = anAppend()
    for (const [body, headers, status, http = 200] of [
      [Buffer.alloc(0), {}, 'INTERNAL'],
      [good.subarray(0, 3), {}, 'INTERNAL'],
      [good.subarray(0, -1), {}, 'INTERNAL'],
      [Buffer.concat([good, good]), {}, 'INTERNAL'],
      [framed(good.subarray(5), 1), {}, 'INTERNAL'],
      [good, { 'grpc-timeout': 'soon' }, 'INTERNAL'],
      [good, { 'grpc-timeout': '0n' }, 'DEADLINE_EXCEEDED'],
      [good, { ':path': '/eventfold.EventStore/Delete' }, 'UNIMPLEMENTED'],
      [good, { 'content-type': 'application/grpc-web+proto' }, 'UNIMPLEMENTED', 415],
      [good, { 'content-type': 'application/grpc+json' }, 'UNIMPLEMENTED', 415],
      [good, { ':method': 'PUT' }, 'UNIMPLEMENTED', 405],
    ] as const) {
      const outcome = await send('Append', body, headers).outcome()
      expect([headers, outcome.status, outcome.headers[':status']]).toEqual([headers, status, http])
    }
    expect(await store.head()).toBe(-1)
    const plain = { 'content-type': 'application/grpc+proto', 'grpc-encoding': 'identity' }
    expect((await send('Append', good, plain).outcome()).status).toBe('OK')
  })

  test('compression is refused with what is accepted', async () => {
    const { url, send } = await served()
    const gzip = clientOf(url, { options: { 'grpc.default_compression_algorithm': 2 } })
    expect(await statusOf(gzip.call('ListStreams'))).toBe('UNIMPLEMENTED')
    const { headers } = await send('Append', anAppend(), { 'grpc-encoding': 'zstd' }).outcome()
    expect(headers).toMatchObject({ 'grpc-status': '12', 'grpc-accept-encoding': 'identity' })
  })

  test('a message over the limit is refused by its first bytes', async () => {
    const { open, call, streams } = await served()
    for (const [name, length] of [
      ['Append', 4 * 2 ** 20 + 1],
      ['Append', 2 ** 32 - 1],
      ['Check', 4097],
    ] as const) {
      const { stream, outcome } = open(name)
      stream.write(framed(Buffer.alloc(0), 0, length))
      expect((await outcome()).status).toBe('RESOURCE_EXHAUSTED')
    }
    const large = (count: number) =>
      appending(
        A,
        Array.from({ length: count }, () => proposed({ payload: Buffer.alloc(65_000) })),
      )
    expect(await statusOf(call('Append', large(65)))).toBe('RESOURCE_EXHAUSTED')
    expect((await call('Append', large(64))).last_global_position).toBe(63)
    await soon(() => streams.size).toBe(0)
  })

  test('half a request is given up', async () => {
    const { open } = await served({ sendMs: 20 })
    const { stream, outcome } = open('Append')
    stream.write(anAppend().subarray(0, 9))
    expect((await outcome()).headers['grpc-message']).toContain('has not arrived')
  })

  test('grpc-timeout ends a subscription, unless it is far away', async () => {
    expect(
      ['2H', '2M', '2S', '2m', '2000u', '2000000n'].map((text) =>
        timeoutOf({ 'grpc-timeout': text }),
      ),
    ).toEqual([7_200_000, 120_000, 2000, 2, 2, 2])
    const { send, service } = await served()
    const request = requestOf('SubscribeAll')
    const far = send('SubscribeAll', request, { 'grpc-timeout': '99999999H' }).outcome()
    const near = send('SubscribeAll', request, { 'grpc-timeout': '50m' }).outcome()
    expect((await near).status).toBe('DEADLINE_EXCEEDED')
    await service.close()
    expect((await far).status).toBe('UNAVAILABLE')
  })
})

describe('callers that do not read', () => {
  test('a subscriber costs one write and no subscription, and misses nothing', async () => {
    const { send, store, streams } = await served({ stalledMs: 5 })
    await fill(store, 3000)
    const subscribe = vi.spyOn(store, 'subscribe')
    const { stream } = send('SubscribeAll', requestOf('SubscribeAll'))
    const [own] = await vi.waitUntil(() => streams.size > 0 && [...streams], 20_000)
    await soon(() => own?.writableLength).toBeGreaterThan(0)
    await soon(() =>
      subscribe.mock.results.every(({ value }) => /closed: true/.test(inspect(value))),
    ).toBe(true)
    await fill(store, 2000)
    expect(own?.writableLength).toBeLessThanOrEqual(PIECE_BYTES)

    const write = vi.spyOn(own as NonNullable<typeof own>, 'write')
    const chunks: Buffer[] = []
    stream.on('data', (chunk: Buffer) => chunks.push(chunk))
    await soon(() => Buffer.concat(chunks.slice(-2)).subarray(-2).toString('hex')).toBe('1200')
    const seen = messagesIn('SubscribeAll', Buffer.concat(chunks)).map(summary)
    expect(seen).toEqual([...Array(5000).keys(), 'caught up'])
    expect(write.mock.calls.length).toBeLessThan(500)
  })

  test('large answers share a budget, which small calls do not need', async () => {
    const { send, call, store, streams } = await served({ heldBytes: 1_500_000 })
    await fill(store, 1000)
    const everything = { max_count: ALL }
    const { stream } = send('ReadAll', requestOf('ReadAll', everything))
    await once(stream, 'response')
    expect(await statusOf(call('ReadAll', everything))).toBe('UNAVAILABLE')
    const large = appending(
      A,
      Array.from({ length: 20 }, () => proposed({ payload: Buffer.alloc(60_000) })),
    )
    expect(await statusOf(call('Append', large))).toBe('UNAVAILABLE')
    expect(await statusOf(call('ReadAll', { max_count: 10 }))).toBe('OK')
    stream.close(constants.NGHTTP2_CANCEL)
    await soon(() => streams.size).toBe(0)
    expect((await call('ReadAll', everything)).events).toHaveLength(1000)
  })

  test('calls that are reset at any moment leave nothing behind', async () => {
    const { open, call, store, streams } = await served({ heldBytes: 3_000_000, stalledMs: 1 })
    await fill(store, 300)
    const warn = vi.fn()
    process.on('warning', warn)
    const names = fc.constantFrom(...(Object.keys(METHODS) as Name[]))
    const codes = fc.constantFrom(constants.NGHTTP2_CANCEL, constants.NGHTTP2_INTERNAL_ERROR)
    await fc.assert(
      fc.property(names, codes, fc.nat(6), fc.boolean(), async (name, code, turns, isWhole) => {
        const { stream, outcome } = open(name)
        const request = requestOf(name, { ...appending(A, [proposed()]), max_count: ALL })
        if (isWhole) stream.end(request)
        else stream.write(request.subarray(0, 4))
        for (let turn = 0; turn < turns; turn++) await new Promise(setImmediate)
        stream.close(code)
        await outcome()
      }),
      cases(200),
    )
    await soon(() => streams.size).toBe(0)
    process.off('warning', warn)
    expect(warn).not.toHaveBeenCalled()
    await fill(store, 2000)
    expect(await statusOf(call('ReadAll', { max_count: ALL }))).toBe('OK')
  })

  test('a cut connection leaves nothing behind', async () => {
    const { send, open, store, streams, session, service } = await served()
    await fill(store, 1000)
    open('Append').stream.write(anAppend().subarray(0, 20))
    const calls = (['SubscribeAll', 'ReadAll', 'Watch'] as const).map((name) =>
      send(name, requestOf(name, { max_count: ALL })),
    )
    await Promise.all(calls.map(({ stream }) => once(stream, 'response')))
    session.destroy()
    await soon(() => streams.size).toBe(0)
    await service.close()
    expect(await store.head()).toBe(999)
  })
})

describe('close()', () => {
  test('appends finish, and all else ends with UNAVAILABLE', async () => {
    const { call, follow, open, store, service, streams } = await served({ stoppingMs: 20_000 })
    const subscription = follow('SubscribeAll')
    const watch = follow('Watch')
    const half = open('Append')
    half.stream.write(anAppend().subarray(0, 9))
    await soon(() => [subscription.seen, watch.seen, streams.size]).toEqual([
      ['caught up'],
      ['SERVING'],
      3,
    ])
    let release: (() => void) | undefined
    const append = store.append.bind(store)
    vi.spyOn(store, 'append').mockImplementationOnce(async (...given) => {
      await new Promise<void>((resolve) => {
        release = resolve
      })
      return append(...given)
    })
    const underWay = statusOf(call('Append', appending(A, [proposed()])))
    await soon(() => release).toBeDefined()

    const closed = vi.fn()
    const closing = service.close().then(closed)
    expect([await subscription.ended, await watch.ended, (await half.outcome()).status]).toEqual(
      Array(3).fill('UNAVAILABLE'),
    )
    await soon(() => watch.seen).toEqual(['SERVING', 'NOT_SERVING'])
    expect(await statusOf(call('Append', appending(A, [proposed()])))).toBe('UNAVAILABLE')
    expect(await call('Check')).toEqual({ status: 'NOT_SERVING' })
    expect(await follow('Watch').ended).toBe('UNAVAILABLE')
    expect(closed).not.toHaveBeenCalled()
    release?.()
    await closing
    expect([await underWay, await store.head()]).toEqual(['OK', 0])
  })

  test('callers that do not read cannot hold it up, and see no clean end', async () => {
    const { send, store, service } = await served({ stoppingMs: 20 })
    await fill(store, 1000)
    const calls = (['SubscribeAll', 'ReadAll'] as const).map((name) =>
      send(name, requestOf(name, { max_count: ALL })),
    )
    await Promise.all(calls.map(({ stream }) => once(stream, 'response')))
    await service.close()
    for (const { outcome } of calls)
      expect([undefined, 'UNAVAILABLE']).toContain((await outcome()).status)
  })
})
