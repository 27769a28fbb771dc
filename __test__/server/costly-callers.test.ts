// One caller must not stop the server, or lock out the others.
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { connect, constants } from 'node:http2'
import { text } from 'node:stream/consumers'
import { setImmediate } from 'node:timers/promises'
import { expect, onTestFinished, test, vi } from 'vitest'
import { parseJson, setTimeout } from '../../src/core/loop/platform.js'
import { AcceptGate } from '../../src/server/core/accept-gate.js'
import { eventsOf } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import * as grpc from './grpc-clients.js'
import { bearer, eventually, PLACED, served, TOKENS, tokensFile } from './servers.js'

vi.mock('../../src/core/loop/platform.js', async (original) => {
  const platform = await original<typeof import('../../src/core/loop/platform.js')>()
  return {
    ...platform,
    parseJson: vi.fn(platform.parseJson),
    setTimeout: vi.fn(platform.setTimeout),
  }
})

const grpcCall = (path: string) => ({
  ':method': 'POST',
  ':path': path,
  'content-type': 'application/grpc',
})

test('no large list or object of a body is built in memory, whatever its place', async () => {
  const { call, store } = await served()
  const list = `[${'{},'.repeat(140_000)}{}]`
  const event = (members: string) => `{"entity":"a","fact":"f",${members}}`
  const keys = Array.from({ length: 20_000 }, (_, nth) => `"k${nth}":1`).join()
  const bodies: [string, number][] = [
    [list, 413],
    [`{"events":${list}}`, 413],
    [`{"events":[],"unless":${list}}`, 413],
    [event(`"tags":${list}`), 413],
    [event(keys), 413],
    [event(`"${'k'.repeat(200_000)}":1`), 413],
    [event(`"payload":${list.slice(0, -1)},]`), 400],
    [event(`"payload":${list}`), 201],
    [`{"events":[${event(`"metadata":{"a":\n${list}}`)}],"expect":0}`, 201],
  ]
  for (const [index, [body, status]] of bodies.entries()) {
    expect([index, (await call('/events', { body })).status]).toEqual([index, status])
  }
  const keyed = { headers: { 'idempotency-key': 'k' }, body: event(`"payload":${list}`) }
  await call('/events', keyed)
  expect((await call('/events', keyed)).json.duplicate).toBe(true)
  const [first, second] = (await call('/events')).text.split('\n')
  expect([first?.includes(list), second?.includes(`{"a":${list}}`)]).toEqual([true, true])
  expect(vi.mocked(parseJson).mock.calls.filter(([json]) => json.length > 65_536)).toHaveLength(0)
  expect(await store.head()).toBe(2)
})

test('a large event means the same as a small one', async () => {
  const { call, store } = await served()
  const long = 'AQID'.repeat(30_000)
  const payloads = [long, { base64: long }, { base64: long, more: 1 }, [long]]
  const body = payloads.map((payload) => ({ ...PLACED, payload, tags: ['t'], metadata: null }))
  await call('/events', { body: { events: body, expect: 'none' } })
  const stored = await store.all().toArray()
  expect(stored.map(({ contentType }) => contentType.split(';')[0])).toEqual([
    ...['text/plain', 'application/octet-stream', 'application/json', 'application/json'],
  ])
  expect(stored[1]?.payload).toHaveLength(90_000)
  expect(stored[2]).toMatchObject({ payload: payloads[2], tags: ['t'], metadata: null })
})

test('conditions may not make the writer search the log over and over', {
  tags: 'slow',
}, async () => {
  const { call, store } = await served()
  await store.append(eventsOf('a', 1000))
  const post = async (match: object, after: number | null = null) => {
    const unless = Array(6000).fill({ match: { payload: { x: 1 }, ...match }, after })
    return (await call('/events', { body: { events: [PLACED], unless } })).status
  }
  expect([await post({}), await post({ entity: '*' })]).toEqual([413, 413])
  expect([await post({}, 999), await post({ entity: 'b' })]).toEqual([201, 201])
})

test('HTTP and gRPC share one budget for large requests, which small ones do not need', async () => {
  const { raw, call, url, metric } = await served({ limits: { allBodyBytes: 300_000 } })
  const client = grpc.clientOf(url.replace('localhost', '127.0.0.1'))
  const append = (count: number) => {
    const events = Array.from({ length: count }, () =>
      grpc.proposed({ payload: Buffer.alloc(5e4) }),
    )
    return grpc.statusOf(client.call('Append', grpc.appending(randomUUID(), events)))
  }
  const large = { body: { ...PLACED, payload: 'x'.repeat(100_000) } }
  const head = 'POST /events HTTP/1.1\r\nHost: localhost\r\nContent-Length: 300000\r\n\r\n'
  const holder = raw(head + ' '.repeat(250_000))
  // Otherwise the holder could come second, and be the one that is refused.
  await eventually(async () => expect(await metric('reserved_memory_bytes')).toBe(250_000))
  expect((await call('/events', large)).json.detail).toContain('bytes in bodies')
  expect(await append(2)).toBe('UNAVAILABLE')
  expect([(await call('/events', { body: PLACED })).status, await append(1)]).toEqual([201, 'OK'])
  holder.socket.destroy()
  await eventually(async () => expect(await append(2)).toBe('OK'))
})

