// The machines of each mode, and how their processes open and close their stores.

import { existsSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { type Personal, Store } from '../../index.js'
import { ownCluster } from '../../src/cluster/cluster.js'
import { isBehind } from '../../src/cluster/errors.js'
import type { WriterContext } from '../../src/core/context.js'
import { commitLoneAppends } from '../../src/remote/lone-appends.js'
import { MemoryBudget } from '../../src/remote/rpc/memory-budget.js'
import { Share } from '../../src/remote/rpc/share.js'
import { AcceptGate } from '../../src/server/core/accept-gate.js'
import { RpcService } from '../../src/server/rpc-service.js'
import { contextOf } from '../../src/store.js'
import { withRenames } from '../helpers/renames.js'
import { type HomeSettings, SimulatedJournal } from './journal.js'
import { between, chance, pick } from './random.js'
import { hooks, type Process, sim } from './scheduler.js'
import { listeners } from './seams/network.js'

export const MODES = ['embedded', 'connected', 'nodes'] as const
export type Mode = (typeof MODES)[number]

/** The parent process creates and removes this folder. */
export const folder = process.argv[2] as string
hooks.beforeRun.push(() => rmSync(join(folder, 'run'), { recursive: true, force: true }))

const MASTER_KEY = Buffer.alloc(32, 1).toString('base64')

/** What all machines of a run have in common. */
export interface Deployment {
  readonly mode: Mode
  readonly journals: { readonly store: SimulatedJournal; readonly vault: SimulatedJournal }
  readonly hasHints: boolean
  /** Set if the journals' database holds the whole store. */
  readonly home: HomeSettings | undefined
  /** The option of all nodes. */
  readonly reads: 'current' | 'local'
  /** If this is set, each store has a vault, which runs in the same mode. */
  readonly personal: Personal | undefined
  /** Replaces `personal` at each opening. If it returns undefined, the process has no keys. */
  declarationOf?: (machine: Machine) => Personal | undefined
  /** Opens a machine's store, with the options of a release that it chooses. */
  deploy?: (machine: Machine, open: (options: object) => Promise<Store>) => Promise<Store>
  /** The most by which a machine's clock is wrong. */
  readonly skewMs: number
}

interface Role {
  readonly isClient?: boolean
  readonly serves?: boolean
  readonly hasProgram?: boolean
}

export class Machine {
  readonly name: string
  readonly skewMs: number
  readonly isClient: boolean
  readonly hasProgram: boolean
  process = sim.world
  /** Undefined while the machine is down, starting or closing. */
  store: Store | undefined
  readonly #deployment: Deployment
  readonly #serves: boolean

  constructor(name: string, deployment: Deployment, role: Role) {
    this.name = name
    this.#deployment = deployment
    this.skewMs = between(-deployment.skewMs, deployment.skewMs)
    this.isClient = role.isClient ?? false
    this.hasProgram = role.hasProgram ?? true
    this.#serves = role.serves ?? false
  }

  /** Opens the store in the current process. It can be called again after a failure. */
  async open(): Promise<Store> {
    const { personal, declarationOf = () => personal, deploy } = this.#deployment
    const own = sim.current.local(opened)
    if (personal) own.vault ??= await this.#open('vault', {})
    const declared = declarationOf(this)
    const { formerly, ...facts } = withRenames(declared)
    const encryption = declared && { keys: MASTER_KEY, vault: own.vault, ...facts }
    const open = (options: object) => this.#open('store', { encryption, formerly, ...options })
    own.store = await (deploy?.(this, open) ?? open({}))
    return own.store
  }

  async #open(what: 'store' | 'vault', more: object): Promise<Store> {
    const { mode, journals, hasHints, home, reads } = this.#deployment
    if (this.isClient) return Store.connect(`http://${what}.server.invalid`, more)
    const host = `${what}.${this.name}.invalid`
    const link = this.#serves ? { url: `http://${host}` } : undefined
    const node = mode === 'nodes' && {
      journal: journals[what].connect(hasHints, home),
      link,
      reads,
    }
    const store = await Store.open(this.#pathOf(what), { durability: 'none', ...node, ...more })
    if (this.#serves) sim.current.local(opened).servers.set(host, serve(store, host))
    return store
  }

  async close(): Promise<void> {
    const { store, vault, servers } = sim.current.local(opened)
    for (const host of servers.keys()) listeners.delete(host)
    await Promise.all([...servers.values()].map((server) => server.close()))
    await store?.close().finally(() => vault?.close())
  }

  /** Whether its store or vault has stopped because the journal was pruned past it. */
  get isBehind(): boolean {
    const { store, vault } = this.process.local(opened)
    return [store, vault].some(
      (one) =>
        one && isBehind(ownCluster(contextOf(one, 'stats') as WriterContext)?.node.failure ?? {}),
    )
  }

  /** Call this only while the machine is down. */
  loseDisk(): void {
    rmSync(this.#pathOf(''), { recursive: true, force: true })
  }

  #pathOf(what: string): string {
    return join(folder, 'run', this.isClient ? 'server' : this.name, what)
  }

  /** Returns the markers like 'secret-12.' in the files of this machine's store, or of its server's, below a folder. */
  secretsIn(below: 'state' | ''): Set<string> {
    const [path, found] = [join(this.#pathOf('store'), below), new Set<string>()]
    if (!existsSync(path)) return found
    for (const entry of readdirSync(path, { recursive: true, withFileTypes: true })) {
      if (!entry.name.endsWith('.seg')) continue
      const bytes = readFileSync(join(entry.parentPath, entry.name))
      for (let at = bytes.indexOf('secret-'); at >= 0; at = bytes.indexOf('secret-', at + 1))
        found.add(bytes.toString('latin1', at, bytes.indexOf('.', at) + 1))
    }
    return found
  }
}

/** What a process has to close. */
const opened = (
  _: Process,
): { store?: Store; vault?: Store; servers: Map<string, RpcService> } => ({
  servers: new Map(),
})

function serve(store: Store, host: string): RpcService {
  // The server commits no lone append itself, those that its rule allows, or all of them.
  commitLoneAppends(pick([0, undefined, Number.POSITIVE_INFINITY]))
  const service = new RpcService(store, new AcceptGate(), new MemoryBudget(1 << 30))
  const caller = { store, right: 'admin', share: new Share(false) } as const
  listeners.set(host, {
    process: sim.current,
    accept: (transport, ended) => service.accept(transport, caller, ended),
  })
  return service
}

/** A node that loses its lock counts as away, and after `keepMs` of that it would have to be restarted. */
const HOMES: readonly (HomeSettings | undefined)[] = [
  undefined,
  undefined,
  { keepMs: 1500, locks: 'reliable' },
  { keepMs: 4000, locks: 'none' },
  { keepMs: 3_600_000, locks: 'unreliable' },
]

export function deploymentOf(mode: Mode, personal: Personal | undefined): Deployment {
  const journals = { store: new SimulatedJournal(), vault: new SimulatedJournal() }
  const skewMs = mode === 'embedded' ? 0 : pick([0, 0, 2000])
  const home = mode === 'nodes' ? pick(HOMES) : undefined
  const reads = mode === 'nodes' && chance(0.3) ? 'local' : 'current'
  return { mode, journals, home, reads, hasHints: chance(0.7), personal, skewMs }
}

export function machinesOf(deployment: Deployment): Machine[] {
  const machine = (name: string, role: Role = {}) => new Machine(name, deployment, role)
  if (deployment.mode === 'embedded') return [machine('app')]
  if (deployment.mode === 'connected') {
    const clients = ['client1', 'client2'].map((name) => machine(name, { isClient: true }))
    return [machine('server', { serves: true, hasProgram: chance(0.3) }), ...clients]
  }
  const serves = chance(0.5)
  return Array.from({ length: between(2, 3) }, (_, n) => machine(`node${n + 1}`, { serves }))
}
