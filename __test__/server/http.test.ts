import { PassThrough } from 'node:stream'
import { text } from 'node:stream/consumers'
import { gzipSync } from 'node:zlib'
import { describe, expect, test } from 'vitest'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import {
  bearer,
  collected,
  eventually,
  FOLLOW,
  objectsIn,
  PLACED,
  positionsIn,
  served,
} from './servers.js'

const keyed = (key: string, body: unknown) => ({ headers: { 'idempotency-key': key }, body })

describe.each([1, 2] as const)('over HTTP/%i', (http) => {
  test('an event, a list, lines and an append with conditions are taken', async () => {
    const { call, store } = await served({ http })
    const first = await call('/events?expect=none', { body: PLACED })
    expect(first).toMatchObject({ status: 201, headers: { location: 'events/0' } })
    expect(first.json).toEqual({
      ...{ position: 0, lastPosition: 0, version: 0, lastVersion: 0, count: 1, duplicate: false },
      versions: { 'order:1': 0 },
    })
    const line = JSON.stringify(PLACED)
    const bodies = [
      [PLACED, { ...PLACED, entity: 'order:2', expect: 'none' }],
      `${line}\r\n\n${line}\n`,
      { events: [PLACED, PLACED], expect: 3, unless: { match: { fact: 'cancelled' } } },
    ]
    for (const body of bodies) expect((await call('/events', { body })).json.count).toBe(2)
    expect(await store.head()).toBe(6)
    expect(await call('/events', { body: [] })).toMatchObject({ status: 200, json: { count: 0 } })
  })

  test('numbers stay as they are written, in every form of a body', async () => {
    const { call, store } = await served({ http })
    const payload = '{"n":12345678901234567890,"f":1.10}'
    const event = `{"entity":"a","fact":"f","payload":${payload},"metadata":[9007199254740993]}`
    for (const body of [event, `[${event}]`, `{"events":\n[${event}]}`, `${event}\n${event}`]) {
      await call('/events', { body })
    }
    expect((await store.all().toArray()).map((one) => one.text())).toEqual(Array(5).fill(payload))
    expect((await call('/events/2')).text).toContain(`${payload},"metadata":[9007199254740993]`)
  })

  test('conflicts are 409, with the fields of their errors', async () => {
    const { call } = await served({ http })
    await call('/events', { body: PLACED })
    expect(await call('/events?expect=5', { body: PLACED })).toMatchObject({
      status: 409,
      headers: { 'content-type': 'application/problem+json' },
      json: { status: 409, code: 'ERR_WRONG_EXPECTED_VERSION', actual: 0, written: false },
    })
    const after = Number((await call('/events?fact=placed')).headers['tetralog-head'])
    const body = { events: [PLACED], unless: { match: { fact: 'placed' }, after } }
    expect((await call('/events', { body })).status).toBe(201)
    expect((await call('/events', { body })).json).toMatchObject({
      code: 'ERR_CONDITION_FAILED',
      position: 1,
    })
  })

  test('bad input is refused with its place, and nothing is stored', async () => {
    const { call, store } = await served({ http })
    const line = JSON.stringify(PLACED)
    const bodies: [unknown, string][] = [
      ['', 'body must be JSON'],
      ['entity=a', 'body must be JSON'],
      [gzipSync(line), 'UTF-8'],
      [`${line}\n{"entity":oops}`, 'line 2, column 11'],
      [`${line}\n${line.slice(0, -1)}`, 'line 2'],
      [`[${line}`, 'the list has no end'],
      [[PLACED, 3], 'events[1] must be an object'],
      [[PLACED, { entity: 'a' }], 'events[1].fact is missing'],
      [{ ...PLACED, paylod: 1 }, "perhaps you mean 'payload'"],
      [{ ...PLACED, occurredAt: 'today' }, 'events[0].occurredAt'],
      [{ events: [PLACED], expct: 1 }, "Did you mean 'expect'"],
      [{ events: PLACED }, 'events must be a list'],
      [`{"entity":"a","fact":"f","payload":${'['.repeat(5000)}${']'.repeat(5000)}}`, 'body'],
    ]
    for (const [body, detail] of bodies) {
      expect((await call('/events', { body })).json).toMatchObject({
        status: 400,
        code: 'ERR_INVALID_ARGUMENT',
        detail: expect.stringContaining(detail),
      })
    }
    const paths: [string, number, string][] = [
      ['/events?entiy=a', 400, "Did you mean 'entity'"],
      ['/events?limit=1&limit=2', 400, 'more than once'],
      ['/events?limit=-1', 400, 'limit must be'],
      ['/events?after=x', 400, 'after must be'],
      ['/events?backwards=1', 400, 'true or false'],
      ['/events?entity=%ff', 400, '%25'],
      ['/events/x', 400, 'position must be'],
      ['/events/0', 404, 'no event'],
      ['/event', 404, "Did you mean '/events'"],
      ['/console/../package.json', 404, 'nothing'],
      ['/link', 426, 'Upgrade'],
    ]
    for (const [path, status, detail] of paths) {
      const { json } = await call(path)
      expect(json, path).toMatchObject({ status, detail: expect.stringContaining(detail) })
    }
    expect(await call('/events', { method: 'PUT' })).toMatchObject({
      status: 405,
      headers: { allow: 'POST, GET, HEAD' },
    })
    expect(await store.head()).toBe(-1)
  })

  test('reads give what an export writes, and that can be posted to another store', async () => {
    const { call, store } = await served({ http })
    await store.append([
      { entity: 'order:1', fact: 'placed', scope: 'a/b', tags: ['x', 'y'], payload: 'text' },
      { entity: 'order:2', fact: 'paid', tags: ['x'], payload: new Uint8Array([1, 2]) },
      { entity: 'user:1', fact: 'placed', payload: { a: 1 } },
    ])
    const exported = new PassThrough()
    const lines = text(exported)
    await store.export(exported)
    exported.end()
    const all = (await call('/events')).text
    expect(all).toBe(await lines)
    const queries = {
      'entity=order:*': [0, 1],
      'entity=order:2&entity=user:1&fact=placed': [2],
      'scope=a/*': [0],
      'tag=x&tag=y': [0],
      'after=0&limit=1': [1],
      [`after=${(await store.event(1))?.checkpoint}`]: [2],
      'before=2&backwards=true': [1, 0],
      'after=2&backwards=true&limit=1': [1],
      'before=99': [0, 1, 2],
      'before=0': [],
      'after=2&before=1': [],
      'after=now': [],
    }
    for (const [query, positions] of Object.entries(queries)) {
      const { status, text } = await call(`/events?${query}`)
      expect([query, status, positionsIn(text)]).toEqual([query, 200, positions])
    }
    expect(objectsIn((await call('/entities?prefix=order&after=order:1')).text)).toEqual([
      { entity: 'order:2', events: 1, version: 0, position: 1 },
    ])
    expect((await call('/tags?limit=1')).text).toBe('{"tag":"x","events":2}\n')
    expect((await call('/stats')).json).toMatchObject({ id: store.id, head: 2, damage: [] })
    for (const headers of [{}, FOLLOW]) {
      const answer = await call('/events', { method: 'HEAD', headers })
      expect(answer).toMatchObject({ status: 200, text: '' })
    }

    const other = await served({ http })
    await other.call('/events', { body: all })
    expect((await other.call('/events', { body: all })).json.duplicate).toBe(true)
    const timeless = (text: string) => objectsIn(text).map(({ id, payload }) => [id, payload])
    expect(timeless((await other.call('/events')).text)).toEqual(timeless(all))
  })

  test('a stream gives what is stored, then what comes, and resumes by Last-Event-ID', async () => {
    const { open, call, store } = await served({ http, limits: { heartbeatMs: 20 } })
    await store.append(eventsOf('a', 2))
    const got = collected((await open('/events?entity=a', { headers: FOLLOW })).body)
    await store.append([PLACED, { entity: 'a', fact: 'late', payload: 'x\n\ndata: y' }])
    await eventually(() => expect(positionsIn(got())).toEqual([0, 1, 3]))
    await eventually(() => expect(got()).toContain('\n:\n\n'))
    const id = /^id: (.*)/m.exec(got())?.[1] as string
    const headers = { ...FOLLOW, 'last-event-id': id }
    const resumed = await call('/events?entity=a&after=now&limit=2', { headers })
    expect(positionsIn(resumed.text)).toEqual([1, 3])
    const foreign = { ...FOLLOW, 'last-event-id': `${id.slice(0, 17)}${'0'.repeat(16)}` }
    expect((await call('/events', { headers: foreign })).json).toMatchObject({
      status: 409,
      code: 'ERR_CHECKPOINT_DIVERGED',
    })
  })

  test('a stream from now says its place at once, so that a break loses nothing', async () => {
    const { open, store } = await served({ http })
    const placeOf = async () => {
      const got = collected((await open('/events?after=now', { headers: FOLLOW })).body)
      return eventually(() => (/^id: (.*)\n\n/m.exec(got()) as string[])[1])
    }
    expect(await placeOf()).toBe('-1')
    await store.append(PLACED)
    expect(await placeOf()).toBe((await store.event(0))?.checkpoint)
  })
})

