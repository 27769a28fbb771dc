// Every RPC call, HTTP route and gRPC method, sent with a limited token. A new one fails here until it has a row.
// KurrentDB's methods are in kurrent/limited-tokens.test.ts.

import { describe, expect, onTestFinished, test, vi } from 'vitest'
import type { Store } from '../../index.js'
import { deriveIds } from '../../src/core/addon/binding.js'
import { APPEND, RETRY_HEADER } from '../../src/core/addon/layouts.js'
import { updateRetryHeaders } from '../../src/core/append/packed.js'
import { APPEND_CALL } from '../../src/core/calls/declared.js'
import {
  allSpec,
  deletionsSpec,
  latestSpec,
  namesSpec,
  querySpec,
  streamSpec,
} from '../../src/core/read/spec.js'
import { keyOfEntity } from '../../src/folds/snapshots/saved-states.js'
import { WRITER_CALLS } from '../../src/open/parts.js'
import { KIND } from '../../src/remote/rpc/messages.js'
import { READING_CALLS } from '../../src/remote/rpc/reading-calls.js'
import { RestrictedStores } from '../../src/server/core/restricted-store.js'
import { Restriction } from '../../src/server/core/restriction.js'
import { EVENTFOLD } from '../../src/server/eventfold/methods.js'
import { healthOf } from '../../src/server/grpc/health.js'
import { ROUTES } from '../../src/server/http/routes.js'
import { FOLD_CALLS } from '../../src/server/rpc-histories.js'
import { contextOf } from '../../src/store.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { nodeOf } from '../cluster/nodes.js'
import { overwrite } from '../helpers/damage.js'
import { SIGNING } from '../helpers/keys.js'
import { rejected } from '../helpers/refusals.js'
import { memoryStore, openStore, positions, temporaryFolder } from '../helpers/stores.js'
import { connected } from '../remote/processes.js'
import { rawClient } from '../remote/raw-client.js'
import { ALL, appending, clientOf, proposed, statusOf } from './grpc-clients.js'
import { bearer, eventually, FOLLOW, objectsIn, positionsIn, served } from './servers.js'
import { fileWith, SECRET, signed } from './signing.js'

vi.setConfig({ testTimeout: 120_000 })

// The entities are UUIDs, so that gRPC has them too.
const OWN = 'aaaaaaaa-0000-4000-8000-000000000001'
const OTHER = 'bbbbbbbb-0000-4000-8000-000000000001'
/** Every name and payload of the other tenant matches it. */
const FOREIGN = /bbbbbbbb-|rival/
const metadata = { correlationId: 'shared' }
const MINE = {
  entity: OWN,
  fact: 'placed',
  scope: 'acme',
  tags: ['own', 'both'],
  payload: { n: 1 },
  metadata,
}
const THEIRS = {
  entity: OTHER,
  fact: 'rival-fact',
  scope: 'rival',
  tags: ['rival-tag', 'both'],
  payload: { n: 1, of: 'rival' },
  metadata,
}
const BY_ENTITY = { right: 'append', entity: 'aaaaaaaa-*' }
const KEY = Buffer.from(JSON.stringify(['request', 'key']))
const count = {
  name: 'count',
  revision: 1,
  snapshotEvery: 1,
  initial: () => 0,
  apply: (n: number) => n + 1,
}

/** The tenant has the positions 0 and 2. The other one has an idempotency key, expired and deleted events, and state. */
async function tenants(store: Store, tetralog: object = BY_ENTITY) {
  const serving = await store.serve({
    host: '127.0.0.1',
    port: 0,
    jwt: { secret: fileWith(SECRET) },
  })
  onTestFinished(() => serving.close())
  const { url } = serving
  const token = signed({ tetralog })
  const http = async (
    path: string,
    { headers, body, ...more }: { headers?: object; body?: unknown; method?: string } = {},
  ) => {
    const response = await fetch(url + path, {
      ...(body !== undefined && { method: 'POST', body: JSON.stringify(body) }),
      ...more,
      headers: { ...bearer(token), ...headers },
    })
    return { status: response.status, text: await response.text() }
  }
  await store.append([MINE, THEIRS, MINE])
  await http('/events', {
    body: THEIRS,
    headers: { ...bearer(serving.token), 'idempotency-key': 'key' },
  })
  await store.append([THEIRS, { ...THEIRS, entity: 'rival-deleted' }])
  await store.delete('rival-deleted')
  await store.retention.set({ name: 'rival-rule', match: { entity: OTHER }, maxCount: 2 })
  await store.meta.set('rival-value', 'rival')
  await store.indexes.create({ name: 'rival-index', on: 'payload.n' })
  return { store, url, token, http }
}

