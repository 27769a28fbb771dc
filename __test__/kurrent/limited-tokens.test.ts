// Every method of KurrentDB's protocol, called with a limited token. A new one fails here until it has a row.
import { randomUUID } from 'node:crypto'
import { expect, test } from 'vitest'
import { RecordsRequest, SessionRequest } from '../../src/kurrent/messages/records.js'
import { BatchRequest, BatchResponse } from '../../src/kurrent/messages/streams.js'
import { kurrentServices } from '../../src/kurrent/methods.js'
import { basic, bearer, eventually, served, TOKENS, tokensFile } from '../server/servers.js'
import { fileWith, SECRET, signed } from '../server/signing.js'
import { bareClient, framed, GROUPS, proposed, RECORDS, STREAMS } from './bare.js'

const DENIED = 'access-denied'
const EMPTY = Buffer.alloc(5)
async function tenants(tetralog: object) {
  const { url, store, token } = await served({ jwt: { secret: fileWith(SECRET) } })
  const admin = bareClient(url, bearer(token))
  for (const scope of ['acme', 'rival']) {
    await store.append(
      [1, 1, 2].map((n) => ({ entity: `order-${scope}-${n}`, fact: 'placed', scope })),
    )
    await admin.append(`$$order-${scope}-1`, [proposed('$metadata', '{"$tb":1}')])
    await admin.remove('Tombstone', `order-${scope}-2`)
  }
  const targets = ['1@order-acme-1', '0@order-acme-1', '1@order-rival-1', '0@$$order-rival-1']
  await store.append(
    targets.map((payload) => ({ entity: 'links-acme-1', fact: '$>', payload, scope: 'acme' })),
  )
  await store.consumers.create('$kurrent/$all::g', {}, { from: 'start' })
  return { store, client: bareClient(url, basic(signed({ tetralog }))) }
}

test.each([
  { entity: ['order-acme-*', { exact: 'links-acme-1' }] },
  { entity: [{ prefix: 'order-acme-' }, { glob: 'l*-acme-?' }] },
  { scope: 'acme' },
])('reads are narrowed to %j, and metadata still hides events', async (limits) => {
  const { client } = await tenants({ right: 'read', ...limits })
  for (const name of ['order-acme-1', '$ce-order', '$et-placed'])
    expect(await client.read(name)).toEqual(['1@order-acme-1'])
  expect(await client.read('order-acme-2')).toBe('stream-deleted')
  expect(await client.read('$$order-acme-1')).toEqual([
    'scope' in limits ? 'notFound' : '0@$$order-acme-1',
  ])
  expect(await client.read('links-acme-1')).toEqual([
    '1@order-acme-1',
    ...Array(3).fill('unresolved'),
  ])
  for (const name of [
    'order-rival-1',
    'order-rival-2',
    '$$order-rival-1',
    '$$order-rival-2',
    '$$$$order-rival-1',
  ]) {
    expect(await client.read(name)).toEqual(['notFound'])
    const { seen } = client.subscribe(name)
    await eventually(() => expect(seen()).toEqual(['confirmation', 'caughtUp']))
  }
  for (const name of ['$all', '$streams', '$ce-order']) {
    const { seen, messages } = client.subscribe(name, { resolveLinks: true })
    await eventually(() => expect(seen()).toContain('caughtUp'))
    expect(messages.length).toBeGreaterThan(2)
    expect(String([seen(), await client.read(name)])).not.toContain('rival')
  }
  for (const stream of [{ regex: 'rival' }, { prefixes: ['order-r', '$$order-r'] }])
    expect(await client.read('$all', { filter: { stream } })).toEqual([])
  expect(await client.read('$persistentsubscription-$all::g-parked')).toBe(DENIED)
  expect(await client.append('order-acme-1')).toBe(DENIED)
})

