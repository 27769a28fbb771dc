// One run of the simulation: a new store, its processes, and all that happens to them from outside.
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, vi } from 'vitest'
import { generateKey, generateSigner, Store } from '../../index.js'
import { Child, clockAhead } from '../cluster/children.js'
import { faultyWay, type Random } from '../cluster/faulty-way.js'
import { type Way as JournalAccess, MemoryJournal } from '../cluster/memory-journal.js'
import { copyOf } from '../cluster/nodes.js'
import { tetralog } from '../helpers/command.js'
import { coldFiles } from '../helpers/compression.js'
import { secretFile } from '../helpers/keys.js'
import { Relay } from '../helpers/relay.js'
import { temporaryFolder } from '../helpers/stores.js'
import { stop } from '../remote/processes.js'
import { randomOf } from '../remote/random.mjs'
import { TOKENS, tokensFile } from '../server/servers.js'
import { Buckets } from './buckets.js'
import { Database, type Gate } from './database.js'
import { secretsIn, TENANTS } from './domain.mjs'
import { contentOf, hasZstd } from './files.mjs'
import { now, readNotes, writeNote } from './notes.mjs'
import { compileMallocAddon, expectReleased, type Resources } from './resources-check.js'

export const WAYS = ['embedded', 'shared', 'connected', 'nodes', 'home'] as const
export type Way = (typeof WAYS)[number]

/** For each way, the number of lanes of each process. A process without lanes is a server for the others. */
const LANES: Record<Way, number[]> = {
  embedded: [4],
  shared: [2, 2, 2],
  connected: [0, 2, 2],
  nodes: [2, 2, 2],
  home: [2, 2, 2],
}

const PROCESS = new URL('./process.mjs', import.meta.url).href
const JOURNAL_TIMEOUT_MS = 1500
/** A step that takes longer counts as stuck. The machine may be very busy. */
const STUCK_MS = 120_000

/** A place in the deployment. Its process is replaced when it ends. */
export interface Slot {
  readonly lanes: readonly string[]
  backup: string
  /** Clients have none, nor have some nodes whose home is PostgreSQL. */
  folder: string | undefined
  process?: Running
}

interface Running {
  readonly by: number
  readonly child: Child
  readonly journal: JournalAccess
  readonly relay: Relay | undefined
  ready: Promise<unknown>
  url?: string
  isEnded?: true
}

/** Keeps every entry for the judge, also those that are pruned or refused. */
class RememberingJournal extends MemoryJournal {
  readonly offered: Buffer[] = []

  override put(n: number, item: Uint8Array, hashBefore: Uint8Array): boolean {
    this.offered.push(Buffer.from(item.buffer, item.byteOffset, item.length))
    return super.put(n, item, hashBefore)
  }
}

export class Run {
  readonly way: Way
  readonly seed: number
  readonly random: Random
  readonly hasNodes: boolean
  readonly hasBuckets: boolean
  /** Whether sealed segments leave the disk. */
  readonly isCold: boolean
  readonly slots: Slot[]
  readonly notes = temporaryFolder()
  readonly vault = temporaryFolder()
  readonly buckets = new Buckets()
  readonly journal = new RememberingJournal()
  readonly counts: Record<string, number>
  readonly jwtKey = generateKey()
  readonly signing = generateSigner('example.com/simulation')
  /** The newest key is first. */
  readonly keys = [generateKey()]
  readonly masterKeys = [generateKey()]
  /** What each process has printed by its end. */
  readonly outputs: string[] = []
  hasFaults = true
  database: Database | undefined
  readonly #scratch = temporaryFolder()
  readonly #mallocAddon = compileMallocAddon()
  readonly #tokens = tokensFile()
  readonly #jwt = { secret: secretFile(this.jwtKey) }
  readonly #failure: Promise<never>
  #fail = (_: unknown): void => {}
  #toServer: Relay | undefined
  #started = 0
  readonly #begunAt = process.hrtime()[0]