const copy = (spec: Uint8Array) => new Uint8Array(spec)
const all = copy(allSpec({}, undefined))
const everything = copy(querySpec([{}], {}, undefined))
const following = copy(querySpec([{}], { after: -1, follows: true }, undefined))
const theirStream = copy(streamSpec(OTHER, {}, undefined))
const anything = expect.anything()

const RPC_DENIED =
  `identify hasExpiredBy stats stateGet stateList explain verify recomputeRoot signHead proveEvent
  cluster savedPlace writerStats writerProblems checkDamage deleteDryRun undeleteDryRun awaitConsumer getConsumer treeHead consistency setValues saveState
  deleteSnapshots runProjection beginProjection saveProjection touchProjection holdConsumer saveConsumer saveConsumers noteHandover inclusion
  createConsumer receiveEvents settleEvents forwardPull getConsumers stateGetMany flushConsumer revealErrors readClock
  forward removeNode noteBackup noteDefaultVault delete undelete compact setRule deleteRule ruleDryRun retryParked skipParked resetConsumer deleteConsumer
  readTableChanges notePartialEntities readSetAside journalUntil copiesUntil notePlaintextGone noteErasureOutcome purgeValues
  acknowledgeMissed pauseConsumer offerRevealing callRoll awaitCopy
  setSchemaFacts noteCheckedSchemas recordConversions forgetConversions
  releaseHold declarePersonal stopEncrypting readEncryptedRanges addEncryptedRanges readUnpurged
  declareIndex awaitIndex listIndexes deleteIndex envelopeBound bindVault acceptVault upload`.split(
    /\s+/,
  )

const RPC_ALLOWED: Record<string, [args: unknown, result: unknown]> = {
  head: [[], 5],
  newest: [[], 5],
  linkStart: [[3], anything],
  lastVersion: [[OTHER], -1],
  versionAsync: [[OTHER], -1],
  appended: [[deriveIds(KEY, 1)], null],
  entitiesFor: [[KEY], []],
  missed: [[following], 0],
  isChangedSince: [[theirStream, 0], true],
  newestExpired: [[OTHER, -1], -1],
  mayHaveExpired: [[everything], false],
  newestLost: [[everything], null],
  count: [all, 2],
  read: [[1, all], anything],
  readGroup: [[[[2, theirStream.length]], theirStream], anything],
  next: [9, 'not open'],
  end: [1, undefined],
  follow: [{ spec: following, position: -1, notifyAt: 0, isUrgent: true }, anything],
  catchUp: [undefined, undefined],
  sync: [undefined, undefined],
  readBinding: [OTHER, undefined],
  checkErasure: [{ vault: OTHER, subjects: [], events: [] }, undefined],
  encryptDropped: [['fact', 'field'], undefined],
  refuseLostState: [{ key: 'any', hasState: false }, undefined],
  mayOwnPurged: [[{}], false],
  refuseCorrected: [{ entity: OTHER, fold: 'any' }, undefined],
  noteNeed: [{ by: 'stream', kind: 'order:' }, undefined],
  histories: [
    [
      {
        key: OTHER,
        fold: 'count',
        states: [{ key: keyOfEntity(OTHER, 'count'), mayBeSaved: true }],
      },
      { key: '\0[{}]', filters: [{}], states: [] },
    ],
    [
      [
        // The last member would be the stamp, which counts the deletions of all tenants.
        [[null], { after: -1 }, anything, true, null],
        [[], { after: -1 }, anything, true, null],
      ],
      anything,
    ],
  ],
  joinLock: [OTHER, undefined],
  turn: [OTHER, [anything, 'go']],
  append: [new Uint8Array(0), anything],
}