test('every other method is narrowed, denied, or shows no events', { tags: 'slow' }, async () => {
  const { client, store } = await tenants({ right: 'append', entity: 'order-acme-*' })
  const statusOf = async (path: string, body: Buffer = EMPTY) =>
    (await client.call(path, body)).status
  const record = { schema: { format: 4, name: 't' } }
  const writes: Record<string, (stream: string, path: string) => Promise<unknown>> = {
    [`${STREAMS}/Append`]: async (stream) =>
      String(await client.append(stream, [])).replace(/^\d+$/, 'OK'),
    [`${STREAMS}/BatchAppend`]: async (stream, path) => {
      const body = framed(BatchRequest, {
        correlationId: { text: randomUUID() },
        options: { stream, any: true },
        events: [proposed()],
        isFinal: true,
      })
      const { error } = BatchResponse.decode((await client.call(path, body)).messages[0] as Buffer)
      return error?.detail?.typeUrl?.replace(/.*AccessDenied/, DENIED) ?? 'OK'
    },
    [`${RECORDS}/AppendSession`]: (stream, path) =>
      statusOf(path, framed(SessionRequest, { stream, records: [record] })),
    [`${RECORDS}/AppendRecords`]: (stream, path) =>
      statusOf(
        path,
        framed(RecordsRequest, {
          records: [{ ...record, stream: 'order-acme-3' }],
          checks: [{ state: { stream, expected: -4 } }],
        }),
      ),
    [`${STREAMS}/Delete`]: (stream) => client.remove('Delete', stream),
    [`${STREAMS}/Tombstone`]: (stream) => client.remove('Tombstone', stream),
  }
  for (const [path, write] of Object.entries(writes)) {
    const head = await store.head()
    for (const stream of ['order-rival-1', 'order-rival-2', '$$order-rival-1', '$$$all'])
      expect(await write(stream, path), path).toBe(DENIED)
    expect(await store.head()).toBe(head)
    expect(await write('order-acme-1', path), path).toBe('OK')
  }
  const denied = 'Create Update Delete Read GetInfo List ReplayParked RestartSubsystem'
    .split(' ')
    .map((name) => `${GROUPS}/${name}`)
  for (const path of denied) expect(await statusOf(path), path).toBe(DENIED)
  const harmless = [
    'gossip.Gossip/Read',
    'server_features.ServerFeatures/GetSupportedMethods',
    'projections.Projections/Enable',
  ].map((name) => `/event_store.client.${name}`)
  const paths = kurrentServices(() => store, true).flatMap(({ service, methods }) =>
    Object.keys(methods).map((name) => `/${service}/${name}`),
  )
  expect([`${STREAMS}/Read`, ...Object.keys(writes), ...denied, ...harmless].sort()).toEqual(
    paths.sort(),
  )
})

test('a token with a scope cannot hide a stream, which may have events of other scopes', async () => {
  const { client } = await tenants({ right: 'append', entity: 'order-*', scope: ['', 'acme'] })
  expect(await client.remove('Delete', 'order-rival-1')).toBe(DENIED)
})

test('each method needs its permission, and Basic counts only in gRPC', async () => {
  const { url, store, call } = await served({ tokens: tokensFile(), http: 2 })
  const allowedFor = async (headers: Record<string, string>) => {
    const client = bareClient(url, headers)
    const allowed: string[] = []
    for (const { service, methods } of kurrentServices(() => store, true)) {
      for (const name of Object.keys(methods)) {
        const { status } = await client.call(`/${service}/${name}`, EMPTY)
        if (status !== DENIED && status !== 'UNAUTHENTICATED')
          allowed.push(`${service.split('.')[2]} ${name}`)
      }
    }
    return allowed
  }
  const open = ['gossip Read', 'server_features GetSupportedMethods']
  expect(await allowedFor(basic('changeit'))).toEqual(open)
  expect(await allowedFor({ ...basic(TOKENS.admin), 'sec-fetch-site': 'cross-site' })).toEqual(open)
  expect(await allowedFor(basic(TOKENS.read))).toEqual([
    'streams Read',
    'persistent_subscriptions GetInfo',
    'persistent_subscriptions List',
    ...open,
  ])
  expect((await call('/events', { headers: basic(TOKENS.admin) })).status).toBe(401)
})
