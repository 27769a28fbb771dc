// Every writing call takes effect exactly once and in real-time order, through relays that lose its answer, drop it, or deliver it
// after its retry. TETRALOG_SEED selects the choices of a run, though not its timing, and TETRALOG_CASES multiplies its rounds.
// @module-tag slow

import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, onTestFinished, test, vi } from 'vitest'
import type { Journal, Store } from '../../index.js'
import { NOTE_DEFAULT_VAULT } from '../../src/cluster/calls.js'
import { NOTE_BACKUP, SAVED_INDEX } from '../../src/cluster/interface/calls.js'
import { natsJournal } from '../../src/cluster/journals/nats.js'
import { postgresJournal } from '../../src/cluster/journals/postgres.js'
import { NOTE_HANDOVER } from '../../src/consumers/calls.js'
import { TOUCH_PROJECTION } from '../../src/folds/calls.js'
import { ownProjections } from '../../src/folds/projections/own.js'
import { WRITER_CALLS } from '../../src/open/parts.js'
import {
  ADD_ENCRYPTED_RANGES,
  DECLARE_PERSONAL,
  ENCRYPT_DROPPED,
} from '../../src/personal/declaring/calls.js'
import { AWAIT_COPY } from '../../src/personal/erasure/awaited-copies.js'
import { NOTE_PLAINTEXT_GONE } from '../../src/personal/erasure/expiring-copies.js'
import { NOTE_ERASURE_OUTCOME } from '../../src/personal/erasure/incomplete-erasures.js'
import { PURGE_VALUES } from '../../src/personal/erasure/leftovers.js'
import { ACCEPT_VAULT, BIND_VAULT, READ_BINDING } from '../../src/personal/vault/calls.js'
import { NOTE_CHECKED_SCHEMAS } from '../../src/schemas/calls.js'
import { RECORD_CONVERSIONS } from '../../src/schemas/conversions/calls.js'
import { NOTE_PARTIAL } from '../../src/sql/projection/calls.js'
import { contextOf } from '../../src/store.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { hasNats, hasPostgres, startNats, startPostgres } from '../helpers/journal-servers.js'
import type { Passage, Relay } from '../helpers/relay.js'
import { SCALE, SEED } from '../helpers/seeded.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { served, TOKENS, tokensFile } from '../server/servers.js'
import { Lane, type Random } from './calls-model.js'
import { connected } from './processes.js'
import { randomOf } from './random.mjs'

allowWarnings(...OUTAGE_WARNINGS, 'JOURNAL_UNSAFE')

vi.setConfig({ testTimeout: 240_000 * SCALE })

const token = TOKENS.admin
const WRITING = [...WRITER_CALLS.values()]
  .map(({ declared }) => declared)
  .filter(({ writes }) => writes)
const VAULT = randomUUID()
const OF_NODES = ['forward', 'noteBackup', 'noteDefaultVault', 'removeNode']

/** Makes the faults of the network before servers. */
class Network {
  /** The writing calls that a fault has hit. */
  readonly hit = new Set<string>()
  isOn = false
  readonly #random: Random
  readonly #late: Promise<unknown>[] = []
  readonly #journals: Relay[] = []

  constructor(random: Random) {
    this.#random = random
  }

