import { once } from 'node:events'
import { constants } from 'node:http2'
import { text } from 'node:stream/consumers'
import { setTimeout } from 'node:timers/promises'
import { describe, expect, test, vi } from 'vitest'
import type { Store } from '../../index.js'
import { eventually, FOLLOW, PLACED, positionsIn, served } from './servers.js'

const LINE = JSON.stringify(PLACED)
const post = (length: number, more = '') =>
  `POST /events HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${length}\r\n${more}\r\n`

/** Appends more than the buffers of a connection take. Gives the positions. */
async function fill(store: Store): Promise<number[]> {
  const events = Array.from({ length: 3000 }, () => ({ ...PLACED, payload: 'x'.repeat(8000) }))
  await store.append(events)
  return events.map((_, position) => position)
}

describe.each([1, 2] as const)('over HTTP/%i', (http) => {
  test('a reader that stalls holds no read, and then gets every event once', {
    tags: 'slow',
  }, async () => {
    const { open, store } = await served({ http })
    const all = await fill(store)
    const subscriptions = vi.spyOn(store, 'subscribe')
    const stream = await open('/events?limit=3000', { headers: FOLLOW })
    const read = await open('/events?backwards=true&limit=2999')
    await eventually(() =>
      expect(subscriptions.mock.results.at(-1)?.value.caughtUp).rejects.toThrow('closed'),
    )
    expect(subscriptions.mock.results.at(-1)?.value.position).toBeLessThan(2999)
    await setTimeout(300)
    await store.append(PLACED)
    const [followed, listed] = await Promise.all([text(stream.body), text(read.body)])
    expect(positionsIn(followed)).toEqual(all)
    expect(positionsIn(listed)).toEqual(all.slice(1).reverse())
    expect(subscriptions.mock.calls.length).toBeGreaterThan(1)
  })

  test('a reader that stalls for too long is cut, and sees that', { tags: 'slow' }, async () => {
    const { open, store, metric } = await served({ http, limits: { stallMs: 1000 } })
    await fill(store)
    const { body } = await open('/events')
    await eventually(async () =>
      expect(await metric('refusals_total{limit="slow_reader"}')).toBe(1),
    )
    await expect(text(body)).rejects.toThrow()
    await eventually(async () => expect(await metric('requests_under_way')).toBe(0))
  })

  test('a body that is too large is refused, announced or not', async () => {
    const { call } = await served({ http, limits: { bodyBytes: 1000 } })
    const body = { ...PLACED, payload: 'x'.repeat(20_000) }
    const chunked = http === 1 ? { 'transfer-encoding': 'chunked' } : {}
    for (const headers of [{ 'content-length': `${JSON.stringify(body).length}` }, chunked]) {
      const { json } = await call('/events', { body, headers })
      expect(json).toMatchObject({ status: 413, code: 'ERR_LIMIT_EXCEEDED', limit: 1000 })
    }
    expect((await call('/events', { body: PLACED })).status).toBe(201)
  })

  test('streams have a limit of their own, and free their places', async () => {
    const { open, call, metric } = await served({ http, limits: { streams: 1 } })
    const first = await open('/events', { headers: FOLLOW })
    expect(await call('/events', { headers: FOLLOW })).toMatchObject({
      headers: { 'retry-after': '1' },
      json: { status: 503, code: 'ERR_OVERLOADED', retryable: true },
    })
    expect((await call('/events', { body: PLACED })).status).toBe(201)
    first.body.destroy()
    await eventually(async () => expect(await metric('streams')).toBe(0))
  })

  test('a read that a stop cuts does not end like a whole one', async () => {
    const { open, close, store } = await served({ http, limits: { stopMs: 50 } })
    await fill(store)
    const { body } = await open('/events')
    const failed = once(body, 'error')
    await close()
    body.resume()
    expect((await failed)[0].code).toMatch(/^(?:ECONNRESET|ERR_HTTP2_STREAM_ERROR)$/)
  })

  test('a stop ends streams, and closes idle connections', async () => {
    const { open, call, close, raw } = await served({ http, limits: { stopMs: 600_000 } })
    const silent = raw('')
    await call('/stats')
    const streamed = text((await open('/events', { headers: FOLLOW })).body)
    await Promise.all([close(), close(), silent.closed])
    expect(await streamed).not.toContain('problem')
  })
})

