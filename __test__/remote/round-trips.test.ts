// A command takes one round trip if its client has kept the state, and otherwise two. A step that falls back to more calls is
// still correct, so only these tests notice it.
import { randomUUID } from 'node:crypto'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import type { ConnectOptions, Fold, RecordedEvent, Store } from '../../index.js'
import { RpcClient } from '../../src/remote/rpc/client.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { nodeOf } from '../cluster/nodes.js'
import { keys, memoryVault } from '../helpers/encryption.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { eventually, replaceFile, served } from '../server/servers.js'
import { fileWith, grant, SECRET, signed } from '../server/signing.js'
import { connected } from './processes.js'
import { rawClient } from './raw-client.js'

vi.setConfig({ testTimeout: 120_000 })

const TWO = ['histories', 'append']
const ORDER = 'acme/order'
const ITEM = { fact: 'added', tags: ['cart:1'], payload: 1 }
const QUERY = [{ tags: { all: ITEM.tags } }]
const total: Fold<number> = {
  name: 'total',
  revision: 1,
  initial: () => 0,
  apply: (sum, { payload }) => sum + (typeof payload === 'number' ? payload : 0),
}

const added = { ...total, name: 'added', facts: ['added'] }

/** Returns the result of some work, and the calls that it has made of a server or a writer. */
async function callsOf<T>(work: () => Promise<T>): Promise<[T, string[]]> {
  const call = vi.spyOn(RpcClient.prototype, 'call')
  onTestFinished(() => call.mockRestore())
  const result = await work()
  const names = call.mock.calls.map(([{ name }]) => name)
  call.mockRestore()
  return [result, names]
}

/** The engine leaves a read to another thread if the machine is too busy, which costs a client one more call. */
const expectCalls = (work: () => Promise<unknown>, names: readonly string[]) =>
  vi.waitFor(async () => expect((await callsOf(work))[1]).toEqual(names), { timeout: 10_000 })

async function setUp(store: Store, tetralog: object = {}, options: ConnectOptions = {}) {
  // In a small log, the engine answers every query at once.
  await store.append(eventsOf('filler', 5000))
  await store.append([ITEM, { fact: 'viewed' }, ITEM].map((one) => ({ entity: ORDER, ...one })))
  const { url } = await served({ store, jwt: { secret: fileWith(SECRET) } })
  return connected(url, {
    token: signed({ tetralog: grant('append', tetralog) }),
    ...options,
  })
}

const plainStore = () => openStore(temporaryFolder(), { durability: 'none' })

const COMMANDS: Record<string, (client: Store) => Promise<{ state: number }>> = {
  'on an entity': (client) => client.execute(total, ORDER, () => ITEM),
  'of several events': (client) => client.execute(total, ORDER, () => [ITEM, ITEM, ITEM]),
  'with facts': (client) =>
    client.execute(added, ORDER, () => [ITEM, { fact: 'viewed', payload: 'x' }]),
  'with an id': (client) => client.execute(total, ORDER, () => ITEM, { id: randomUUID() }),
  'over a query': (client) => client.execute(total, QUERY, () => ({ ...ITEM, entity: ORDER })),
  'over a query, with an id': (client) =>
    client.execute(total, QUERY, () => ({ ...ITEM, entity: ORDER }), { id: randomUUID() }),
}

const CLIENTS: Record<string, () => Promise<Store>> = {
  'a client': async () => setUp(await plainStore()),
  'a client of a node': async () => setUp((await nodeOf(new MemoryJournal())).store),
  'a limited client': async () => setUp(await plainStore(), { entity: { prefix: 'acme/' } }),
  'a client that encrypts': async () =>
    setUp(await plainStore(), {}, { encryption: { keys, vault: await memoryVault() } }),
  async 'a client of a store with deleted and expired events'() {
    const store = await plainStore()
    const client = await setUp(store)
    await store.append(eventsOf('gone', 2))
    await store.delete('gone')
    await store.retention.set({ name: 'few', match: { entity: 'filler' }, maxCount: 4990 })
    return client
  },
}