/** The status of each route. Those with a position ask for the tenant's first event. */
const HTTP: Record<number, string> = {
  200: `GET /events, GET /events/{position}, GET /events/{position}/lineage, GET /entities, GET /facts, GET /scopes, GET /tags,
    GET /events/count, GET /events/{position}/payload, GET /entities/{entity}/events,
    POST /queries, POST /queries/count, POST /queries/latest, POST /folds,
    GET /problems, GET /session, POST /session, GET /health/live, GET /health/ready, GET /openapi.json, GET /, GET /console/*`,
  201: 'POST /events, POST /commands/{id}',
  204: 'DELETE /session',
  403: `GET /indexes, PUT /indexes/{name}, DELETE /indexes/{name}, GET /stats, GET /metrics, GET /signed-head, GET /proofs/event,
    GET /proofs/consistency, GET /erasures, GET /vault, GET /consumers, GET /consumers/{name}/parked, POST /consumers/{name}/retry,
    POST /consumers/{name}/acknowledge-missed, POST /consumers/{name}/pause, POST /consumers/{name}/resume,
    POST /consumers/{name}/skip, GET /copy, PUT /consumers/{name}, GET /consumers/{name}, DELETE /consumers/{name},
    POST /consumers/{name}/receive, POST /consumers/{name}/settle, POST /consumers/{name}/append, DELETE /events/{position},
    GET /deletions, POST /deletions, POST /redactions, DELETE /deletions/{id}, POST /compactions, POST /queries/plan`,
  404: 'GET /commands/{id}',
  426: 'GET /link',
}

const STORES: Record<string, () => Promise<Store>> = {
  'an embedded store': memoryStore,
  'a shared, protected store': () => openStore(temporaryFolder(), { shared: true, ...SIGNING }),
  'a node': async () => (await nodeOf(new MemoryJournal())).store,
}