test('a thousand subscribers get an event', { tags: 'slow' }, async () => {
  const { open, store, metric } = await served({ http: 2 })
  const streams = Array.from({ length: 1000 }, () => open('/events?limit=1', { headers: FOLLOW }))
  const texts = (await Promise.all(streams)).map(({ body }) => text(body))
  expect(await metric('streams')).toBe(1000)
  await store.append(PLACED)
  expect((await Promise.all(texts)).flatMap(positionsIn)).toEqual(Array(1000).fill(0))
})

test('too many connections are told so, and probes still pass', async () => {
  const { open, call } = await served({ limits: { connections: 1 } })
  const first = await open('/events', { headers: FOLLOW })
  expect((await call('/stats')).json.detail).toContain('limit of 1 connections')
  expect((await call('/health/ready')).status).toBe(200)
  first.body.destroy()
  await eventually(async () => expect((await call('/stats')).status).toBe(200))
})

test('too many requests are refused until there is room', async () => {
  const { raw, call, metric } = await served({ limits: { requests: 2 } })
  const first = raw(post(200) + ' '.repeat(90))
  await eventually(async () => expect(await metric('requests_under_way')).toBe(1))
  const second = raw(post(200))
  await eventually(async () => expect(await metric('requests_under_way')).toBe(2))
  expect((await call('/stats')).json.detail).toContain('limit of 2 requests')
  for (const { socket } of [first, second]) socket.destroy()
  await eventually(async () => expect((await call('/events', { body: PLACED })).status).toBe(201))
})

test('a slow body gets 408', async () => {
  const { got, socket } = (await served({ limits: { sendMs: 50 } })).raw(`${post(100)}{`)
  await eventually(() => expect(got()).toMatch(/^HTTP\/1.1 408 [\s\S]*ERR_TIMEOUT/))
  socket.destroy()
})

test('slow headers get 408, and silent connections are closed', { tags: 'slow' }, async () => {
  const { raw } = await served({ limits: { firstRequestMs: 3000, idleMs: 50 } })
  const [slow, silent, half] = [raw('GET /stats HTTP/1.1\r\nHo'), raw(''), raw('PRI ')]
  const idle = raw('GET /stats HTTP/1.1\r\nHost: localhost\r\n\r\n')
  await Promise.all([slow, silent, half, idle].map(({ closed }) => closed))
  expect(slow.got()).toMatch(/^HTTP\/1.1 408 /)
  expect(idle.got()).not.toContain('ERR_TIMEOUT')
})

test('half of a body stores nothing, although its lines are whole', async () => {
  const { raw, session, store, metric } = await served()
  const { socket } = raw(`${post(1000)}${LINE}\n`)
  const request = () => session().request({ ':method': 'POST', ':path': '/events' })
  const reset = request()
  for (const stream of [reset, request()]) stream.on('error', () => {}).write(`${LINE}\n`)
  const underWay = (count: number) =>
    eventually(async () => expect(await metric('requests_under_way')).toBe(count))
  await underWay(3)
  socket.end()
  reset.destroy()
  await underWay(1)
  session().destroy(undefined, constants.NGHTTP2_CANCEL)
  await underWay(0)
  expect(await store.head()).toBe(-1)
})

test('a stop lets an append finish that has begun', async () => {
  const { raw, close, store, call } = await served({ limits: { stopMs: 600_000 } })
  const { socket, got, closed } = raw(post(LINE.length, 'Expect: 100-continue\r\n'))
  await once(socket, 'data')
  const closing = close()
  await expect(call('/stats')).rejects.toThrow()
  socket.write(LINE)
  await Promise.all([closing, closed])
  expect(got()).toMatch(/^HTTP\/1.1 100 [\s\S]*HTTP\/1.1 201 [\s\S]*connection: close/)
  expect(await store.head()).toBe(0)
})

test('a stop cuts what takes too long', async () => {
  const { raw, close, open, store } = await served({ http: 2, limits: { stopMs: 50 } })
  await fill(store)
  await open('/events')
  const { socket, closed } = raw(post(100, 'Expect: 100-continue\r\n'))
  await once(socket, 'data')
  await Promise.all([close(), closed])
})