describe.each(Object.entries(CLIENTS))('%s', (who, connect) => {
  function callsFor(kind: string): string[] {
    if (who.includes('node') && kind.includes('an id')) return ['catchUp', ...TWO]
    return who.includes('limited') || kind.includes('query') ? TWO : ['append']
  }

  test('needs the fewest round trips for each kind of command, and gets the stored state', {
    tags: 'slow',
  }, async () => {
    const client = await connect()
    for (const [kind, command] of Object.entries(COMMANDS)) {
      await expectCalls(() => command(client), callsFor(kind))
      const { state } = await command(client)
      expect(state).toBe(await client.query({ fact: 'added' }).count())
    }
    const toLoad = who.includes('node') ? ['catchUp', 'histories'] : ['histories']
    await expectCalls(() => client.load(total, ORDER), toLoad)
    await expectCalls(() => client.load(total, QUERY, { asOf: 5001 }), toLoad)
  })

  test('needs no more with a state in its memory', async () => {
    const client = await connect()
    await client.append(Array.from({ length: 60 }, () => ({ entity: ORDER, ...ITEM })))
    const counting = { ...total, apply: vi.fn(total.apply) }
    // A client learns of earlier deletions with its first answer, and keeps no state that was loaded meanwhile.
    for (let nth = 0; nth < 2; nth++) await client.load(counting, ORDER)
    counting.apply.mockClear()
    expect((await client.load(counting, ORDER)).state).toBe(62)
    expect(counting.apply).not.toHaveBeenCalled()
    await expectCalls(() => client.execute(counting, ORDER, () => ITEM), callsFor('on an entity'))
  })
})

test('a saved state comes with the events after it, also after a deletion elsewhere', async () => {
  const store = await plainStore()
  const client = await setUp(store)
  await store.snapshots.save(ORDER, { name: 'total', revision: 1, version: 1, state: 100 })
  await store.delete('filler')
  await expectCalls(() => client.load(total, ORDER), ['histories'])
  expect(await client.load(total, ORDER)).toEqual({ state: 101, version: 2 })
  // The snapshot has the redacted events, so it is outdated.
  await store.redact(ORDER)
  expect(await client.execute(total, ORDER, () => ITEM)).toMatchObject({ state: 1, version: 3 })
})

test('a snapshot that the fold cannot use costs a search for an earlier one, and one more read', async () => {
  const store = await plainStore()
  const client = await setUp(store)
  await store.snapshots.save(ORDER, { name: 'total', revision: 0, version: 1, state: 100 })
  expect(await callsOf(() => client.load(total, ORDER))).toEqual([
    { state: 2, version: 2 },
    ['histories', 'noteNeed', 'stateGet', 'stateList', 'stateGet', 'head', 'read'],
  ])
})

test('a limited client does not decide on a state in its memory that a deletion has outdated', async () => {
  const store = await plainStore()
  const client = await setUp(store, { entity: { prefix: 'acme/' } })
  await client.append(Array.from({ length: 60 }, () => ({ entity: ORDER, ...ITEM })))
  expect((await client.load(total, ORDER)).state).toBe(62)
  await store.redact(ORDER)
  expect((await client.execute(total, ORDER, () => ITEM)).state).toBe(1)
})

test('an encrypted state and its new events come with the same two calls', async () => {
  const options = { encryption: { keys, vault: await memoryVault() } }
  const store = await plainStore()
  const client = await setUp(store, {}, options)
  const saved = { ...total, snapshotEvery: 3 }
  const add = () => client.execute(saved, ORDER, () => ({ ...ITEM, encrypt: { subject: 'ada' } }))
  for (let nth = 0; nth < 6; nth++) await add()
  await expectCalls(add, TWO)
  await client.erase('ada')
  expect((await client.execute(saved, ORDER, () => ITEM)).state).toBe(3)
})

test('the commands of one tick share their calls, and each gets its own events', async () => {
  const seen: Fold<string[]> = {
    initial: () => [],
    apply: (all, { entity, id }) => [...all, `${entity} ${id}`],
  }
  const entities = Array.from({ length: 64 }, (_, nth) => `acme/${nth}`)
  // Each attempt has its own store, so that a busy moment in one does not make the histories of the next longer.
  await eventually(async () => {
    const client = await setUp(await plainStore())
    const command = (entity: string, nth: number) =>
      client.execute(nth % 5 === 0 ? { ...seen, facts: ['added'] } : seen, entity, () =>
        Array(1 + (nth % 3)).fill(ITEM),
      )
    const [results, names] = await callsOf(() => Promise.all(entities.map(command)))
    for (const [nth, entity] of entities.entries())
      expect(results[nth]).toMatchObject(await client.load(seen, entity))
    // Each of the two folds is recorded once.
    const others = names.filter((name) => name !== 'noteNeed')
    expect([new Set(others), names.length - others.length]).toEqual([new Set(TWO), 2])
    expect(others.length).toBeLessThanOrEqual(10)
  })
})

test.each([{}, { entity: { prefix: 'acme/' } }])(
  'the commands on one entity share a call, with the limits %j',
  async (limits) => {
    const client = await setUp(await plainStore(), limits)
    const command = () => client.execute(added, ORDER, () => ITEM, { id: randomUUID() })
    await expectCalls(
      () => Promise.all([command(), command(), command()]),
      'entity' in limits ? TWO : ['append'],
    )
  },
)