describe.each(Object.entries(STORES))('on %s', (_, open) => {
  test('every RPC call is narrowed or denied', async () => {
    const names = [...WRITER_CALLS.keys(), ...Object.keys({ ...READING_CALLS, ...FOLD_CALLS })]
    expect([...RPC_DENIED, ...Object.keys(RPC_ALLOWED), 'confirm'].sort()).toEqual(names.sort())
    const { url, token } = await tenants(await open())
    const client = await rawClient(url, token)
    let received = ''
    client.socket.on('message', (bytes: Buffer) => {
      received += bytes.toString('latin1')
    })
    await client.handshake()
    for (const name of RPC_DENIED) {
      const answer = await client.call(name, name === 'explain' ? all : [0, 1])
      expect([name, answer]).toMatchObject([
        name,
        { kind: KIND.error, value: { code: 'ERR_FORBIDDEN' } },
      ])
    }
    for (const [name, [args, result]] of Object.entries(RPC_ALLOWED)) {
      const answer = await client.call(name, args)
      expect([name, answer?.value, answer?.kind === KIND.error]).toEqual([name, result, false])
    }
    // It is allowed, but these stores have no bucket.
    expect((await client.call('confirm', 0))?.value).toMatchObject({
      code: 'ERR_BUCKET',
      message: "The server's bucket is not working. Try again later.",
    })
    for (const spec of [
      theirStream,
      copy(latestSpec([OTHER, OWN])),
      copy(deletionsSpec(undefined)),
      copy(
        querySpec(
          [{ entity: [OTHER] }, { tags: { any: ['both'] } }],
          { orderBy: 'clock' },
          undefined,
        ),
      ),
      ...(['entity', 'fact', 'scope', 'tag'] as const).map((of) =>
        copy(namesSpec(of, '', undefined, undefined)),
      ),
    ])
      await client.call('read', [3, spec])
    expect(received).toContain(OWN)
    expect(received).not.toMatch(FOREIGN)
    // The client still holds its lock of this name.
    const rival = await rawClient(url, signed({ tetralog: { right: 'append', all: true } }))
    await rival.handshake()
    expect(await rival.call('turn', OTHER)).toMatchObject({ kind: KIND.callback })
  })

  test('every HTTP route is narrowed or denied', { tags: 'slow' }, async () => {
    const { http, token } = await tenants(await open())
    const rows = Object.entries(HTTP).flatMap(([status, routes]) =>
      routes.split(/,\s+/).map((route) => `${route} ${status}`),
    )
    const found = []
    const bodies: Record<string, object> = {
      ...{ '/session': { token }, '/queries': {}, '/queries/count': {}, '/folds': { match: {} } },
      '/queries/latest': { entities: [OWN, OTHER] },
    }
    // A subscription never ends, so it has a test of its own, with the client.
    for (const { method, path } of ROUTES.filter(({ id }) => id !== 'subscribe')) {
      const address = path
        .replace('/commands/{id}', `/commands/${OWN}`)
        .replace('{position}', '0')
        .replace('{name}', 'a')
        .replace('{entity}', OTHER)
        .replace('*', 'icon.svg')
      const body = method === 'POST' ? (bodies[path] ?? MINE) : undefined
      const { status, text } = await http(address, { method, body })
      expect(text).not.toMatch(FOREIGN)
      found.push(`${method} ${path} ${status}`)
    }
    expect(found.sort()).toEqual(rows.sort())
    for (const path of ['/events/3', '/events/3/lineage'])
      expect((await http(path)).status).toBe(404)
    expect(objectsIn((await http('/tags')).text)).toMatchObject([
      { tag: 'both', events: 4 },
      { tag: 'own' },
    ])
    const stream = http('/events?limit=4', { headers: FOLLOW })
    expect((await http('/events', { body: [MINE, THEIRS] })).status).toBe(403)
    const keyed = () => http('/events', { body: MINE, headers: { 'idempotency-key': 'key' } })
    expect([(await keyed()).status, (await keyed()).status]).toEqual([201, 200])
    expect(positionsIn((await stream).text)).toEqual([0, 2, 6, 7])
  })

  test('every gRPC method is narrowed', { tags: 'slow' }, async () => {
    const { url, token } = await tenants(await open())
    const { call, follow } = clientOf(url, { headers: bearer(token) })
    const sees = (expected: unknown[], ...args: Parameters<typeof follow>) => {
      const { seen } = follow(...args)
      return eventually(() => expect(seen).toEqual(expected))
    }
    const append = (stream: string) => statusOf(call('Append', appending(stream, [proposed()])))
    const methods = {
      ReadStream: async () =>
        expect(await statusOf(call('ReadStream', { stream_id: OTHER, max_count: ALL }))).toBe(
          'NOT_FOUND',
        ),
      ReadAll: async () =>
        expect((await call('ReadAll', { max_count: ALL })).events).toMatchObject([
          { global_position: 0 },
          { global_position: 2 },
        ]),
      ListStreams: async () =>
        expect((await call('ListStreams')).streams).toMatchObject([{ stream_id: OWN }]),
      SubscribeAll: () => sees([0, 2, 'caught up'], 'SubscribeAll'),
      SubscribeStream: () => sees(['caught up'], 'SubscribeStream', { stream_id: OTHER }),
      Append: async () =>
        expect([await append(OTHER), await append(OWN)]).toEqual(['PERMISSION_DENIED', 'OK']),
      Check: async () => expect(await call('Check')).toEqual({ status: 'SERVING' }),
      Watch: () => sees(['SERVING'], 'Watch'),
    }
    expect(Object.keys(methods).sort()).toEqual(
      Object.keys({ ...EVENTFOLD.methods, ...healthOf([]).methods }).sort(),
    )
    for (const check of Object.values(methods)) await check()
  })

  test('a program appends and decides within its limits', { tags: 'slow' }, async () => {
    const {
      url,
      token,
      store: whole,
    } = await tenants(await open(), { ...BY_ENTITY, scope: 'acme/*' })
    const store = await connected(url, { token })
    for (const [events, options] of [
      [[MINE, { ...MINE, entity: OTHER }], {}],
      [[{ ...MINE, scope: 'rival' }], {}],
      [[MINE], { expect: { [OTHER]: 2 } }],
      [[], { expect: { [OTHER]: 0 } }],
    ] as const)
      await rejected(() => store.append(events, options), 'ERR_FORBIDDEN')
    await store.append(MINE, { expect: 1, unless: { match: { payload: { of: 'rival' } } } })
    const error = await rejected(
      () => store.append(MINE, { unless: { match: { tags: { any: ['both'] } }, after: 2 } }),
      'ERR_CONDITION_FAILED',
      { position: 6 },
    )
    expect(error.message).not.toMatch(FOREIGN)
    const decide = () => store.execute(count, OWN, () => MINE, { id: OWN })
    await decide()
    await decide()
    expect((await store.load(count, OWN)).state).toBe(4)
    const projection = store.project(count)
    expect(await projection.upTo()).toBe(4)
    await whole.append([THEIRS, MINE, THEIRS])
    expect(await projection.upTo()).toBe(5)
    await projection.close()
    const joint = await store.execute({ own: [count, OWN] }, () => ({ own: MINE }))
    expect(joint.states).toEqual({ own: 6 })
    const reading = () =>
      store.execute({ own: [count, OWN], other: [count, OTHER] }, () => ({ own: MINE }))
    await rejected(reading, 'ERR_FORBIDDEN')
    await rejected(() => store.consume('work', {}, () => {}, { from: 'start' }), 'ERR_FORBIDDEN')
    await rejected(() => store.snapshots.load(OWN), 'ERR_FORBIDDEN')
  })
})

