// A read on any node sees every write that was acknowledged before it began, unless the node has `reads: 'local'`.

import { PassThrough } from 'node:stream'
import { describe, expect, test, vi } from 'vitest'
import { type Fold, type Receipt, Store, type StoreOptions } from '../../index.js'
import { emmettStore } from '../../src/emmett/index.js'
import { contextOf } from '../../src/store.js'
import { keys, secretOf } from '../helpers/encryption.js'
import { SIGNING } from '../helpers/keys.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { temporaryFolder } from '../helpers/stores.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { connected } from '../remote/processes.js'
import { bearer, eventually } from '../server/servers.js'
import { MemoryJournal } from './memory-journal.js'
import { deafWay, EVENT, failureOf, gate, hold, nodeOf, problemOf } from './nodes.js'

allowWarnings(...OUTAGE_WARNINGS)

const COUNT: Fold<number> = { initial: () => 0, apply: (count) => count + 1 }
const NO_JOURNAL = {
  code: 'ERR_JOURNAL',
  message: expect.stringMatching(/reads: 'local'.*--reads local/),
}

/** `name` is new in each test. The receipt is that of an event with this name as its entity, fact, scope and tag. */
type Sees = (store: Store, name: string, receipt: Receipt & { id: string }) => Promise<boolean>
type Write = (store: Store, name: string) => Promise<unknown>

const isOne = async (count: Promise<number>) => (await count) === 1
const has = async <T>(list: { toArray(): Promise<T[]> }, name: string) =>
  JSON.stringify(await list.toArray()).includes(name)
const saveSnapshot: Write = (store, name) => store.snapshots.save(name, { version: 0, state: 1 })
const createConsumer: Write = (store, name) =>
  store.consumers.create(name, { entity: name }, { from: 'start' })
const setValue: Write = (store, name) => store.meta.set(name, 1)

/** Each public read, and what another node writes for it after the event. */
const CURRENT: Record<string, Sees | [Write, Sees]> = {
  latest: async (store, name) => (await store.latest(name)) !== undefined,
  'latest of several': async (store, name) => (await store.latest([name]))[0] !== undefined,
  'latest in a group': async (store, name) =>
    (await Promise.all([1, 2, 3].map(() => store.latest(name)))).every(Boolean),
  event: async (store, _, { position }) => (await store.event(position)) !== undefined,
  version: async (store, name) => (await store.version(name)) === 0,
  'version with hidden': async (store, name) => (await store.version(name, { hidden: true })) === 0,
  exists: (store, name) => store.exists(name),
  head: async (store, _, { position }) => (await store.head()) >= position,
  positionAt: async (store, _, { position }) =>
    (await store.positionAt(new Date(Date.now() + 60_000))) >= position,
  stream: (store, name) => has(store.stream(name), name),
  'stream in a group': async (store, name) =>
    (await Promise.all([1, 2, 3].map(() => has(store.stream(name), name)))).every(Boolean),
  all: (store, name) => has(store.all(), name),
  query: (store, name) => has(store.query().entity(name).limit(1), name),
  'query for count': (store, name) => isOne(store.query({ entity: name }).count()),
  'query for first': async (store, name) => !!(await store.query({ entity: name }).first()),
  'query for boundary': async (store, name) =>
    (await store.query({ entity: name }).boundary()).events.length === 1,
  entities: (store, name) => has(store.entities(), name),
  facts: (store, name) => has(store.facts(), name),
  scopes: (store, name) => has(store.scopes(), name),
  tags: (store, name) => has(store.tags(), name),
  lineage: async (store, _, { id }) => (await store.lineage({ id })).events.length === 1,
  load: async (store, name) => (await store.load(COUNT, name)).state === 1,
  export: async (store, name) =>
    (await store.export(new PassThrough().resume(), { match: { entity: name } })).events === 1,
  signHead: async (store, _, { position }) =>
    Number((await store.signHead()).split('\n')[1]) > position,
  proveEvent: async (store, _, { position }) =>
    Number((await store.proveEvent(0)).split('\n\n')[1]?.split('\n')[1]) > position,
  deletions: [(store, name) => store.delete(name), (store) => isOne(store.deletions().count())],
  'meta.get': [setValue, async (store, name) => (await store.meta.get(name)) === 1],
  'meta.list': [setValue, (store, name) => has(store.meta.list(), name)],
  'snapshots.load': [saveSnapshot, async (store, name) => !!(await store.snapshots.load(name))],
  'snapshots.list': [saveSnapshot, (store, name) => has(store.snapshots.list(), name)],
  'consumers.get': [createConsumer, async (store, name) => !!(await store.consumers.get(name))],
  'consumers.list': [createConsumer, (store, name) => has(store.consumers.list(), name)],
  'consumers.parked': [
    createConsumer,
    (store, name) =>
      store.consumers
        .parked(name)
        .count()
        .then(
          () => true,
          (error) => error.code !== 'ERR_INVALID_ARGUMENT' && Promise.reject(error),
        ),
  ],
  'retention.list': [
    (store, name) => store.retention.set({ name, match: { entity: name }, maxCount: 9 }),
    (store, name) => has(store.retention.list(), name),
  ],
  'indexes.list': [
    (store, name) => store.indexes.create({ name, fact: name, on: 'payload.n' }),
    (store, name) => has(store.indexes.list(), name),
  ],
  async 'project with upTo'(store, name) {
    await using projection = store.project(COUNT, { entity: name })
    return (await projection.upTo()) === 1
  },
  async 'subscribe from now'(store, _, { position }) {
    await using subscription = store.subscribe({}, { from: 'now' })
    const { value } = await subscription.batches()[Symbol.asyncIterator]().next()
    return value?.length === 0 && subscription.position >= position
  },
  "stream through Emmett's adapter": async (store, name) =>
    (await emmettStore(store).readStream(name)).events.length === 1,
}

