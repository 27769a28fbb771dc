// Counts, reads by version, ETags and CloudEvents over HTTP.
import { randomUUID } from 'node:crypto'
import { buffer } from 'node:stream/consumers'
import { expect, test } from 'vitest'
import { eventsOf } from '../helpers/stores.js'
import { FOLLOW, objectsIn, PLACED, positionsIn, served } from './servers.js'

test('counts and conditions take time windows', async () => {
  const { call } = await served()
  await call('/events', {
    body: [1, 2, 3].map((day) => ({ ...PLACED, occurredAt: `2026-03-0${day}T12:00:00Z` })),
  })
  const counts = {
    '': 3,
    'since=2026-03-02': 2,
    'since=2026-03-02&until=2026-03-02': 1,
    'after=0&before=2': 1,
    'asOf=1': 2,
    'fact=no': 0,
  }
  for (const [query, count] of Object.entries(counts))
    expect((await call(`/events/count?${query}`)).json, query).toEqual({ count })
  const append = async (until: unknown) =>
    (await call('/events', { body: { events: [PLACED], unless: { match: { until } } } })).status
  expect([await append('2026-03-01'), await append('2026-02-28'), await append(null)]).toEqual([
    409, 201, 400,
  ])
  expect(await call('/events/count', { method: 'DELETE' })).toMatchObject({
    status: 405,
    headers: { allow: 'GET, HEAD' },
  })
})

test('an entity is read by version', async () => {
  const { call, store } = await served()
  await store.append([...eventsOf('other', 10), ...eventsOf('a/b c', 4)])
  const reads = {
    'from=2': [12, 13],
    'from=2&backwards=true&limit=2': [12, 11],
    'asOf=10': [10],
    'from=9': [],
  }
  for (const [query, expected] of Object.entries(reads))
    expect(positionsIn((await call(`/entities/a%2Fb%20c/events?${query}`)).text), query).toEqual(
      expected,
    )
  expect((await call('/entities/a*/events')).json).toMatchObject({
    status: 400,
    argument: 'entity',
  })
})

test.each([1, 2] as const)(
  'an ETag guards appends and spares reads, over HTTP/%i',
  async (http) => {
    const { call, store } = await served({ http })
    const append = (headers: Record<string, string>, body: object = { ...PLACED, payload: 1 }) =>
      call('/events', { body, headers })
    const read = (etag: string) =>
      call('/entities/order:1/events', { headers: { 'if-none-match': etag } })
    expect((await append({ 'if-match': '*' })).status).toBe(412)
    expect(await append({ 'if-none-match': '*' })).toMatchObject({
      status: 201,
      headers: { etag: '"0"' },
    })
    expect((await append({ 'if-none-match': '*' })).status).toBe(412)
    expect((await append({ 'if-match': 'W/"0"' })).status).toBe(201)
    expect((await append({ 'if-match': '"0"' })).json).toMatchObject({
      status: 412,
      code: 'ERR_WRONG_EXPECTED_VERSION',
      expected: 0,
      actual: 1,
    })
    for (const [etag, body] of [
      ['1', PLACED],
      ['"1"', [PLACED, { ...PLACED, entity: 'b' }]],
      ['"1"', { events: [PLACED], expect: 1 }],
    ] as const)
      expect((await append({ 'if-match': etag }, body)).status).toBe(400)
    expect((await call('/events?entity=order:1')).headers.etag).toBe('"1"')
    for (const query of ['entity=order:*', 'entity=order:1&asOf=0'])
      expect((await call(`/events?${query}`)).headers.etag).toBeUndefined()
    expect(await read('"0", W/"1"')).toMatchObject({ status: 304, text: '' })
    await store.redact('order:1')
    const { status, headers } = await read('"1"')
    expect([status, (await append({ 'if-match': String(headers.etag) })).status]).toEqual([
      200, 201,
    ])
  },
)