  constructor(way: Way, seed: number, counts: Record<string, number>) {
    this.way = way
    this.seed = seed
    this.counts = counts
    this.random = randomOf(seed)
    this.hasNodes = way === 'nodes' || way === 'home'
    this.hasBuckets = hasZstd && way !== 'home'
    this.isCold = this.hasBuckets && seed % 2 === 1
    this.#failure = new Promise((_, reject) => {
      this.#fail = reject
    })
    this.#failure.catch(() => {})
    const common = temporaryFolder()
    let lanes = 0
    const nextLane = (): string => `${TENANTS[lanes % 2]}/${lanes++}`
    const folderOf = (length: number, nth: number): string | undefined => {
      if (way === 'home' && nth > seed % 2) return undefined
      if (this.hasNodes) return temporaryFolder()
      return way === 'connected' && length > 0 ? undefined : common
    }
    this.slots = LANES[way].map((length, nth) => ({
      lanes: Array.from({ length }, nextLane),
      backup: temporaryFolder(),
      folder: folderOf(length, nth),
    }))
  }

  get folders(): string[] {
    return [...new Set(this.slots.flatMap(({ folder }) => folder ?? []))]
  }

  get toServer(): Relay {
    return this.#toServer as Relay
  }

  pick<T>(all: readonly T[]): T {
    return all[this.random(all.length)] as T
  }

  count(what: string, by = 1): void {
    this.counts[what] = (this.counts[what] ?? 0) + by
  }

  /** Waits for a step, unless a process fails meanwhile or the step is stuck. */
  async watch<T>(what: string, step: Promise<T>): Promise<T> {
    const timer = setTimeout(() => void this.#failAsStuck(what), STUCK_MS)
    return Promise.race([this.#failure, step]).finally(() => clearTimeout(timer))
  }

  async #failAsStuck(what: string): Promise<void> {
    const stepsOf = ({ process }: Slot) =>
      Promise.race([process?.child.run('return module.stepsUnderWay()'), sleep(5000, 'no answer')])
    const steps = await Promise.all(this.slots.map((slot) => stepsOf(slot).catch(String)))
    this.#fail(new Error(`${what} is stuck. The processes are busy with ${JSON.stringify(steps)}`))
  }

  /** Runs the body of a function in a slot's process, where `work` is what `simulate()` has returned. */
  in<T>({ process }: Slot, source: string): Promise<T> {
    const { ready, child } = process as Running
    return this.watch(
      source,
      ready.then(() => child.run<T>(source)),
    )
  }

  everywhere<T>(source: string): Promise<T[]> {
    return Promise.all(this.slots.map((slot) => this.in<T>(slot, source)))
  }

  /** What all processes have recorded, in the order of time. */
  allNotes() {
    const files = readdirSync(this.notes).filter((name) => name.startsWith('process-'))
    return files.flatMap((name) => readNotes(join(this.notes, name))).sort((a, b) => a.at - b.at)
  }

  /** Lets the store begin without protection, and converts it. */
  async convertOlderStore(): Promise<void> {
    const [folder] = this.folders as [string]
    const store = await Store.open(folder)
    await store.append({ entity: 'common:0', fact: 'removed' })
    await store.close()
    await Store.protect(folder, { keys: this.keys.join(' ') })
    this.count('protect')
  }

  async startAll(): Promise<void> {
    if (this.way === 'connected') this.#toServer ??= await Relay.to(undefined)
    if (this.way === 'home') this.database ??= await Database.start()
    for (const slot of this.slots) await this.start(slot)
    await this.everywhere('')
  }

  /** Starts a slot's process, without waiting until it is ready. */
  async start(slot: Slot): Promise<void> {
    const { random, way } = this
    const isNode = way === 'nodes'
    const relay = isNode && random(4) > 0 ? await Relay.to(undefined) : undefined
    const journal = faultyWay(this.journal, randomOf(random(2 ** 31)), this.counts, {
      isWatched: isNode && random(3) > 0,
      isOn: () => this.hasFaults,
    })
    // Opening may replace the directory from the base, which cannot continue the backup.
    if (way === 'home') slot.backup = temporaryFolder()
    const given = this.#settingsOf(slot, relay)
    const child = new Child(journal, given, this.#environmentOf(slot))
    const running: Running = { by: given.by, child, journal, relay, ready: Promise.resolve() }
    const begin = async (): Promise<void> => {
      running.url = await child.run<string>(`
        scope.module = await import('${PROCESS}')
        scope.resources = () => module.resources(${JSON.stringify(this.#mallocAddon)})
        scope.before = resources()
        scope.work = await module.simulate(given, ${isNode ? 'journal' : 'undefined'})
        return work.url`)
      const before = relay ?? (slot.folder === undefined ? undefined : this.#toServer)
      if (before) before.target = Number(new URL(running.url).port)
      await child.run('await work.start()')
    }
    const fail = (text: unknown): void => {
      const name = `Process ${given.by} with ${JSON.stringify(given.options)} in ${slot.folder}`
      if (!running.isEnded) this.#fail(new Error(`${name} has failed: ${text}`))
    }
    running.ready = begin().catch(({ stack }) => fail(stack))
    void child.ended.then(({ stderr }) => {
      this.outputs.push(stderr)
      fail(stderr)
    })
    slot.process = running
  }

  #environmentOf({ folder }: Slot): NodeJS.ProcessEnv {
    if (this.way === 'nodes') return clockAhead(this.pick([0, 0, 0, 3, -4, 3600, -86_400]))
    // A process without a directory always starts on an empty disk.
    if (this.way === 'home') return { TMPDIR: temporaryFolder() }
    // A client's clock is ahead of its server's, by which timers are due.
    return clockAhead(folder === undefined ? 2 : 0, this.#begunAt)
  }

  #settingsOf({ folder, lanes, backup }: Slot, relay: Relay | undefined) {
    const { random, way } = this
    // A shared store has no transactions, so the process that repeats one must not be shared either.
    const shared =
      way === 'home'
        ? lanes === this.slots[this.seed % 4]?.lanes
        : way === 'shared' || (way !== 'embedded' && random(3) === 0)
    const bucketOf = (directory: string | undefined) =>
      this.hasBuckets && directory !== undefined
        ? {
            url: this.buckets.of(directory).url,
            intervalMs: this.pick([300, 1000]),
            localBytes: this.isCold ? 0 : undefined,
          }
        : undefined
    const options = {
      bucket: bucketOf(folder),
      durability: this.pick(['sync', 'interval', 'none']),
      segmentMaxBytes: this.isCold ? 1 << 20 : this.pick([1 << 20, 1 << 20, 3 << 20, 64 << 20]),
      compressAfterBytes: hasZstd ? this.pick([0, 0, 1 << 20, undefined]) : undefined,
      cacheBytes: this.pick([1 << 20, undefined]),
      maxPayloadBytes: this.pick([100_000, 400_000]),
      shared,
      ...(shared && { lockTimeoutMs: STUCK_MS }),
      ...(way === 'nodes' && { journalTimeoutMs: JOURNAL_TIMEOUT_MS }),
      link: relay && { url: relay.url, token: TOKENS.admin },
    }
    const by = this.#started++
    return {
      ...{ folder, lanes, backup, by, options: folder || this.hasNodes ? options : {} },
      database: this.database?.urlFor(by),
      ...{ seed: this.seed, processSeed: random(2 ** 31) },
      ...{ notes: this.notes, scratch: this.#scratch, url: this.#toServer?.url },
      ...{ tokens: this.#tokens, adminToken: TOKENS.admin, jwt: this.#jwt, jwtKey: this.jwtKey },
      ...{ ...this.signing, ring: this.keys.join(' '), masterRing: this.masterKeys.join(' ') },
      vault: this.vault,
      vaultOptions: {
        bucket: bucketOf(this.vault),
        ...(way !== 'embedded' && { shared: true, lockTimeoutMs: STUCK_MS }),
      },
    }
  }

  async kill(slot: Slot): Promise<void> {
    const running = slot.process as Running
    running.isEnded = true
    running.relay?.close()
    if (this.#toServer && slot.folder) this.#toServer.target = undefined
    await running.child.kill()
  }

  /** Kills a process, and keeps its backup as the kill has left it. That must still be one moment of the store. */
  async crash(slot: Slot): Promise<void> {
    await this.kill(slot)
    const last = this.allNotes().findLast(({ is, of }) => is === 'backup' && of === slot.backup)
    if (last === undefined) return
    const moment = { begunAt: last.begunAt, endedAt: now(), folder: copyOf(slot.backup) }
    writeNote(join(this.notes, 'process-killed'), 'backup', moment)
  }

  /** Kills the next process whose statement reaches a gate in the database, and starts it again. */
  async crashAt(gate: Gate): Promise<void> {
    const restart = (slot: Slot) => () => this.crash(slot).then(() => this.start(slot))
    const victims = new Map(this.slots.map((slot) => [`${slot.process?.by}`, restart(slot)]))
    const killing = (this.database as Database).killAt(gate, victims, this.random(3) > 0)
    await this.watch(`the kill at a ${gate}`, killing)
  }

  /** Closes a process's stores, and checks that it then holds no more than before it opened them. */
  async close(slot: Slot): Promise<void> {
    await this.in(slot, 'await work.endWork(); await work.close(); scope.work = undefined')
    await vi.waitFor(async () => {
      const [before, after] = await this.in<Resources[]>(slot, 'return [before, resources()]')
      expectReleased(before as Resources, after as Resources)
    }, SETTLING)
    await this.kill(slot)
  }

  /** Clients go before their server. */
  async closeAll(): Promise<void> {
    await this.everywhere('await work.endWork()')
    for (const slot of this.slots.toReversed()) await this.close(slot)
  }

  async freeze(slot: Slot, whileFrozen: () => void): Promise<void> {
    await this.in(slot, '')
    const { child } = slot.process as Running
    await stop(child)
    whileFrozen()
    await sleep(this.random(2500))
    child.process.kill('SIGCONT')
  }

  async cutOffJournal({ process }: Slot): Promise<void> {
    const { journal } = process as Running
    journal.isCut = true
    await sleep(JOURNAL_TIMEOUT_MS / 2 + this.random(JOURNAL_TIMEOUT_MS))
    journal.isCut = false
  }

  /** With all processes stopped: damages and repairs a store, may swap one for its backup or an empty directory, and adds new keys. */
  async maintain(): Promise<void> {
    await this.#damageAndRepair(this.pick(this.folders))
    if (this.hasBuckets) await this.#damageAndFetch(this.pick(this.folders))
    const [folder, choice] = [this.pick(this.folders), this.random(3)]
    if (choice === 0) await this.#restore(folder)
    if (choice === 1 && this.hasBuckets)
      this.#replace(folder, temporaryFolder(), 'start from the bucket')
    this.keys.unshift(generateKey())
    this.masterKeys.unshift(generateKey())
  }

  /** The option for a directory that is only checked or repaired, which needs its bucket if it has cold segments. */
  bucketFor(folder: string) {
    return coldFiles(folder).length > 0 ? this.buckets.of(folder).quiet : false
  }

  #segmentsWithSecrets(folder: string): string[] {
    const names = readdirSync(join(folder, 'segments')).filter((one) => /\.seg(\.zst)?$/.test(one))
    const paths = names.map((one) => join(folder, 'segments', one))
    return paths.filter((one) => secrets(one).length > 0)
  }

  /** Overwrites more bytes than checksums can correct. */
  async #damageAndFetch(folder: string): Promise<void> {
    const path = this.pick([...this.#segmentsWithSecrets(folder), ...coldFiles(folder)])
    const bytes = readFileSync(path)
    const before = path.endsWith('.zst') ? contentOf(path) : undefined
    const at = path.endsWith('.seg') ? bytes.indexOf(this.pick(secrets(path))) : bytes.length >> 1
    writeFileSync(path, bytes.fill(0x55, at, at + 16))
    const options = { keys: this.keys.join(' '), bucket: this.buckets.of(folder).quiet }
    const { steps, lost } = await Store.repair(folder, options)
    // Damage in the middle of a compressed or cold file may hit only a header, a tombstone or the seal, which a repair
    // restores without the bucket.
    const actions = path.endsWith('.seg') ? ['fetch'] : ['fetch', 'correct', 'deletions', 'seal']
    expect([steps[0]?.action, lost.events]).toEqual([expect.toBeOneOf(actions), 0])
    if (before !== undefined) {
      const after = readFileSync(path.replace(/\.zst$/, ''))
      // A fetched file is padded with zeros to a whole page.
      const padded = Buffer.concat([before], Math.max(before.length, after.length))
      expect(after.equals(padded), `${path} is repaired to its former bytes`).toBe(true)
    }
    this.count(`repair that begins with ${steps[0]?.action}`)
  }

  async #damageAndRepair(folder: string): Promise<void> {
    const paths = this.#segmentsWithSecrets(folder)
    // All of them may be in cold segments.
    if (paths.length === 0 && this.isCold) return
    const path = this.pick(paths)
    const bytes: Buffer = contentOf(path)
    const at = bytes.indexOf(this.pick(secrets(path)))
    bytes.writeUInt8(bytes.readUInt8(at) ^ (1 << this.random(8)), at)
    // Only in a plain file can a changed byte always be corrected.
    rmSync(path)
    writeFileSync(path.replace(/\.zst$/, ''), bytes)
    if (this.random(2) === 0) rmSync(join(folder, 'runs'), { recursive: true, force: true })
    const { steps, lost } = await Store.repair(folder, {
      keys: this.keys.join(' '),
      bucket: this.bucketFor(folder),
    })
    expect([steps.length > 0, lost.events]).toEqual([true, 0])
    this.count('repair')
  }

  async #restore(folder: string): Promise<void> {
    const restored = temporaryFolder()
    const store = await Store.open(folder, {
      readOnly: true,
      bucket: this.bucketFor(folder),
      integrity: { keys: this.keys.join(' ') },
    })
    await store.backup(restored).finally(() => store.close())
    this.#replace(folder, restored, 'restore')
    if (!this.isCold) return
    // A prefix keeps its cold segments for the original, until the operator says that it is gone.
    const takeover = ['takeover', restored, '--bucket', this.buckets.of(restored).url, '--yes']
    expect(await tetralog(takeover)).toMatchObject({ code: 0 })
  }

  #replace(folder: string, by: string, how: string): void {
    this.buckets.handOver(folder, by)
    for (const slot of this.slots) if (slot.folder === folder) slot.folder = by
    this.count(how)
  }

  async end(): Promise<void> {
    this.#toServer?.close()
    for (const slot of this.slots) if (slot.process) await this.kill(slot)
    await this.database?.stop()
  }
}

const secrets = (path: string): string[] => secretsIn(contentOf(path).toString('latin1'))

/** Files are freed, and sockets closed, in the background. */
export const SETTLING = { timeout: 20_000, interval: 200 }