  async before(port: number | undefined): Promise<Relay> {
    const relay = await relayTo(port, (passage) => {
      passage.onBytes = (direction, bytes) => direction === 'up' && this.#inspect(passage, bytes)
    })
    return relay.set({ delayMs: this.#random(2), bytesPerSecond: 20_000_000 })
  }

  /** Returns an address of a journal with a relay before it. */
  async beforeJournal(address: string): Promise<string> {
    const relay = await relayTo(Number(/127\.0\.0\.1:(\d+)/.exec(address)?.[1]))
    this.#journals.push(relay)
    return address.replace(/127\.0\.0\.1:\d+/, `127.0.0.1:${relay.port}`)
  }

  #inspect(passage: Passage, bytes: Buffer): void {
    const names = WRITING.map(({ name }) => name).filter((name) => bytes.includes(`[["${name}"`))
    const isNew = names.some((name) => !this.hit.has(name))
    if (!this.isOn || names.length === 0 || (!isNew && this.#random(6) > 0)) return
    for (const name of names) this.hit.add(name)
    passage.onBytes = undefined
    const fault = this.#random(4)
    if (fault === 0) passage.cut()
    else if (fault === 1) {
      // The answer gets lost.
      passage.hold('down')
      this.#late.push(sleep(this.#random(60)).then(() => passage.cut()))
    } else {
      // The original arrives beside its retry, or long after it.
      passage.hold('up')
      passage.abandon()
      const afterMs = this.#random(fault === 2 ? 30 : 600)
      this.#late.push(
        sleep(afterMs)
          .then(() => passage.deliverLate())
          .then(() => sleep(100))
          .then(() => passage.cut()),
      )
    }
  }

  /** Partitions the way of one node to its journal in one direction, and then delivers or drops what was sent. */
  async disturbJournal(): Promise<void> {
    const relay = this.#journals[this.#random(this.#journals.length || 1)]
    await sleep(this.#random(200))
    relay?.partition(this.#random(2) === 0 ? 'up' : 'down')
    await sleep(this.#random(300))
    if (this.#random(2) === 0) relay?.reset()
    relay?.heal()
  }

  async calm(): Promise<void> {
    this.isOn = false
    await Promise.all(this.#late)
  }
}

interface Setup {
  /** Openings with the files. */
  readonly stores: readonly Store[]
  readonly urls: readonly string[]
}

const counter = { name: 'counter', snapshotEvery: 1, initial: () => 0, apply: (n: number) => n + 1 }

/** Makes the calls that save what can be computed again. Returns the number of commands. */
async function useFolds(client: Store): Promise<number> {
  await client.execute(counter, 'counter', () => ({ fact: 'counted' }))
  const model = client.project({ ...counter, name: 'model' }, { fact: 'counted' })
  await model.upTo()
  const { writer } = contextOf(client, 'test')
  for (const { key } of ownProjections(contextOf(client, 'test')))
    if (key !== undefined) await writer.call(TOUCH_PROJECTION, key)
  await model.close()
  await writer.call(NOTE_HANDOVER, {
    name: 'lane0/failing',
    since: 'other',
    note: { finished: [] },
  })
  const index = await writer.call(SAVED_INDEX, undefined)
  if (index !== undefined) await writer.call(NOTE_BACKUP, index)
  if (index !== undefined) await writer.call(NOTE_DEFAULT_VAULT, false)
  if (index !== undefined) expect(await client.removeNode('0'.repeat(32))).toBe(false)
  await client.consumers.create('pulled', { fact: 'never' }, { from: 'start' })
  await client.consumers.create('timed', { fact: 'never' }, { from: 'start', due: {} })
  const timed = await client.consume(`timed/${randomUUID()}`, { fact: 'never' }, () => {}, {
    from: 'start',
    due: {},
  })
  await timed.close()
  const previous = await writer.call(READ_BINDING, VAULT)
  const position = String(await client.head()).padStart(16, '0')
  const next = { vault: VAULT, checkpoint: `${position}:${'0'.repeat(16)}` }
  const bound = await writer.call(BIND_VAULT, { previous, next })
  expect(await writer.call(ACCEPT_VAULT, { previous: bound, next })).toEqual(next)
  const [fact, subject] = [randomUUID(), ['entity']]
  for (const except of [['city'], []])
    await writer.call(DECLARE_PERSONAL, { facts: { [fact]: { subject, except, searchable: [] } } })
  await writer.call(ENCRYPT_DROPPED, [fact, 'city'])
  await writer.call(ADD_ENCRYPTED_RANGES, { fact, subject, clear: [], ranges: [] })
  await client.stopEncrypting(fact)
  await client.forgetSchemas()
  await writer.call(RECORD_CONVERSIONS, { renamed: [[fact, ['town', 'city']]], written: [] })
  await client.forgetConversions()
  await writer.call(NOTE_CHECKED_SCHEMAS, randomUUID().replaceAll('-', ''))
  await writer.call(PURGE_VALUES, undefined)
  await writer.call(NOTE_PLAINTEXT_GONE, { of: [fact], hasExpired: false })
  await writer.call(AWAIT_COPY, { copy: 'bucket', time: 0 })
  await client.consumers.acknowledgeMissed('pulled', 0)
  await client.consumers.pause('pulled')
  await client.consumers.resume('pulled')
  for (const codes of [['readable'], []])
    await writer.call(NOTE_ERASURE_OUTCOME, { marks: [0], codes })
  for (const revision of [1, undefined])
    await writer.call(NOTE_PARTIAL, { name: 'tables', revision, entities: ['counter'] })
  return 1
}

async function runModel(
  rounds: number,
  setUp: (network: Network) => Promise<Setup>,
): Promise<void> {
  const random: Random = randomOf(SEED)
  const network = new Network(randomOf(random(2 ** 31)))
  const { stores, urls } = await setUp(network)
  const own = stores[0] as Store
  const connect = (first: number) =>
    connected(
      [...urls.slice(first % urls.length), ...urls.slice(0, first % urls.length)] as never,
      { token, timeoutMs: 120_000, onConnectionChange() {} },
    )
  const [worker, clients] = [await connect(0), await Promise.all([0, 1, 2].map(connect))]
  const anyClient = () => clients[random(clients.length)] as Store
  const lanes = [0, 1, 2].map((nth) => new Lane(`lane${nth}`, randomOf(random(2 ** 31))))
  for (const lane of lanes) await lane.begin(own, worker)
  const due = WRITING.map(({ name }) => name).filter(
    (name) => urls.length > 1 || !OF_NODES.includes(name),
  )
  const missing = () => due.filter((name) => !network.hit.has(name))

  network.isOn = true
  let commands = 0
  for (let round = 0; round < rounds * SCALE || (round < 60 && missing().length > 0); round++) {
    const bursts = lanes.map(async (lane) => {
      for (const client of [anyClient(), anyClient()]) await lane.burst(client)
      await lane.revive(own)
    })
    const [counted] = await Promise.all([
      useFolds(anyClient()),
      network.disturbJournal(),
      ...bursts,
    ])
    commands += counted
    if (round % 4 !== 2) continue
    await anyClient().compact()
    for (const lane of lanes) lane.compacted()
  }
  await network.calm()

  // A new writing call fails here until the model makes it.
  expect(missing()).toEqual([])
  for (const store of [...stores, ...clients]) {
    await store.sync()
    for (const lane of lanes) await lane.checkAtEnd(store)
    expect((await store.load(counter, 'counter')).state).toBe(commands)
    expect((await store.verify()).ok).toBe(true)
  }
}

test.each(['plain', 'shared'])('clients of a server with a %s store', (kind) =>
  runModel(8, async (network) => {
    const store = await openStore(temporaryFolder(), {
      shared: kind === 'shared',
      durability: 'none',
    })
    const { url } = await store.serve({ host: '127.0.0.1', port: 0, tokens: tokensFile() })
    return { stores: [store], urls: [(await network.before(Number(new URL(url).port))).url] }
  }),
)

/** Three linked nodes. Clients and the other nodes reach each through a relay. */
async function threeNodes(network: Network, journalOf: () => Promise<Journal>): Promise<Setup> {
  const [stores, urls] = [[] as Store[], [] as string[]]
  for (const _ of [1, 2, 3]) {
    const relay = await network.before(undefined)
    const options = {
      link: { url: relay.url, token },
      journalTimeoutMs: 60_000,
      durability: 'none',
    } as const
    const store = await openStore(temporaryFolder(), { ...options, journal: await journalOf() })
    relay.target = (await served({ store, host: '127.0.0.1', tokens: tokensFile() })).port
    stores.push(store)
    urls.push(relay.url)
  }
  return { stores, urls }
}

test('clients of three nodes', () => {
  const journal = new MemoryJournal()
  return runModel(6, (network) => threeNodes(network, async () => journal.way()))
})

test.runIf(hasPostgres)('clients of three nodes over PostgreSQL', async () => {
  const postgres = await startPostgres()
  onTestFinished(() => postgres.stop())
  await runModel(3, (network) =>
    threeNodes(network, async () =>
      postgresJournal({
        name: 'model',
        connectionString: await network.beforeJournal(postgres.connectionString),
      }),
    ),
  )
})

test.runIf(hasNats)('clients of three nodes over NATS', async () => {
  const nats = await startNats()
  onTestFinished(() => nats.stop())
  await runModel(3, (network) =>
    threeNodes(network, async () =>
      natsJournal({
        name: 'model',
        servers: [await network.beforeJournal(nats.servers[0] as string)],
      }),
    ),
  )
})
