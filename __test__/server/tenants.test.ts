// What belongs to a tenant, whatever its token's patterns look like, and what it can learn about the others.

import { readFileSync } from 'node:fs'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import type { Store } from '../../index.js'
import { GossipResponse } from '../../src/kurrent/discovery.js'
import { contextOf } from '../../src/store.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { nodeOf, problemOf, servedNode } from '../cluster/nodes.js'
import { storeOfFixture } from '../helpers/fixtures.js'
import { rejected } from '../helpers/refusals.js'
import { setAndRelease } from '../helpers/retention.js'
import { memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { bareClient } from '../kurrent/bare.js'
import { connected } from '../remote/processes.js'
import { rawClient } from '../remote/raw-client.js'
import { bearer, eventually, replaceFile, served } from './servers.js'
import { fileWith, grant, inSeconds, SECRET, signed } from './signing.js'

vi.setConfig({ testTimeout: 120_000 })

const tokenFor = (limits: object): string => signed({ tetralog: { right: 'append', ...limits } })
const ACME = { entity: 'acme/*' }
const PAID = { entity: 'acme/order', fact: 'paid' }
const count = {
  name: 'count',
  revision: 1,
  snapshotEvery: 1,
  initial: () => 0,
  apply: (n: number) => n + 1,
}

async function serverOf(store?: Store) {
  const server = await served({
    store: store ?? (await memoryStore()),
    jwt: { secret: fileWith(SECRET) },
  })
  const get = (limits: object, path: string, headers = {}) =>
    server.call(path, { headers: { ...bearer(tokenFor(limits)), ...headers } })
  const post = async (limits: object, body: object, headers = {}) =>
    (await server.call('/events', { body, headers: { ...bearer(tokenFor(limits)), ...headers } }))
      .status
  const pay = (limits: object, key: string) => post(limits, PAID, { 'idempotency-key': key })
  return { ...server, get, post, pay }
}

describe('the entities of a tenant', () => {
  const ALL = ['$$$$acme/1', '$$acme/1', '$$rival/1', '$consumer/acme/1', 'acme/1', 'rival/1']

  test.each<[object, string[]]>([
    [ACME, ['$$acme/1', 'acme/1']],
    [{ entity: ['acme/1', '$$rival/1'] }, ['$$acme/1', 'acme/1']],
    [{ entity: { glob: '*acme/?' } }, ['$$acme/1', 'acme/1']],
    [{ entity: '*' }, ['$$acme/1', '$$rival/1', 'acme/1', 'rival/1']],
    [{ entity: { prefix: '$$rival/' } }, []],
    [{ entity: { prefix: '$consumer/' } }, []],
    [{ entity: '$*' }, []],
    [{ entity: { glob: '??rival/*' } }, []],
    [{ entity: '*', scope: '' }, ['acme/1', 'rival/1']],
    [{ right: 'read', scope: '*' }, ['acme/1', 'rival/1']],
  ])('with %j they are %j', async (limits, own) => {
    const whole = await openStore(temporaryFolder(), {
      durability: 'none',
      segmentMaxBytes: 1 << 20,
    })
    // The first six end up in an index file, the others in memory.
    for (const payload of [' '.repeat(300_000), '', ''])
      await whole.append(
        ALL.map((entity) => ({ entity, fact: 'made', metadata: { n: 1 }, payload })),
      )
    const server = await serverOf(whole)
    const store = await connected(server.url, { token: tokenFor(limits) })
    const thrice = [...own, ...own, ...own]
    for (const filter of [
      {},
      { fact: 'made' },
      { metadata: { n: 1 } },
      { entity: ALL },
      { entity: { prefix: '' } },
    ]) {
      expect((await store.query(filter).toArray()).map(({ entity }) => entity)).toEqual(thrice)
      expect(await store.query(filter).count()).toBe(thrice.length)
    }
    expect((await store.entities().toArray()).map(({ entity }) => entity)).toEqual(own)
    expect((await store.facts().toArray())[0]?.events ?? 0).toBe(thrice.length)
    const kurrent = bareClient(server.url, bearer(tokenFor(limits)))
    for (const entity of ALL) {
      const isOwn = own.includes(entity)
      const mayAppend = isOwn && !('right' in limits)
      expect([entity, await store.version(entity)]).toEqual([entity, isOwn ? 2 : -1])
      expect(await store.stream(entity).count()).toBe(isOwn ? 3 : 0)
      expect(await server.post(limits, { entity, fact: '$streamDeleted' })).toBe(
        mayAppend ? 201 : 403,
      )
      if (!isOwn) expect(await kurrent.append(entity)).toMatch(/access-denied|INVALID/)
    }
  })

  test('a matching scope grants no access to metadata streams or consumer entities', async () => {
    const whole = await memoryStore()
    await whole.append(ALL.map((entity) => ({ entity, fact: 'made', scope: 'acme' })))
    const server = await serverOf(whole)
    const store = await connected(server.url, { token: tokenFor({ right: 'read', scope: 'acme' }) })
    const events = await store.query({ fact: 'made' }).toArray()
    expect(events.map(({ entity }) => entity)).toEqual(['acme/1', 'rival/1'])
    expect(await store.all().count()).toBe(2)
    expect(await store.entities().toArray()).toHaveLength(2)
  })
})

describe('idempotency keys', () => {
  test.each<object[][]>([
    [
      [
        ACME,
        { entity: [{ prefix: 'acme/' }] },
        { entity: { glob: 'acme/**' } },
        { entity: ['acme/1', 'acme/*', '$$acme/*'] },
      ],
    ],
    [[{ entity: [...'bcdef', 'acme/*'] }, { entity: ['acme/*', ...'fedcbb'] }]],
    [
      [
        { ...ACME, scope: ['', 'eu/*', 'eu-x', 'eu/de'] },
        { scope: ['eu-x', 'eu/*', { exact: '' }], ...ACME },
      ],
    ],
  ])('are shared by all of %j, and by no others', async (spellings) => {
    const { pay, store, url } = await serverOf()
    const statuses = await Promise.all(spellings.map((limits) => pay(limits, 'key')))
    expect(statuses.sort()).toEqual([...spellings.slice(1).map(() => 200), 201])
    expect(await pay({ entity: 'acme*' }, 'key')).toBe(201)
    const decide = vi.fn(() => PAID)
    const id = crypto.randomUUID()
    for (const limits of spellings.toReversed())
      await (await connected(url, { token: tokenFor(limits) })).execute(
        count,
        PAID.entity,
        decide,
        { id },
      )
    expect([decide.mock.calls.length, await store.head()]).toEqual([1, 2])
  })

  const FIXTURE = new URL('../fixtures/limited-keys-1/limits.json', import.meta.url)
  const earlier: object[] = JSON.parse(readFileSync(FIXTURE, 'utf8'))

  test('that an earlier release has stored still count', async () => {
    const { pay, store, url } = await serverOf(await openStore(storeOfFixture('limited-keys-1')))
    for (const [nth, limits] of earlier.entries()) expect(await pay(limits, `key-${nth}`)).toBe(200)
    expect(await pay({ entity: { prefix: 'acme/' } }, 'key-0')).toBe(200)
    expect(await pay(ACME, 'key-1')).toBe(200)
    expect(await pay({ entity: ['acme/*', { prefix: 'shop/' }] }, 'key-3')).toBe(200)
    expect(await pay({ ...ACME, scope: ['', 'eu/*'] }, 'key-5')).toBe(200)
    const client = await connected(url, { token: tokenFor(earlier[4] as object) })
    const id = '0190163d-8694-739b-aea5-966c26f8ad91'
    const { receipt } = await client.execute(count, PAID.entity, () => expect.unreachable(), { id })
    expect([receipt?.position, await store.head()]).toEqual([7, 7])
  })

  test('in a usual spelling get the ids that earlier releases stored', async () => {
    const old = await openStore(storeOfFixture('limited-keys-1'))
    const { pay, store } = await serverOf()
    for (const nth of [0, 1, 3, 5]) {
      await pay(earlier[nth] as object, `key-${nth}`)
      expect((await store.latest(PAID.entity))?.id).toBe((await old.event(nth))?.id)
    }
  })
})

describe('deletions', () => {
  async function withRivals() {
    const server = await serverOf(await openStore(temporaryFolder()))
    const { store } = server
    await store.append([0, 1, 2].map((n) => ({ ...PAID, payload: { n, m: n } })))
    await store.append(
      [1, 2, 3, 3].map((n) => ({ entity: `rival/${n}`, fact: 'made', payload: { n } })),
    )
    const removeRivals = async (): Promise<void> => {
      await store.delete('rival/1')
      await store.redact('rival/2')
      await setAndRelease(store, {
        name: 'rule',
        match: { entity: { prefix: 'rival/' } },
        maxCount: 1,
      })
      await eventually(async () => expect(await store.stream('rival/3').count()).toBe(1))
    }
    return { ...server, removeRivals }
  }

  test.each([ACME, { ...ACME, scope: '' }])(
    'change the ETag for %j only if they change its stream',
    async (limits) => {
      const { store, get, post, removeRivals } = await withRivals()
      const path = '/entities/acme%2Forder/events'
      const etagOf = async (own: object = limits) => (await get(own, path)).headers.etag as string
      const first = await etagOf()
      await removeRivals()
      await store.compact()
      expect((await get(limits, path, { 'if-none-match': first })).status).toBe(304)
      expect(await etagOf({ ...limits, entity: { prefix: 'acme/' } })).toBe(first)
      const etags = [first, await etagOf({ ...limits, entity: 'acme*' })]
      const { id } = await store.delete({ payload: { m: 0 } })
      etags.push(await etagOf())
      await store.undelete(id)
      for (const change of [
        () => store.delete({ payload: { m: 1 } }),
        () => store.redact(PAID.entity, { members: ['n'] }),
        () => store.redact(PAID.entity, { members: ['m'] }),
      ]) {
        await change()
        etags.push(await etagOf())
      }
      expect(new Set(etags).size).toBe(etags.length)
      await store.compact()
      expect(await etagOf()).toBe(etags.at(-1))
      expect(await post(limits, PAID, { 'if-match': await etagOf() })).toBe(201)
    },
  )

  test('of others do not show over RPC, and those of a tenant outdate its states', async () => {
    const { store, url, removeRivals } = await withRivals()
    const client = await connected(url, { token: tokenFor(ACME) })
    const apply = vi.fn(count.apply)
    const fold = { ...count, apply }
    const load = async () => (await client.load(fold, PAID.entity)).state
    const { native } = contextOf(client, 'test').session
    const { deletionEpoch } = native
    expect(await load()).toBe(3)
    await removeRivals()
    expect([await load(), apply.mock.calls.length]).toEqual([3, 3])
    expect([native.deletionEpoch, native.expiries]).toEqual([deletionEpoch, 0])
    const { status } = await (await rawClient(url, tokenFor(ACME))).handshake()
    expect(status.deletionEpoch).toBeGreaterThan(2 ** 32)
    const { id } = await store.delete({ payload: { m: 0 } })
    expect(await load()).toBe(2)
    await store.undelete(id)
    expect(await load()).toBe(3)
    await store.delete(PAID.entity)
    await store.compact()
    expect(await load()).toBe(0)
  })

  test('are not counted in the session token of a node, which still never goes back', {
    tags: 'slow',
  }, async () => {
    allowWarnings(...OUTAGE_WARNINGS)
    const { store, way } = await nodeOf(new MemoryJournal(), { reads: 'local' })
    const { get } = await serverOf(store)
    await store.append([PAID, { ...PAID, entity: 'rival/1' }])
    const tokenNow = async () => (await get(ACME, '/events')).headers['tetralog-session']
    const before = await tokenNow()
    await store.delete('rival/1')
    expect(await tokenNow()).toBe(before)
    expect((await get(ACME, '/events', { 'tetralog-session': before })).status).toBe(200)
    way.isCut = true
    await eventually(async () => expect(await problemOf(store)).toBeDefined())
    expect((await get(ACME, '/events')).status).toBe(200)
    for (const token of [before, '0.0', '0.1', '0.2'])
      expect((await get(ACME, '/events', { 'tetralog-session': token })).status).toBe(503)
    way.isCut = false
  })
})

describe('a client whose next token has other limits', () => {
  async function withTeams() {
    const tokens = fileWith('')
    const server = await served({ tokens, jwt: { secret: fileWith(SECRET) } })
    await server.store.append(
      ['blue/1', 'red/1', 'red/2'].map((entity) => ({ entity, fact: 'booked' })),
    )
    let [jti, limits]: [number, object] = [0, { entity: 'red/*' }]
    const token = () => signed({ jti: `${jti}`, tetralog: grant('append', limits) })
    let connections = 1
    const client = await connected(server.url, {
      token,
      onConnectionChange: ({ state }) => void (state === 'connected' && connections++),
    })
    const changeTo = async (next: object): Promise<void> => {
      limits = next
      replaceFile(tokens, `revoked ${jti++}\n`)
      await eventually(() => expect(connections).toBe(jti + 1))
    }
    return { client, changeTo, store: server.store }
  }

  test('makes its states and projections again', async () => {
    const { client, changeTo } = await withTeams()
    const projection = client.project({ ...count, name: 'projected' })
    onTestFinished(() => projection.close())
    const states = async () => [(await client.load(count, [{}])).state, await projection.upTo()]
    expect(await states()).toEqual([2, 2])
    await changeTo({ entity: ['red/*', 'blue/*'] })
    expect(await states()).toEqual([3, 3])
    await changeTo({ entity: 'blue/*' })
    expect(await states()).toEqual([1, 1])
    await changeTo({})
    expect(await states()).toEqual([3, 3])
  })

  test('does not append what it has decided under the earlier ones', async () => {
    const { client, changeTo, store } = await withTeams()
    const decideDuring = (limits: object) =>
      client.execute(count, [{}], async () => {
        await changeTo(limits)
        return { entity: 'red/3', fact: 'booked' }
      })
    await decideDuring({ entity: { prefix: 'red/' } })
    await rejected(() => decideDuring({ entity: ['red/*', 'blue/*'] }), 'ERR_FORBIDDEN')
    expect(await store.head()).toBe(3)
  })
})

test('a gRPC subscription ends with UNAUTHENTICATED when its token expires or is revoked', {
  tags: 'slow',
}, async () => {
  const tokens = fileWith('')
  const { url } = await served({ tokens, jwt: { secret: fileWith(SECRET) } })
  const subscribe = (claims: object) => bareClient(url, bearer(signed(claims))).subscribe('$all')
  const [expiring, revoked] = [subscribe({ exp: inSeconds(2) }), subscribe({ jti: 'lost' })]
  await eventually(() => expect(revoked.seen()).toContain('caughtUp'))
  replaceFile(tokens, 'revoked lost\n')
  const status = 'UNAUTHENTICATED'
  expect(await revoked.ended).toMatchObject({ status, text: expect.stringContaining('revoked') })
  expect(await expiring.ended).toMatchObject({ status, text: expect.stringContaining('expired') })
})

test('gossip names the other nodes only to a caller who may read the whole store', async () => {
  const journal = new MemoryJournal()
  await servedNode(journal)
  const { url } = await serverOf((await nodeOf(journal)).store)
  const membersFor = async (headers = {}) => {
    const path = '/event_store.client.gossip.Gossip/Read'
    const { messages } = await bareClient(url, headers).call(path, Buffer.alloc(5))
    return GossipResponse.decode(messages[0] as Buffer).members?.length
  }
  const reader = bearer(signed({ tetralog: { right: 'read', all: true } }))
  await eventually(async () => expect(await membersFor(reader)).toBe(2))
  for (const headers of [{}, bearer('unknown'), bearer(tokenFor(ACME))])
    expect(await membersFor(headers)).toBe(1)
})
