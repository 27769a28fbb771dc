// Pull consumers over HTTP.
import { spawn } from 'node:child_process'
import { expect, test, vi } from 'vitest'
import { pullConsumers } from '../../src/consumers/pull/pull-consumers.js'
import { embeddedContextOf } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { blocks, untilTestEnds } from './documented.js'
import { bearer, eventually, isInstalled, PLACED, served, TOKENS, tokensFile } from './servers.js'

async function jobs() {
  const server = await served()
  const post = async (path: string, body: object = {}) =>
    (await server.call(`/consumers/${path}`, { body })).json
  const created = await server.call('/consumers/jobs', {
    method: 'PUT',
    body: { match: { fact: 'placed' }, from: 'start', leaseMs: 600_000, order: null },
  })
  expect(created).toMatchObject({ status: 200, json: { name: 'jobs', pull: { order: 'entity' } } })
  return { ...server, post }
}

test('a worker receives, renews, retries and settles', async () => {
  const { store, post, call, token } = await jobs()
  const receive = () => post('jobs/receive', { waitMs: 20_000 })
  expect(await post('jobs/receive')).toEqual([])
  await store.append([PLACED, PLACED])
  const [first] = await receive()
  expect(first).toMatchObject({ event: { ...PLACED, position: 0 }, attempt: 1 })
  expect(await post('jobs/settle', { renew: [first.lease], done: null })).toEqual({ ignored: [] })
  await post('jobs/settle', { retry: [first.lease] })
  const [{ lease, ...second }] = await receive()
  expect(second).toMatchObject({ event: { position: 0 }, attempt: 2 })
  await post('jobs/settle', { done: [0] })
  expect(await post('jobs/settle', { renew: [lease] })).toEqual({ ignored: [lease] })
  expect(await receive()).toMatchObject([{ event: { position: 1 } }])
  for (const wrong of [{ done: [9] }, { done: 1 }, { don: [1] }, { park: [1] }])
    expect(await post('jobs/settle', wrong)).toMatchObject({ status: 400 })
  expect((await call('/consumers/jobs', { method: 'DELETE', headers: bearer(token) })).status).toBe(
    204,
  )
  for (const answer of [
    await receive(),
    await post('jobs/settle', { done: [1] }),
    await post('jobs/append?position=0', PLACED),
  ])
    expect(answer).toMatchObject({ status: 404 })
})

test('the first effect of a step stands, until a reset asks for new ones', async () => {
  const { store, post } = await jobs()
  await store.append(PLACED)
  const append = (query: string, payload: number) =>
    post(`jobs/append?${query}`, { entity: 'mail', fact: 'sent', payload })
  await append('position=0', 1)
  expect(await append('position=0', 2)).toMatchObject({ duplicate: true, position: 1 })
  expect(await post('jobs/append?position=0', { events: [], unless: 1 })).toMatchObject({
    status: 400,
  })
  await append('position=0&step=copy', 3)
  expect(await append('', 4)).toMatchObject({ status: 400, argument: 'position' })
  await store.consumers.reset('jobs', { from: 'start', again: true })
  await append('position=0', 5)
  await store.consumers.delete('jobs')
  const inNode = await store.consume(
    'jobs',
    { fact: 'placed' },
    (_, { append }) => append({ entity: 'mail', fact: 'sent', payload: 6 }),
    { from: 'start' },
  )
  await eventually(() => expect(inNode.position).toBeGreaterThanOrEqual(0))
  expect((await store.stream('mail').toArray()).map(({ payload }) => payload)).toEqual([1, 3, 5])
})

test('only after a reported failure may a step store another fact', async () => {
  const { store, post } = await jobs()
  await store.append(PLACED)
  const append = (fact: string) => post('jobs/append?position=0', { entity: 'invoice', fact })
  const [{ lease }] = await post('jobs/receive', { waitMs: 20_000 })
  await append('failed')
  expect(await append('charged')).toMatchObject({ duplicate: true, version: 0 })
  await post('jobs/settle', { retry: [lease] })
  await post('jobs/receive', { waitMs: 20_000 })
  expect(await append('charged')).toMatchObject({ duplicate: false, version: 1 })
  expect(await append('waived')).toMatchObject({ duplicate: true, version: 1 })
})

test('a long poll ends when its client leaves, and when the server stops', async () => {
  const { store, post, raw, close } = await jobs()
  const receive = vi.spyOn(pullConsumers(embeddedContextOf(store)), 'receive')
  const body = '{"waitMs":300000}'
  const { socket } = raw(
    `POST /consumers/jobs/receive HTTP/1.1\r\nhost: localhost\r\ncontent-length: ${body.length}\r\n\r\n${body}`,
  )
  await eventually(() => expect(receive).toHaveBeenCalledTimes(1))
  socket.destroy()
  await expect(receive.mock.results[0]?.value).rejects.toMatchObject({ name: 'AbortError' })
  await store.append(PLACED)
  expect(await post('jobs/receive', { waitMs: 20_000 })).toMatchObject([{ attempt: 1 }])
  const waiting = post('jobs/receive', { waitMs: 300_000 })
  await eventually(() => expect(receive).toHaveBeenCalledTimes(3))
  await close()
  expect(await waiting).toMatchObject({ status: 503, code: 'ERR_CLOSED', retryable: true })
})