test('a caller that asks for JSON gets lists, and all others get lines', async () => {
  const { call, store } = await served()
  const as = (accept: string, path: string) => call(path, { headers: { accept } })
  expect((await as('application/json', '/events')).json).toEqual([])
  await store.append([PLACED, { ...PLACED, entity: 'order:2' }])
  expect((await as('application/json, */*', '/events')).json).toMatchObject([
    PLACED,
    { position: 1 },
  ])
  expect((await as('application/json', '/facts')).json).toEqual([{ fact: 'placed', events: 2 }])
  for (const accept of [
    '*/*',
    'application/json;q=0',
    'application/json;q=0.5, application/x-ndjson',
  ]) {
    expect(positionsIn((await as(accept, '/events')).text)).toEqual([0, 1])
  }
})

test('an id that was never set drops no event', async () => {
  const { call, store } = await served()
  const post = async (id: unknown, payload: number) =>
    (await call('/events', { body: { ...PLACED, id, payload } })).status
  const nil = '00000000-0000-0000-0000-000000000000'
  expect([await post(nil, 1), await post(nil, 2)]).toEqual([201, 201])
  expect([await post(0, 1), await post(0, 1), await post(0, 2)]).toEqual([201, 200, 409])
  expect(await store.head()).toBe(2)
})