test('each restriction reads what the whole store has for the same filter', {
  tags: 'slow',
}, async () => {
  const whole = await openStore(temporaryFolder(), { durability: 'none', segmentMaxBytes: 1 << 20 })
  for (let n = 0; n < 3000;) {
    await whole.append(
      Array.from({ length: 100 }, () => ({
        entity: `t${++n % 3}/e${n % 7}`,
        fact: `f${n % 6}`,
        scope: `s${n % 5}/x${n % 2}`,
        tags: [`g${n % 10}`],
        payload: { n: n % 4, padding: ' '.repeat(1000) },
      })),
    )
  }
  await whole.delete('t1/e1')
  const { url } = await served({ store: whole, jwt: { secret: fileWith(SECRET) } })
  const entities = (await whole.entities().toArray()).map(({ entity }) => entity)
  for (const limits of [
    { entity: { prefix: 't1/' } },
    { scope: 's2/*' },
    { entity: [{ glob: 't?/e3' }, 't0/e0'], scope: { glob: '*x1' } },
    { entity: [] },
  ]) {
    const store = await connected(url, {
      token: signed({ tetralog: { right: 'read', ...limits } }),
    })
    const visible = await whole.query(limits).toArray()
    const isVisible = new Set(positions(visible))
    for (const filter of [
      {},
      { fact: 'f1' },
      { entity: { prefix: 't0/' } },
      { scope: 's2/x1' },
      { tags: { any: ['g7'] } },
      { payload: { n: 3 } },
    ]) {
      const expected = positions(await whole.query(filter).toArray()).filter((one) =>
        isVisible.has(one),
      )
      expect(positions(await store.query(filter).toArray())).toEqual(expected)
      expect(await store.query(filter).count()).toBe(expected.length)
      expect(positions(await store.query(filter, { backwards: true, limit: 3 }).toArray())).toEqual(
        expected.slice(-3).reverse(),
      )
    }
    await Promise.all(
      entities.map(async (entity) => {
        const own = visible.filter((event) => event.entity === entity)
        const [stream, length, latest, version] = await Promise.all([
          store.stream(entity).toArray(),
          store.stream(entity).count(),
          store.latest(entity),
          store.version(entity),
        ])
        expect([positions(stream), length, latest?.position, version]).toEqual([
          positions(own),
          own.length,
          own.at(-1)?.position,
          own.at(-1)?.version ?? -1,
        ])
      }),
    )
    for (let position = 0; position < 12; position++)
      expect((await store.event(position)) !== undefined).toBe(isVisible.has(position))
    for (const [list, name, field] of [
      ['entities', 'entity', 'entity'],
      ['facts', 'fact', 'fact'],
      ['scopes', 'scope', 'scope'],
      ['tags', 'tag', 'tags'],
    ] as const) {
      const names = visible.flatMap((event) => event[field])
      const rows = [...new Set(names)]
        .sort()
        .map((one) => ({ [name]: one, events: names.filter((other) => other === one).length }))
      expect(await store[list]().toArray()).toMatchObject(rows)
    }
  }
})