const ONE = 'application/cloudevents+json'
const BATCH = 'application/cloudevents-batch+json'
const CLOUD = { specversion: '1.0', id: '1', source: '/shop', type: 'placed', subject: 'order:1' }
const BINARY = Object.fromEntries(
  Object.entries(CLOUD).map(([name, value]) => [`ce-${name}`, value]),
)
const typed = (type: string, body: unknown, more = {}) => ({
  body,
  headers: { 'content-type': type, ...more },
})

test('a CloudEvent is stored once, whatever its mode, and per source', async () => {
  const { call, store } = await served()
  const data = '{"n":12345678901234567890}'
  const body = `${JSON.stringify({ ...CLOUD, region: 'eu' }).slice(0, -1)},"data":${data}}`
  const statuses = []
  const [first, second] = [{ ...CLOUD, id: randomUUID() }, { source: '/other' }]
  for (const asked of [
    typed(`${ONE}; charset=utf-8`, body),
    typed(BATCH, `[${body}]`),
    typed('application/json', data, BINARY),
    typed(BATCH, []),
    ...[{}, second, second].map((more) => typed(ONE, { ...first, ...more })),
  ])
    statuses.push((await call('/events', asked)).status)
  expect(statuses).toEqual([201, 200, 200, 200, 201, 201, 200])
  expect(await store.event(0)).toMatchObject({
    ...PLACED,
    scope: '/shop',
    metadata: { region: 'eu' },
  })
  expect(await call('/events/0', { headers: { accept: ONE } })).toMatchObject({
    headers: { 'content-type': ONE },
    json: { type: 'placed' },
    text: expect.stringContaining(`"data":${data}`),
  })
  const { text } = await call('/events?format=cloudevents&limit=1', { headers: FOLLOW })
  expect(objectsIn(text)).toMatchObject([{ specversion: '1.0', subject: 'order:1' }])
})

test('events go from one server to another as a batch, and in binary mode', {
  tags: 'slow',
}, async () => {
  const [from, batched, binary] = [await served(), await served(), await served()]
  const payloads = [{ list: Array(40_000).fill(1) }, 'text ä', Uint8Array.of(0, 255), undefined]
  const events = payloads.map((payload) => ({
    entity: '"ä 100%41 😀"',
    fact: 'f',
    tags: ['a b'],
    metadata: { by: 'é' },
    payload,
  }))
  await from.store.append(events)
  await batched.call(
    '/events',
    typed(BATCH, (await from.call('/events', { headers: { accept: BATCH } })).text),
  )
  for (const position of payloads.keys()) {
    const { headers, body } = await from.open(`/events/${position}/payload`)
    await binary.call('/events', {
      headers: headers as Record<string, string>,
      body: await buffer(body),
    })
  }
  for (const { store } of [batched, binary])
    expect(await store.all().toArray()).toMatchObject(events)
})

test('metadata that does not fit into headers is refused, and the connection stays', async () => {
  const { call, store } = await served({ http: 2 })
  await store.append({ ...PLACED, payload: 1, metadata: { note: ' '.repeat(30_000) } })
  expect((await call('/events/0/payload')).json).toMatchObject({
    status: 406,
    code: 'ERR_LIMIT_EXCEEDED',
  })
  expect((await call('/events/0')).status).toBe(200)
})

test('a wrong CloudEvent is refused with its place', async () => {
  const { call, store } = await served()
  for (const [argument, asked] of [
    ['events[1].source', typed(BATCH, [CLOUD, { ...CLOUD, source: '' }])],
    ['events[0].region', typed(ONE, { ...CLOUD, region: {} })],
    ['events[0]', typed(ONE, PLACED)],
    ['body', typed(BATCH, CLOUD)],
    ['body', typed('application/json', '{', BINARY)],
    ['ce-time', typed('text/plain', '', { ...BINARY, 'ce-time': 'soon' })],
    ['ce-subject', typed('text/plain', '', { ...BINARY, 'ce-subject': '%ff' })],
    ['Content-Type', typed('application/cloudevents+avro', '')],
  ] as const)
    expect((await call('/events', asked)).json).toMatchObject({
      code: 'ERR_INVALID_ARGUMENT',
      argument,
    })
  expect(await store.head()).toBe(-1)
})