test.skipIf(!isInstalled('python3'))(
  'two Python workers of the manual share the events',
  { tags: 'slow', timeout: 120_000 },
  async () => {
    allowWarnings('TETRALOG_HANDLER_FAILED')
    const program = blocks('reference/http.md', 'python')
    expect(program.trimEnd().split('\n').length).toBeLessThanOrEqual(30)
    const { url, store } = await served({ tokens: tokensFile() })
    const env = { ...process.env, no_proxy: '*', TETRALOG_URL: url, TETRALOG_TOKEN: TOKENS.append }
    for (const _ of [1, 2])
      untilTestEnds(spawn('python3', ['-c', program], { env, stdio: 'inherit' }))
    const orders = Array.from({ length: 12 }, (_, total) => ({
      entity: `order:${total % 3}`,
      fact: 'placed',
      payload: { total },
    }))
    await store.append([...orders, { entity: 'order:empty', fact: 'placed' }])
    await vi.waitFor(async () => {
      expect(await store.query({ fact: 'invoiced' }).count()).toBe(orders.length)
      expect(await store.consumers.parked('invoices').toArray()).toMatchObject([
        { key: 'order:empty', error: expect.stringContaining('KeyError') },
      ])
    }, 100_000)
    const invoices = await store.query({ entity: 'order:1', fact: 'invoiced' }).toArray()
    expect(invoices.map(({ payload }) => payload)).toEqual(
      [1, 4, 7, 10].map((total) => ({ total })),
    )
  },
)

test('a worker settles by lease, postpones with retryAt, and gets timers', async () => {
  const { store, post, call } = await jobs()
  const put = (body: object) => call('/consumers/jobs', { method: 'PUT', body })
  const match = { fact: 'placed' }
  expect(await put({ match, due: { at: 'endsAt' } })).toMatchObject({
    status: 400,
    json: { code: 'ERR_INVALID_ARGUMENT' },
  })
  expect((await put({ match, due: { at: 'payload.endsAt' } })).json.due).toEqual({
    at: 'payload.endsAt',
    afterMs: 0,
  })
  const [soon, late] = [300, 86_400_000].map((ms) => new Date(Date.now() + ms).toISOString())
  await store.append([late, soon].map((endsAt) => ({ ...PLACED, payload: { endsAt } })))
  const [{ event, lease }] = await post('jobs/receive', { waitMs: 20_000 })
  expect([event.position, Date.now() >= Date.parse(soon as string)]).toEqual([1, true])
  expect(await post('jobs/settle', { done: ['1.2.3'] })).toMatchObject({
    status: 400,
    detail: expect.stringContaining('not a lease'),
  })
  expect(await post('jobs/settle', { release: [lease], retryAt: late })).toEqual({ ignored: [] })
  expect(await post('jobs/settle', { park: [lease] })).toEqual({ ignored: [lease] })
  expect(await post('jobs/receive')).toEqual([])
  expect((await call('/consumers/jobs')).json).toMatchObject({
    scheduled: 2,
    nextDueAt: late,
    lag: 0,
  })
  const { text } = await call('/metrics')
  expect(text).toContain('tetralog_consumer_scheduled{consumer="jobs"} 2\n')
  expect(text).toContain(
    `_next_due_timestamp_seconds{consumer="jobs"} ${Date.parse(late as string) / 1000}\n`,
  )
})

test('a PUT is refused if it leaves out the start of a new consumer, or the filter of an old one', async () => {
  const { call } = await jobs()
  for (const [name, argument] of [
    ['new', 'from'],
    ['jobs', 'filter'],
  ])
    for (const body of [{ attempts: 3 }, { match: null, from: null }])
      expect(await call(`/consumers/${name}`, { method: 'PUT', body })).toMatchObject({
        status: 400,
        json: { code: 'ERR_INVALID_ARGUMENT', argument },
      })
  expect((await call('/consumers')).json).toMatchObject([{ filters: [{ fact: ['placed'] }] }])
})

test('a PUT with another filter is a conflict while workers in Node.js are attached', async () => {
  const { store, call } = await jobs()
  await store.consume('jobs', { fact: 'placed' }, () => {}, { from: 'start', distribute: true })
  expect(
    await call('/consumers/jobs', { method: 'PUT', body: { match: { fact: 'paid' } } }),
  ).toMatchObject({
    status: 409,
    json: { code: 'ERR_CONSUMER_RUNNING' },
  })
})
