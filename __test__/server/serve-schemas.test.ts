import { randomUUID } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, test, vi } from 'vitest'
import { type NewEvent, Store } from '../../index.js'
import { APPEND_CALL } from '../../src/core/calls/declared.js'
import { admittingWriter } from '../../src/server/rpc-admission.js'
import { loadSchemas } from '../../src/server/schema-module.js'
import { contextOf } from '../../src/store.js'
import { tetralog } from '../helpers/command.js'
import { keys } from '../helpers/keys.js'
import { memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'
import { appending, clientOf, proposed, statusOf } from './grpc-clients.js'
import { startServe } from './serve-process.js'
import { bearer, PLACED } from './servers.js'
import { fileWith, SECRET, signed } from './signing.js'

vi.setConfig({ testTimeout: 60_000 })

const schemas = new URL('./schemas-module.mjs', import.meta.url)
const placed = (total: number) => ({ ...PLACED, payload: { total } })
const REFUSED = {
  code: 'ERR_INVALID_ARGUMENT',
  argument: 'events[0].payload.total',
  written: false,
  issues: [{ path: ['total'] }],
}

const payloadsOf = async (store: Store) =>
  (await store.all().toArray()).map(({ payload }) => payload)

async function connected() {
  const store = await memoryStore()
  const { url, token } = await store.serve({ port: 0, schemas })
  const encryption = { keys, vault: await memoryStore() }
  const client = await Store.connect(url, { token, encryption })
  return { store, client, [Symbol.asyncDispose]: () => client.close() }
}

test('--schemas validates appends over HTTP, RPC and gRPC, also those of a limited token', async () => {
  const flags = [
    '--create',
    '--port',
    '0',
    '--schemas',
    fileURLToPath(schemas),
    '--jwt-secret',
    fileWith(SECRET),
  ]
  const { url, token: admin } = await startServe([temporaryFolder(), ...flags]).started()
  const stream = randomUUID()
  for (const token of [
    admin,
    signed({ tetralog: { right: 'append', entity: ['order:*', stream] } }),
  ]) {
    const headers = { ...bearer(token), 'idempotency-key': randomUUID() }
    const post = (total: number) =>
      fetch(`${url}/events`, { method: 'POST', headers, body: JSON.stringify(placed(total)) })
    expect(await (await post(-1)).json()).toMatchObject({ status: 400, ...REFUSED })
    expect([await post(1), await post(1), await post(9)].map(({ status }) => status)).toEqual([
      201, 200, 422,
    ])

    await using client = await Store.connect(url, { token })
    await expect(client.append(placed(-1))).rejects.toMatchObject(REFUSED)
    await client.append(placed(2))

    const grpc = clientOf(url, { headers: bearer(token) })
    const call = (total: number) => {
      const event = proposed({
        event_type: 'placed',
        payload: Buffer.from(JSON.stringify({ total })),
      })
      return statusOf(grpc.call('Append', appending(stream, [event])))
    }
    expect([await call(-1), await call(3)]).toEqual(['INVALID_ARGUMENT', 'OK'])
  }
  await using reader = await Store.connect(url, { token: admin })
  expect(await payloadsOf(reader)).toEqual(
    [1, 2, 3, 1, 2, 3].map((total) => ({ total, currency: 'EUR' })),
  )
})

test('packed appends get their own verdicts and keep their order, whatever their options', async () => {
  await using pair = await connected()
  const { store, client } = pair
  const rich = { scope: 'a/b', tags: ['t'], metadata: { m: 1 }, clock: new Date(5) }
  const unless = { match: { entity: { glob: 'x*y' }, payload: { a: 1 } } }
  const of = (fact: string, payload?: unknown) => ({ entity: 'order:1', fact, payload }) as NewEvent
  const outcomes = await Promise.allSettled([
    client.append(of('checked', 1)),
    client.append(of('checked', -1)),
    client.append([of('paid'), placed(-1)], { expect: { other: 'none' }, unless }),
    client.append([{ ...placed(2), ...rich }, of('paid'), of('noted')], { expect: 0, unless }),
    client.append(of('plaecd'), { expect: 'any' }),
    client.append(of('$again')),
    client.append(of('$metadata')),
    client.append({ ...of('placed', Buffer.from('{')), contentType: 'application/json' }),
    client.append(of('doubled', 1)),
    client.append(placed(3), { expect: 'none' }),
    client.append([]),
    client.append({ entity: '$$order:1', fact: '$metadata', payload: {} }),
  ])
  expect(
    outcomes.map((one) =>
      one.status === 'rejected' ? (one.reason.argument ?? one.reason.code) : one.value.count,
    ),
  ).toEqual([
    1,
    'events[0].payload',
    'events[1].payload.total',
    3,
    ...Array(3).fill('events[0].fact'),
    ...Array(2).fill('events[0].payload'),
    'ERR_WRONG_EXPECTED_VERSION',
    0,
    1,
  ])
  expect(await payloadsOf(store)).toEqual([
    1,
    { total: 2, currency: 'EUR' },
    undefined,
    'nothing',
    {},
  ])
  expect(await store.event(1)).toMatchObject({ scope: 'a/b', tags: ['t'], metadata: { m: 1 } })
})

test('imports, deletions and encrypted events do not get around the schemas', async () => {
  await using pair = await connected()
  const { store, client } = pair
  const older = { ...placed(-1), id: randomUUID() }
  await store.append(older)
  expect(await client.append(older)).toMatchObject({ duplicate: true })
  await expect(client.import([placed(-1)])).rejects.toThrow('does not fit the schema')
  await expect(client.delete('order:1', { append: placed(-1) })).rejects.toMatchObject(REFUSED)
  await client.delete('order:1', { append: placed(1) })
  await client.import([placed(2)])
  const encrypt = { subject: 'ada' }
  await expect(client.append({ ...placed(3), encrypt })).rejects.toThrow("the export 'encrypted'")
  await client.append({ entity: 'ada', fact: 'registered', payload: { name: 'Ada' }, encrypt })
  expect(await payloadsOf(client)).toEqual([
    { total: 1, currency: 'EUR' },
    { total: 2, currency: 'EUR' },
    { name: 'Ada' },
  ])
})

test('an envelope is stored unchanged if its fact is listed, and refused if not, in every protocol', async () => {
  const encryption = { keys, vault: await memoryStore() }
  const source = await openStore(temporaryFolder(), { encryption })
  const payload = { name: 'Ada', total: 1 }
  for (const fact of ['registered', 'placed'])
    for (const except of [undefined, ['total']])
      await source.append({ entity: 'ada', fact, payload, encrypt: { subject: 'ada', except } })
  const events = await source.all().toArray()
  const store = await openStore(temporaryFolder(), { encryption })
  const { url, token } = await store.serve({ port: 0, schemas, anonymous: true })
  await using client = await Store.connect(url, { token })
  for (const event of events) {
    const { entity, fact, contentType } = event
    const structured = { ...event.toJSON(), id: undefined }
    const headers = {
      'ce-specversion': '1.0',
      'ce-id': randomUUID(),
      'ce-source': '/',
      'ce-type': fact,
      'ce-subject': entity,
      'content-type': contentType,
    }
    const accepted = [
      (await fetch(`${url}/events`, { method: 'POST', body: JSON.stringify(structured) })).ok,
      (await fetch(`${url}/events`, { method: 'POST', headers, body: event.bytes() })).ok,
      await client
        .append({ entity, fact, contentType, payload: event.bytes() })
        .then(Boolean, () => false),
      await client.import([event]).then(Boolean, () => false),
    ]
    expect(accepted, contentType).toEqual(Array(4).fill(fact === 'registered'))
  }
  expect(await payloadsOf(store)).toEqual(Array(8).fill(payload))
})

test('a retry with an Idempotency-Key is recognised by all digits of a payload that a schema has changed', async () => {
  const { url } = await (await memoryStore()).serve({ port: 0, schemas, anonymous: true })
  const statuses: number[] = []
  for (const last of [1, 1, 2]) {
    const body = `{"entity":"a","fact":"placed","payload":{"total":142000000000000000${last}}}`
    const headers = { 'idempotency-key': 'key' }
    statuses.push((await fetch(`${url}/events`, { method: 'POST', body, headers })).status)
  }
  expect(statuses).toEqual([201, 200, 422])
})

test('an append is dropped if its connection ends while a schema runs, because its client sends it again', async () => {
  const store = await memoryStore()
  const context = contextOf(store, 'append')
  const { session, queue } = context
  const channel = { isOpen: true }
  const validating = admittingWriter(session, await loadSchemas(fileURLToPath(schemas)), {
    context,
    signal: new AbortController().signal,
    channel,
  })
  const packed = await queue.pack({ entity: 'a', fact: 'checked', payload: 1 }, {})
  const appending = validating.call(APPEND_CALL, packed)
  channel.isOpen = false
  await expect(appending).rejects.toMatchObject({ code: 'ERR_CLOSED' })
  expect(await store.head()).toBe(-1)
})

function moduleWith(source: string, name = 'schemas.mjs'): string {
  const path = join(temporaryFolder(), name)
  writeFileSync(path, source)
  return path
}

test.each([
  ['throw new Error("no")', 'cannot be loaded: no.'],
  ['export const placed = 1', 'has no default export'],
  ['export default null', 'must be an object with a schema for each fact'],
  ['export default {}', 'exports no schema'],
  ['export default { placed: {} }', 'default.placed must be a schema'],
  [`export { default } from '${schemas}'; export const encrypted = ['x']`, 'must list facts'],
])('bad module %# is refused', async (source, problem) => {
  await expect(loadSchemas(moduleWith(source))).rejects.toMatchObject({
    argument: 'options.schemas',
    message: expect.stringContaining(problem),
  })
})

test.each([
  'Object.defineProperty(exports, "__esModule", { value: true }); exports.default = { placed }; exports.encrypted = ["placed"]',
  'module.exports = Object.defineProperty({ default: { placed } }, "__esModule", { value: true })',
  'module.exports = { placed }',
])('a module in CommonJS is loaded: %s', async (source) => {
  const schema =
    '{ "~standard": { version: 1, validate: () => ({ issues: [{ message: "never" }] }) } }'
  const path = moduleWith(`const placed = ${schema}; ${source}`, 'schemas.cjs')
  const { url } = await (await memoryStore()).serve({ port: 0, schemas: path, anonymous: true })
  const answer = await fetch(`${url}/events`, { method: 'POST', body: JSON.stringify(placed(1)) })
  expect(await answer.text()).toContain("schema of 'placed': never")
})

test('a server does not start with a bad module', async () => {
  const store = await memoryStore()
  await expect(store.serve({ port: 0, schemas: {} as never })).rejects.toThrow(
    'the path of a module',
  )
  const { code, stdout, stderr } = await tetralog([
    'serve',
    temporaryFolder(),
    '--create',
    '--port',
    '0',
    '--schemas',
    moduleWith('export default {'),
  ])
  expect([code, stdout]).toEqual([1, ''])
  expect(JSON.parse(stderr)).toMatchObject({
    event: 'failed',
    message: expect.stringMatching(/^--schemas names .* cannot be loaded/),
  })
})

test('payloads that make an asynchronous check throw neither stop the server nor reach its log', {
  tags: 'slow',
}, async () => {
  const flags = ['--create', '--port', '0', '--schemas', fileURLToPath(schemas)]
  const serve = startServe([temporaryFolder(), ...flags])
  const { url, token } = await serve.started()
  const post = async (payload: string) => {
    const body = JSON.stringify({ entity: 'a', fact: 'parsed', payload })
    return (await fetch(`${url}/events`, { method: 'POST', headers: bearer(token), body })).status
  }
  for (let i = 0; i < 6; i++) expect(await post('PRIVATE')).toBe(400)
  expect((await fetch(`${url}/events`, { headers: bearer(token) })).status).toBe(200)
  await vi.waitFor(() => expect(serve.logs('warning').length).toBeGreaterThanOrEqual(6), 20_000)
  for (const { message } of serve.logs('warning'))
    expect(message).toMatch(/^A promise was rejected.*schemas-module\.mjs/s)
  expect(JSON.stringify(serve.logs())).not.toContain('PRIVATE')
})

test('a payload over the limit is refused before its schema sees it', async () => {
  const store = await memoryStore({ maxPayloadBytes: 1000 })
  const { url, token } = await store.serve({ port: 0, schemas })
  await using client = await Store.connect(url, { token })
  const event = { ...PLACED, payload: { total: -1, note: 'x'.repeat(1000) } }
  const refusal = { code: 'ERR_LIMIT_EXCEEDED', argument: 'events[0].payload', limit: 1000 }
  await expect(client.append(event)).rejects.toMatchObject(refusal)
  const request = { method: 'POST', headers: bearer(token as string), body: JSON.stringify(event) }
  expect(await (await fetch(`${url}/events`, request)).json()).toMatchObject(refusal)
})