/** The members that do not catch up as a read does, by their reason. */
const EXEMPT = {
  'they write, and so are checked against the journal': `append appendSync execute import delete redact undelete erase
    stopEncrypting acceptVault rewrap compact removeNode forgetSchemas forgetConversions sync upload meta.set snapshots.save
    snapshots.delete consumers.create consumers.receive consumers.settle consumers.retry consumers.skip consumers.reset
    consumers.pause consumers.resume
    consumers.acknowledgeMissed consumers.delete retention.set retention.delete retention.release indexes.create indexes.delete`,
  'they describe this copy, and work without the journal':
    'id readOnly damage recovery connection stats problems verify backup',
  'it names its sizes, and catches up if it lacks them': 'proveConsistency',
  "it follows the log. Its start at 'now' has a test of its own": 'consume',
  'they read nothing': 'constructor serve close',
}

test('every public member is listed as current or as exempt', async () => {
  await using store = await Store.memory()
  const parts = ['meta', 'snapshots', 'consumers', 'retention', 'indexes'] as const
  const members = [
    ...Object.getOwnPropertyNames(Store.prototype).filter((name) => !parts.includes(name as never)),
    ...Object.keys(store).filter((name) => !parts.includes(name as never)),
    ...parts.flatMap((part) => Object.keys(store[part]).map((name) => `${part}.${name}`)),
  ]
  const listed = [
    ...new Set(Object.keys(CURRENT).map((name) => name.split(' ')[0])),
    ...Object.values(EXEMPT).flatMap((names) => names.split(/\s+/)),
  ]
  expect(listed.sort()).toEqual([...new Set(members)].sort())
})

const WAYS: Record<string, { options?: StoreOptions; enter?(node: Store): Promise<Store> }> = {
  embedded: {},
  shared: { options: { shared: true } },
  connected: {
    async enter(node) {
      const { url, token } = await node.serve({ port: 0 })
      return connected(url, { token })
    },
  },
}

/** The reader learns of entries only when it asks for them. */
async function writerAndReader(options: StoreOptions = {}, common: StoreOptions = {}) {
  const journal = new MemoryJournal()
  const { store: writer } = await nodeOf(journal, common)
  const node = await nodeOf(journal, { way: deafWay(journal), ...common, ...options })
  const cutOff = async (): Promise<void> => {
    node.way.isCut = true
    await eventually(() =>
      expect(contextOf(node.store, 'test').session.health.problem).toBeDefined(),
    )
  }
  return { ...node, journal, writer, cutOff }
}