test('callers without a token cannot use up the limits of the others', async () => {
  const limits = { anonymous: 2, requests: 1, streams: 1 }
  const { session, call } = await served({ http: 2, tokens: tokensFile(), limits })
  for (const headers of [
    { ':method': 'POST', ':path': '/session' },
    grpcCall('/grpc.health.v1.Health/Watch'),
  ]) {
    session()
      .request(headers)
      .on('error', () => {})
  }
  expect((await call('/session')).json.detail).toContain('limit of 2 anonymous calls')
  expect((await call('/stats', { headers: bearer(TOKENS.read) })).status).toBe(200)
})

test('cancelling thousands of calls at once fails no other call of the connection', {
  tags: 'slow',
}, async () => {
  const { session, store } = await served()
  const subscribe = async () => {
    const call = session().request(grpcCall('/eventfold.EventStore/SubscribeAll'))
    await once(call.end(Buffer.alloc(5)), 'data')
    return call
  }
  const codes: number[] = []
  session().on('goaway', (code) => codes.push(code))
  const [kept, ...others] = await Promise.all(Array.from({ length: 1400 }, subscribe))
  for (const call of others) call.close(constants.NGHTTP2_CANCEL)
  await Promise.all(others.map((call) => once(call, 'close')))
  const got = once(kept as NonNullable<typeof kept>, 'data')
  await store.append({ entity: randomUUID(), fact: 'placed' })
  expect(String(await got)).toContain('placed')
  expect(codes.filter((code) => code !== constants.NGHTTP2_NO_ERROR)).toEqual([])
})

test('a caller may send megabytes over HTTP/2 in one round trip', async () => {
  const { session, call } = await served({ http: 2 })
  await call('/stats')
  expect(session().remoteSettings.initialWindowSize).toBeGreaterThanOrEqual(2 ** 20)
  expect(session().state.remoteWindowSize).toBeGreaterThanOrEqual(2 ** 20)
})

test('a request may wait behind another one on a slow line', { tags: 'slow' }, async () => {
  const { port } = await served({ limits: { sendMs: 1000, sendBytes: 100 } })
  const relay = (await relayTo(port)).set({ bytesPerSecond: 100_000 }, 'up')
  const session = connect(relay.url)
  onTestFinished(() => session.destroy())
  const post = () => session.request({ ':method': 'POST', ':path': '/events' })
  const waiting = post()
  const answer = text(waiting)
  await text(post().end(JSON.stringify({ ...PLACED, payload: 'x'.repeat(220_000) })))
  waiting.end(JSON.stringify(PLACED))
  expect(JSON.parse(await answer)).toMatchObject({ position: 1 })
})

/** A timeout that counts ticks, so that a pause of this process uses up only one. */
function countedTimeout(callback: () => void, ms: number): NodeJS.Timeout {
  const TICK_MS = 100
  let leftMs = ms
  const timer = setInterval(() => {
    leftMs -= TICK_MS
    if (leftMs > 0) return
    clearInterval(timer)
    callback()
  }, TICK_MS)
  timer.refresh = () => {
    leftMs = ms
    return timer
  }
  return timer
}

test('a gRPC request and its answer may take any time while bytes move', {
  tags: 'slow',
}, async () => {
  const stallMs = 1500
  vi.mocked(setTimeout).mockImplementation((callback, ms, ...args) =>
    ms === stallMs ? countedTimeout(callback, ms) : globalThis.setTimeout(callback, ms, ...args),
  )
  onTestFinished(() => void vi.mocked(setTimeout).mockReset())
  const { url } = await grpc.served({ sendMs: 1500, sendBytes: 100, stallMs })
  const relay = (await relayTo(Number(new URL(url).port))).set({ bytesPerSecond: 1_000_000 })
  const { call } = grpc.clientOf(relay.url)
  const events = Array.from({ length: 36 }, () => grpc.proposed({ payload: Buffer.alloc(60_000) }))
  await call('Append', grpc.appending(randomUUID(), events))
  expect((await call('ReadAll', { max_count: 99 })).events).toHaveLength(36)
})

test('work waits while connections are accepted, in order, and not for ever', async () => {
  const gate = new AcceptGate()
  const done: number[] = []
  gate.run(() => done.push(0))
  gate.accepted()
  for (const nth of [1, 2]) gate.run(() => done.push(nth))
  expect(done).toEqual([0])
  while (done.length === 1) {
    gate.accepted()
    await setImmediate()
  }
  expect(done).toEqual([0, 1, 2])
})
