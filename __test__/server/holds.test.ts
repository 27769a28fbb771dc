// Folds, conditions and subscriptions over HTTP beside retention rules, also with limited tokens.
import { expect, test } from 'vitest'
import { type Fold, Store } from '../../index.js'
import { connect } from '../../src/client/index.js'
import { holdsOf } from '../helpers/retention.js'
import { served } from './servers.js'
import { fileWith, SECRET, signed } from './signing.js'

const HIDDEN = { code: 'ERR_HISTORY_HIDDEN' }
const RULE = { name: 'old', match: {}, maxAgeMs: 1000, ageOf: 'clock' } as const
const count: Fold<number> = {
  name: 'count',
  revision: 1,
  initial: () => 0,
  apply: (events) => events + 1,
}
const old = (entity: string, scope = 'acme') => ({
  entity,
  scope,
  fact: 'used',
  clock: new Date(0),
})
const recent = (entity: string) => ({ entity, scope: 'acme', fact: 'used' })

async function withTokens() {
  const { store, url } = await served({ jwt: { secret: fileWith(SECRET) } })
  const ways = {
    http: async (claim: object) => connect(url, { token: signed({ tetralog: claim }) }),
    rpc: (claim: object) => Store.connect(url, { token: signed({ tetralog: claim }) }),
  }
  return { store, ways }
}

const close = (client: object) => (client instanceof Store ? client.close() : undefined)

test.each([
  ['http', { right: 'append', all: true }, 2],
  ['http', { right: 'append', entity: 'user:*' }, 2],
  ['http', { right: 'read', all: true }, 1],
  ['rpc', { right: 'append', entity: 'user:*' }, 2],
  ['rpc', { right: 'read', all: true }, 1],
] as const)('a load over %s with %o leaves %i of 2 events', async (way, claim, left) => {
  const { store, ways } = await withTokens()
  await store.append([old('user:1'), recent('user:1')])
  const client = await ways[way](claim)
  expect((await client.load(count, 'user:1')).state).toBe(2)
  await store.retention.set(RULE)
  expect(await store.all().count()).toBe(left)
  await close(client)
})

test('a fold without snapshots holds back a rule behind the snapshots of its name', async () => {
  const { store, ways } = await withTokens()
  await store.append([old('user:1'), recent('user:1')])
  await store.load({ ...count, revision: 1, snapshotEvery: 1 }, 'user:1')
  await expect.poll(() => store.snapshots.load('user:1', { name: 'count' })).toBeDefined()
  const client = await ways.http({ right: 'append', all: true })
  await client.load(count, 'user:1')
  await store.retention.set({ ...RULE, behindSnapshot: 'count' })
  expect((await client.load(count, 'user:1')).state).toBe(2)
})

test('a condition over HTTP holds, but not that of a partial command', async () => {
  const { store, ways } = await withTokens()
  await store.append(old('user:1'))
  const client = await ways.http({ right: 'append', all: true })
  const decide = () => ({ entity: 'other', fact: 'noted' })
  await client.execute(count, [{ fact: 'used' }], decide, { partial: true })
  await store.retention.set(RULE)
  expect(await store.exists('user:1')).toBe(false)

  await client.append(old('user:2'), { unless: { match: { fact: 'used' } } })
  await store.retention.set({ ...RULE, maxAgeMs: 2000 })
  expect([await store.exists('user:2'), (await holdsOf(store)).length]).toEqual([true, 1])
})

test.each(['http', 'rpc'] as const)(
  'over %s, a token that is limited by scope does not take its expired stream for a new one',
  async (way) => {
    const { store, ways } = await withTokens()
    await store.append([old('own'), old('foreign', 'globex')])
    await store.retention.set(RULE)
    const client = await ways[way]({ right: 'read', scope: 'acme' })
    expect((await client.load(count, 'foreign')).state).toBe(0)
    for (const _ of ['expired', 'purged']) {
      await expect(client.load(count, 'own')).rejects.toMatchObject(HIDDEN)
      await expect(client.load(count, [{ fact: 'used' }])).rejects.toMatchObject(HIDDEN)
      expect((await client.load(count, 'new')).state).toBe(0)
      await store.compact()
    }
    await close(client)
  },
)

test('a subscription over HTTP skips expired events only if it is partial, or from the start', async () => {
  const { store, url } = await served()
  await store.append([recent('a'), old('a'), recent('a')])
  await store.retention.set(RULE)
  const stream = (query: string) =>
    fetch(`${url}/events?limit=2&${query}`, { headers: { accept: 'text/event-stream' } })
  expect(await (await stream('after=0')).text()).toContain(HIDDEN.code)
  const resumed = await fetch(`${url}/events`, {
    headers: { accept: 'text/event-stream', 'last-event-id': '0' },
  })
  expect(await resumed.text()).toContain(HIDDEN.code)
  expect(await (await stream('')).text()).toContain('"position":2')
  const partial = await fetch(`${url}/events?limit=1&after=0&partial=true`, {
    headers: { accept: 'text/event-stream' },
  })
  expect(await partial.text()).toContain('"position":2')

  const first = async (options: object) => {
    for await (const { position } of connect(url).subscribe({}, options)) return position
    return undefined
  }
  await expect(first({ after: 0 })).rejects.toMatchObject(HIDDEN)
  expect([await first({ after: 0, partial: true }), await first({})]).toEqual([2, 0])
})