describe.each(Object.entries(WAYS))('%s', { tags: ['slow'] }, (_, { options, enter }) => {
  async function start(more: StoreOptions) {
    const { store, writer, ...rest } = await writerAndReader({ ...options, ...more }, SIGNING)
    const reader = (await enter?.(store)) ?? store
    /** Writes for each read in turn, and yields it. */
    async function* reads() {
      for (const [nth, [title, row]] of Object.entries(CURRENT).entries()) {
        const [write, sees] = Array.isArray(row) ? row : [undefined, row]
        const [name, id] = [`n${nth}x`, crypto.randomUUID()]
        const receipt = await writer.append({
          id,
          entity: name,
          fact: name,
          scope: name,
          tags: [name],
          payload: {},
        })
        await write?.(writer, name)
        yield [title, () => sees(reader, name, { ...receipt, id })] as const
      }
    }
    return { reader, reads, ...rest }
  }

  test('every read sees what another node has acknowledged', async () => {
    const { reads } = await start({})
    for await (const [title, sees] of reads()) expect(await sees(), title).toBe(true)
  })

  test('without the journal, every read rejects until it is back', async () => {
    const { reader, reads, cutOff, way } = await start({ journalTimeoutMs: 100 })
    const all = await Array.fromAsync(reads())
    await cutOff()
    await Promise.all(
      all.map(([title, sees]) => expect(sees(), title).rejects.toMatchObject(NO_JOURNAL)),
    )
    expect((await reader.verify()).ok).toBe(true)
    // The first run of the retention rule may fall into the outage.
    const problems = (await reader.problems()).filter(({ message }) => !/retention/.test(message))
    expect(problems).toMatchObject([{ code: 'JOURNAL_FAILING' }])
    way.isCut = false
    await eventually(async () => expect(await reader.exists('n0x')).toBe(true))
  })

  test("with reads: 'local', every read answers without the journal", async () => {
    const { reader, reads, cutOff } = await start({ reads: 'local', journalTimeoutMs: 100 })
    const all = await Array.fromAsync(reads())
    await eventually(() => reader.sync())
    await cutOff()
    for (const [title, sees] of all)
      expect([title, await sees().catch(String)]).toEqual([title, true])
  })
})

test('reads share a query, but only one that is sent after they began', async () => {
  const { store, way, writer, journal } = await writerAndReader()
  const [asked, answered] = [gate(), gate()]
  const last = vi.spyOn(way, 'last').mockImplementation(async () => {
    const { last } = journal
    asked.resolve()
    await answered.promise
    return last
  })
  const early = store.head()
  await asked.promise
  await writer.append(EVENT)
  const late = Array.from({ length: 50 }, () => store.head())
  answered.resolve()
  await early
  expect(new Set(await Promise.all(late))).toEqual(new Set([0]))
  // The node's periodic check may ask too.
  expect(last.mock.calls.length).toBeLessThan(6)
})

test("a read does not wait for the node's own put", async () => {
  const { store, way } = await writerAndReader()
  const release = hold(way, ['put'])
  const put = vi.spyOn(way, 'put')
  const appending = store.append(EVENT)
  await eventually(() => expect(put).toHaveBeenCalled())
  expect(await store.exists('e')).toBe(false)
  release()
  await appending
})

test('reads go on while the journal refuses only writes', async () => {
  const { store, way } = await writerAndReader({ journalTimeoutMs: 3_600_000 })
  const put = vi.spyOn(way, 'put').mockRejectedValue(new Error('it is read-only'))
  const appending = store.append(EVENT)
  await eventually(async () => expect(await problemOf(store)).toBeDefined())
  expect(await store.head()).toBe(-1)
  put.mockRestore()
  await appending
})

test('commands and followers ask the journal nothing more, and a client makes no further call', async () => {
  const { store, way } = await writerAndReader()
  const { url, token } = await store.serve({ port: 0 })
  const client = await connected(url, { token })
  await using projection = store.project(COUNT, {})
  const last = vi.spyOn(way, 'last')
  for (let round = 0; round < 50; round++)
    for (const one of [store, client])
      await projection.upTo(await one.execute(COUNT, 'e', () => ({ fact: 'f' })))
  expect(last.mock.calls.length).toBeLessThan(25)

  const call = vi.spyOn(contextOf(client, 'test').writer, 'call')
  await Promise.all([client.latest('e'), client.version('e'), client.head(), client.event(0)])
  await Promise.all([client.stream('e').toArray(), client.query().count()])
  expect(call.mock.calls.map(([{ name }]) => name)).not.toContain('catchUp')
})