test('null is a member that is not set, and messages speak of JSON', async () => {
  const { call } = await served()
  const unless = [{ match: { fact: 'paid' }, after: null }]
  for (const body of [
    { events: [{ ...PLACED, expect: null }], expect: null, unless: null },
    { events: [PLACED], unless },
  ]) {
    expect((await call('/events', { body })).status).toBe(201)
  }
  const { detail } = (await call('/events', { body: { ...PLACED, expectedVersion: 0 } })).json
  expect(detail).toMatch(/you mean 'expect'.*occurredAt/)
  expect((await call('/session', { body: { token: null } })).json.detail).not.toContain('undefined')
})

test('an unsupported condition in a header is refused, not ignored', async () => {
  const { call, store } = await served()
  for (const argument of ['If-Unmodified-Since', 'If-None-Match']) {
    const { json } = await call('/events', { body: PLACED, headers: { [argument]: '"3"' } })
    expect(json).toMatchObject({ status: 400, argument })
  }
  expect((await call('/events', { headers: { 'if-none-match': '"3"' } })).status).toBe(200)
  expect(await store.head()).toBe(-1)
})

describe('an Idempotency-Key', () => {
  const event = { ...PLACED, tags: ['b', 'a'], payload: { total: 30 }, metadata: { by: 'ada' } }

  test('stores once, and refuses other events, also after a restart', async () => {
    const folder = temporaryFolder()
    const first = await served({ store: await openStore(folder) })
    const post = () => first.call('/events?expect=none', keyed('k', event))
    const answers = await Promise.all([post(), post(), post()])
    expect(answers.map(({ status }) => status).sort()).toEqual([200, 200, 201])
    await first.close()
    await first.store.close()

    const { call, store } = await served({ store: await openStore(folder) })
    const spaced = JSON.stringify([event]).replaceAll('":', '": ')
    expect((await call('/events?expect=none', keyed('"k"', spaced))).json).toMatchObject({
      position: 0,
      duplicate: true,
      versions: { 'order:1': 0 },
    })
    const changes = [
      { entity: 'order:2' },
      { fact: 'paid' },
      { scope: 's' },
      { tags: ['a'] },
      { tags: ['a', 'c'] },
      { payload: { total: 31 } },
      { payload: '{"total":30}' },
      { payload: undefined },
      { metadata: undefined },
      { contentType: 'application/other+json' },
      { occurredAt: '2020-01-01T00:00:00Z' },
    ]
    for (const body of [
      ...changes.map((change) => ({ ...event, ...change })),
      [event, event],
      [],
    ]) {
      const { json } = await call('/events', keyed('k', body))
      expect([body, json]).toMatchObject([body, { status: 422, code: 'ERR_KEY_REUSED' }])
    }
    expect(await store.head()).toBe(0)
    expect((await call('/events', keyed('other', event))).status).toBe(201)
  })

  test('knows texts, bytes and events without a payload again', async () => {
    const { call } = await served()
    const body = ['ä', { base64: 'AQI=' }, undefined, null].map((payload) => ({
      ...PLACED,
      payload,
      occurredAt: '2020-01-01T00:00:00.123456Z',
    }))
    await call('/events', keyed('k', body))
    expect((await call('/events', keyed('k', body))).json.duplicate).toBe(true)
  })

  test('is not used up by a refusal, and does not bring back what was deleted', async () => {
    const { call, store } = await served()
    expect((await call('/events?expect=3', keyed('k', event))).status).toBe(409)
    expect((await call('/events', keyed('k', { ...event, id: 'x' }))).status).toBe(400)
    expect((await call('/events', keyed('k', event))).status).toBe(201)
    await store.delete('order:1')
    expect((await call('/events', keyed('k', event))).json).toMatchObject({ deleted: true })
  })
})