test('a client stops guessing while others write its entity, and begins again', {
  tags: 'slow',
}, async () => {
  const store = await plainStore()
  const client = await setUp(store)
  const decide = vi.fn(() => ITEM)
  for (let nth = 0; nth < 20; nth++) {
    await store.append({ entity: ORDER, ...ITEM })
    await client.execute(total, ORDER, decide)
  }
  expect(decide.mock.calls.length).toBeLessThanOrEqual(21)
  await expectCalls(() => client.execute(total, ORDER, decide), ['append'])
})

test('long histories and large events take further calls, and lose nothing', async () => {
  const client = await setUp(await plainStore())
  const large = { ...ITEM, metadata: 'x'.repeat(50_000) }
  const unnamed = { initial: total.initial, apply: total.apply }
  await client.append(Array.from({ length: 40 }, () => ({ entity: ORDER, ...large })))
  let expected = 42
  for (const [fold, over] of [
    [unnamed, ORDER],
    [{ ...unnamed, facts: ['added'] }, ORDER],
    [unnamed, QUERY],
  ] as const)
    for (const events of [Array(10).fill(large), Array(300).fill(ITEM)]) {
      const decide = () => events.map((event) => ({ ...event, entity: ORDER }))
      expected += events.length
      expect((await client.execute(fold, over as string, decide)).state).toBe(expected)
    }
})

test('a command gets its events as the server has stored them, through its schemas and upcast', async () => {
  const schemas = replaceFile(
    join(temporaryFolder(), 'schemas.mjs'),
    `const validate = (payload) => ({ value: { currency: 'EUR', ...payload } })
    export default { paid: { '~standard': { version: 1, vendor: 'test', validate } } }`,
  )
  const { url, token } = await (await plainStore()).serve({ host: '127.0.0.1', port: 0, schemas })
  const apply = ({ payload }: { payload: unknown }) => ({ ...(payload as object), seen: true })
  const client = await connected(url, { token, upcast: { writes: 'all', apply } })
  const all: Fold<unknown[]> = {
    initial: () => [],
    apply: (list, event: RecordedEvent) => [...list, [event.toJSON(), event.payload]],
  }
  const pay = () => client.execute(all, ORDER, () => ({ fact: 'paid', payload: { cents: 5 } }))
  await expectCalls(pay, TWO)
  const { state } = await pay()
  expect(state).toEqual((await client.load(all, ORDER)).state)
  expect(state.at(-1)).toContainEqual({ currency: 'EUR', cents: 5, seen: true })
})

test('a process that shares a directory makes one call, and a node takes no ticket', async () => {
  const shared = await openStore(temporaryFolder(), { shared: true, durability: 'none' })
  await shared.meta.set('a state log', true)
  for (const command of Object.values(COMMANDS))
    await expectCalls(() => command(shared), ['append'])

  const { store, way } = await nodeOf(new MemoryJournal())
  await store.append({ entity: ORDER, ...ITEM })
  const put = vi.spyOn(way, 'put')
  await eventually(async () => {
    put.mockClear()
    await store.execute(total, ORDER, () => ITEM)
    expect(put).toHaveBeenCalledTimes(1)
  })
})

test('a server leaves a load to its client if combining its filters and facts is much work', async () => {
  const { url, token } = await served()
  const raw = await rawClient(url, token)
  await raw.handshake()
  const many = <T>(make: (nth: number) => T) =>
    Array.from({ length: 60_000 }, (_, nth) => make(nth))
  const huge = { key: '\0', filters: many(() => ({})), facts: many((nth) => `f${nth}`), states: [] }
  const answer = await raw.call('histories', [huge, null, { key: ORDER, states: [] }])
  expect(answer?.value).toEqual([[null, null, expect.any(Array)], expect.anything()])
})

test("a tenant cannot find the store's deletion epoch by offering states", async () => {
  const store = await plainStore()
  await store.append(eventsOf('globex/order', 1))
  await store.delete('globex/order')
  const { url } = await served({ store, jwt: { secret: fileWith(SECRET) } })
  const raw = await rawClient(url, signed({ tetralog: { right: 'read', entity: 'acme/*' } }))
  await raw.handshake()
  const guesses = [0, 1, 2].map((deletionEpoch) => ({
    key: ORDER,
    states: [{ key: 'any', recent: { version: 0, deletionEpoch }, mayBeSaved: false }],
  }))
  const outdated = [[null], ...Array(3).fill(expect.anything()), null]
  expect((await raw.call('histories', guesses))?.value).toEqual([
    Array(3).fill(outdated),
    expect.anything(),
  ])
})