test("a start at 'now' skips what another node has acknowledged, but not the store's next append", async () => {
  const { store, writer } = await writerAndReader()
  await writer.append(EVENT)
  await using subscription = store.subscribe({}, { from: 'now' })
  const appending = store.append(EVENT)
  expect((await subscription[Symbol.asyncIterator]().next()).value?.position).toBe(1)
  await appending

  await writer.append(EVENT)
  const seen: number[] = []
  await using consumer = await store.consume('c', {}, ({ position }) => void seen.push(position), {
    from: 'now',
  })
  await writer.append(EVENT)
  await consumer.upTo()
  expect(seen).toEqual([3])
})

test('a subject that one node has erased is unreadable on another', async () => {
  const [journal, vaults] = [new MemoryJournal(), new MemoryJournal()]
  const vaultWay = deafWay(vaults)
  const open = async (way = vaults.way()) => {
    const { store: vault } = await nodeOf(vaults, { way })
    return (await nodeOf(journal, { way: deafWay(journal), encryption: { keys, vault } })).store
  }
  const [one, two] = [await open(), await open(vaultWay)]
  const secrets: Fold<unknown[]> = {
    initial: () => [],
    apply: (all, { erased, payload }) => (erased ? all : [...all, payload]),
  }
  const reads = [
    async (name: string) => !(await two.latest(name))?.erased,
    async (name: string) => !(await two.stream(name).first())?.erased,
    async (name: string) => (await two.load(secrets, name)).state.length > 0,
  ]
  for (const [nth, isReadable] of reads.entries()) {
    const name = `person:${nth}`
    await one.append(secretOf(name, { secret: nth }, name))
    expect(await isReadable(name)).toBe(true)
    const release = hold(vaultWay)
    await one.erase(name)
    const reading = isReadable(name)
    // A read that trusted its cached key would have answered by now.
    for (const _ of [1, 2, 3]) await two.head()
    release()
    expect(await reading, name).toBe(false)
  }
})

test('a read rides out a short outage, and can be aborted or closed meanwhile', async () => {
  const { store, way, cutOff } = await writerAndReader()
  await cutOff()
  const stop = new AbortController()
  const [waiting, aborted] = [store.head(), store.all({ signal: stop.signal }).toArray()]
  stop.abort('enough')
  await expect(aborted).rejects.toBe('enough')
  await rejectedArgument(() => store.version('e', { hidden: 1 as never }), 'options.hidden')
  way.isCut = false
  expect(await waiting).toBe(-1)

  const release = hold(way, ['last'])
  const closed = failureOf(store.head())
  await store.close()
  release()
  expect(await closed).toMatchObject({ code: 'ERR_CLOSED' })
})

test('a read rejects without waiting for the timeout if the journal has lost entries', async () => {
  const { store, writer, journal } = await writerAndReader({ journalTimeoutMs: 3_600_000 })
  await writer.append(EVENT)
  await writer.close()
  await store.head()
  journal.items = journal.items.slice(0, 1)
  await expect(store.head()).rejects.toMatchObject({ ...NO_JOURNAL, reason: 'shortened' })
})

test('during an outage, a node opens, is backed up, and serves its metrics but no reads', {
  tags: ['slow'],
}, async () => {
  const { store: first, journal, folder, way } = await writerAndReader()
  await first.append(EVENT)
  await first.close()
  way.isCut = true
  const { store } = await nodeOf(journal, { folder, way, journalTimeoutMs: 100 })
  expect((await store.stats()).events).toBe(1)
  await store.backup(temporaryFolder())
  await using reader = await Store.open(folder, { readOnly: true })
  expect(await reader.head()).toBe(0)
  const { url, token } = await store.serve({ port: 0 })
  const get = (path: string) => fetch(url + path, { headers: bearer(token) })
  for (const path of ['/metrics', '/stats', '/problems', '/health/live', '/health/ready'])
    expect((await get(path)).status, path).toBe(200)
  const refused = await get('/events')
  expect([refused.status, await refused.text()]).toEqual([
    503,
    expect.stringContaining('--reads local'),
  ])
})

test('the option reads is checked', async () => {
  await rejectedArgument(() => Store.open(temporaryFolder(), { reads: 'local' }), 'options.reads')
  await rejectedArgument(
    () => nodeOf(new MemoryJournal(), { reads: 'fast' as never }),
    'options.reads',
  )
})