test('a previous link does not lead out of the scope', async () => {
  const server = await served({ jwt: { secret: fileWith(SECRET) } })
  await server.store.append([{ ...MINE, scope: 'rival' }, MINE])
  const { link: hash } = JSON.parse(JSON.stringify(await server.store.event(0)))
  const follow = async (token: string) =>
    (await server.call('/events?after=0&limit=1', { headers: { ...FOLLOW, ...bearer(token) } }))
      .text
  // With another follower, the server reuses its messages.
  for (const _ of [1, 2])
    await server.open('/events', { headers: { ...FOLLOW, ...bearer(server.token) } })
  expect(await follow(server.token)).toContain(hash)
  const limited = await follow(signed({ tetralog: { right: 'read', scope: 'acme' } }))
  expect(positionsIn(limited)).toEqual([1])
  expect(limited).not.toContain(hash)
})

test('damage does not name the entities of others', async () => {
  const folder = temporaryFolder()
  const first = await openStore(folder)
  await first.append([
    THEIRS,
    { ...MINE, payload: 'to be damaged' },
    { ...THEIRS, payload: 'damaged too' },
  ])
  await first.append(THEIRS)
  await first.close()
  for (const text of ['to be damaged', 'damaged too']) overwrite(folder, text)
  const server = await served({ store: await openStore(folder), jwt: { secret: fileWith(SECRET) } })
  await server.store.verify()
  expect(JSON.stringify(server.store.damage)).toMatch(FOREIGN)
  const token = signed({ tetralog: BY_ENTITY })
  const store = await connected(server.url, { token })
  expect(store.damage).toEqual([])
  await expect(store.stream(OWN).toArray()).rejects.toMatchObject({
    code: 'ERR_CORRUPT',
    damage: [{ entities: [] }],
  })
  for (const body of [undefined, MINE]) {
    const { status, text } = await server.call('/events', { headers: bearer(token), body })
    expect(status).toBeGreaterThan(400)
    expect(text).not.toMatch(FOREIGN)
  }
})

const restricted = (whole: Store) =>
  new RestrictedStores(whole).of(new Restriction({ entity: [OWN], scope: ['acme'] }))

test('a repetition with more events does not show the versions of others', async () => {
  const whole = await memoryStore()
  await whole.append([THEIRS, THEIRS])
  const store = restricted(whole)
  const { writer } = contextOf(whole, 'test')
  const call = writer.call.bind(writer)
  let header: Uint8Array | undefined
  vi.spyOn(writer, 'call').mockImplementation((_, args) => {
    const submission = args as Uint8Array
    updateRetryHeaders(submission, header !== undefined)
    header ??= copy(submission.subarray(-RETRY_HEADER.bytes))
    submission.set(header, submission.length - header.length)
    return call(APPEND_CALL, submission)
  })
  await store.append(MINE)
  await whole.append(THEIRS)
  expect(await store.append([MINE, MINE])).toMatchObject({ position: 2, lastVersion: 0 })
})

test('a tenant cannot send a restriction of its own', async () => {
  const whole = await memoryStore()
  const { queue, writer } = contextOf(restricted(whole), 'test')
  const submission = Buffer.from(await queue.pack([MINE], {}))
  submission.writeUInt32LE(1, APPEND.restrictionLength)
  await expect(async () => writer.call(APPEND_CALL, submission)).rejects.toThrow(
    'has a restriction of its own',
  )
  expect(await whole.all().count()).toBe(0)
})

test("a read by clock cannot begin at another's event", async () => {
  const whole = await memoryStore()
  await whole.append([MINE, THEIRS, MINE])
  const read = (after: number) => restricted(whole).query({}, { orderBy: 'clock', after }).toArray()
  expect(positions(await read(0))).toEqual([2])
  await expect(read(1)).rejects.toThrow('within the limits')
})

test('a tenant knows of its expired events, also after a compaction', async () => {
  const whole = await openStore(temporaryFolder())
  await whole.append([MINE, THEIRS, MINE])
  const store = restricted(whole)
  await eventually(async () => {
    await whole.retention.delete('all')
    await whole.retention.set({ name: 'all', match: { entity: { prefix: '' } }, maxAgeMs: 1 })
    expect(await whole.all().count()).toBe(0)
  })
  for (const _ of ['before', 'after']) {
    await rejected(() => store.load(count, OWN), 'ERR_HISTORY_HIDDEN')
    expect((await store.load(count, OTHER)).state).toBe(0)
    expect(await contextOf(store, 'test').session.native.missed(following)).toBe(2)
    await whole.compact()
  }
})