test('streams share their messages, but none that was redacted since', async () => {
  const { open, call, store } = await served()
  await store.append({ ...PLACED, payload: { name: 'Ada' } })
  await open('/events', { headers: FOLLOW })
  const first = async () => (await call('/events?limit=1', { headers: FOLLOW })).text
  expect(await first()).toContain('Ada')
  await store.redact('order:1')
  expect(await first()).toMatch(/^(?![\s\S]*Ada)[\s\S]*"redacted":true/)
})

test('parked events are listed, tried again and skipped', async () => {
  allowWarnings('TETRALOG_HANDLER_FAILED')
  const { call, store, token, metric } = await served()
  await store.append([PLACED, { ...PLACED, entity: 'order:2' }])
  const consumer = await store.consume(
    'mails/"x"\u202e',
    {},
    () => {
      throw new Error('no mail')
    },
    { from: 'start', attempts: 1 },
  )
  const path = `/consumers/${encodeURIComponent('mails/"x"\u202e')}`
  await eventually(async () => expect((await call(`${path}/parked`)).json).toHaveLength(2))
  await consumer.close()
  expect((await call('/consumers')).json).toMatchObject([{ parked: 2, error: 'no mail' }])
  expect(await metric('consumer_problem{consumer="mails/\\"x\\"\\\\u202e"}')).toBe(0)
  expect(await metric('consumer_parked{consumer="mails/\\"x\\"\\\\u202e"}')).toBe(2)
  const headers = bearer(token)
  expect((await call(`${path}/skip`, { headers, body: {} })).status).toBe(400)
  expect((await call(`${path}/skip`, { headers, body: { key: 'order:1' } })).status).toBe(200)
  expect((await call(`${path}/retry`, { headers, method: 'POST' })).json).toEqual({
    keys: 1,
    running: false,
  })
  expect((await call(`${path}/parked`)).json).toEqual([])
  expect((await call('/consumers/other/parked')).status).toBe(404)
})

test('a limit bounds the list of parked events', async () => {
  const { call, store } = await served()
  await store.append([PLACED, PLACED, PLACED])
  await (
    await store.consume('c', {}, () => {}, {
      from: 'start',
      due: { at: 'payload.no' },
      onParked() {},
    })
  ).upTo()
  const { json: all } = await call('/consumers/c/parked')
  expect(all).toHaveLength(3)
  for (const limit of [0, 1, 2, 4])
    expect((await call(`/consumers/c/parked?limit=${limit}`)).json).toEqual(all.slice(0, limit))
  expect((await call('/consumers/c/parked?limit=-1')).status).toBe(400)
  expect((await call('/consumers/other/parked?limit=0')).status).toBe(404)
})

test('metrics count by route, and health follows the store', async () => {
  const { call, store, metric } = await served()
  await call('/events', { body: [PLACED, PLACED] })
  await call('/events/0')
  await call('/events/1')
  expect(await metric('events')).toBe(2)
  expect(await metric('http_appended_events_total')).toBe(2)
  const route = 'route="GET /events/{position}"'
  await eventually(async () => {
    expect(await metric(`http_requests_total{${route},status="200"}`)).toBe(2)
    expect(await metric(`http_request_duration_seconds_bucket{${route},le="+Inf"}`)).toBe(2)
  })
  expect((await call('/health/ready')).status).toBe(200)
  await store.close()
  expect((await call('/health/ready')).json).toMatchObject({ status: 503, code: 'ERR_CLOSED' })
  expect((await call('/health/live')).status).toBe(200)
})

test('the OpenAPI document has the members that events, receipts and figures have', async () => {
  const { call } = await served()
  const { components, paths } = (await call('/openapi.json')).json
  const answers = {
    Receipt: await call('/events', { body: { ...PLACED, payload: 1, metadata: 1 } }),
    Event: await call('/events/0'),
    Stats: await call('/stats'),
  }
  for (const [name, { json }] of Object.entries(answers)) {
    const { properties, required } = components.schemas[name]
    expect(Object.keys(properties)).toEqual(expect.arrayContaining(Object.keys(json)))
    expect(Object.keys(json)).toEqual(expect.arrayContaining(required))
  }
  for (const [, name = ''] of JSON.stringify([paths, components]).matchAll(/schemas\/(\w+)/g)) {
    expect(components.schemas).toHaveProperty(name)
  }
})
