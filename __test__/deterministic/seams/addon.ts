// Replaces binding.mjs: the real engine, with its calls under the scheduler.

import type {
  NativeLock,
  NativeNode,
  NativeOpenOptions,
  NativeStatePage,
  NativeStore,
} from '../../../src/core/addon/addon.js'
import { APPEND } from '../../../src/core/addon/layouts.js'
import { failedOutcomes } from '../../../src/core/append/receipt.js'
import { chance, pick } from '../random.js'
import {
  fail,
  hooks,
  Lane,
  latency,
  note,
  type Process,
  schedule,
  sim,
  sleep,
} from '../scheduler.js'
import { addon, awaitKilled, closeKilled, inSteps, type Job, Jobs } from './jobs.js'

type Method = (this: unknown, ...args: unknown[]) => unknown
type OnOutcomes = NativeOpenOptions['onOutcomes']

/** The engine runs these after the appends that it has been given. */
const AFTER_APPENDS = new Set(
  'pin offload sync close delete undelete hide compact treeHead backup'.split(' '),
)
/** What each synchronous shortcut returns if it would have to wait. */
const WOULD_WAIT: Record<string, unknown> = {
  ...{ countNow: Number.NaN, versionNow: Number.NaN, isUnusedNow: false },
  ...{ wokenNow: null, statsNow: null, newestExpiredNow: null },
  ...{ snapshotNow: -1, latestNow: -1, eventNow: -1 },
}
const errorOf = (code: string, message: string): string =>
  JSON.stringify({ code, message, written: false, retryable: true })
const KILLED = errorOf('ERR_CLOSED', 'The process was killed.')
const FULL = errorOf('ERR_DISK_FULL', 'The disk is full.')

/** How often a shortcut fails although it could succeed, and how many values a page of the state log has. */
let [wouldWait, pageValues] = [0, 0]
hooks.beforeRun.push(() => {
  wouldWait = pick([0, 0.3, 1])
  pageValues = pick([1, 2, 5, 256, 256, 256])
})

const classes = addon as unknown as Record<string, { prototype?: Record<string, Method> }>
const methodsOf = <T>(name: string): T => {
  const prototype = classes[name]?.prototype ?? {}
  const all = Object.entries(Object.getOwnPropertyDescriptors(prototype))
  const methods = all.filter(([key, { value }]) => key !== 'constructor' && value)
  return Object.fromEntries(methods.map(([key, { value }]) => [key, value])) as T
}
const [realStore, realNode] = [
  methodsOf<NativeStore>('NativeStore'),
  methodsOf<NativeNode>('NativeNode'),
]

/** What one process has of the engine. */
/** Fails an append during an outage: either before it is written, or afterwards, as when the bucket does not confirm it. */
function outcomeInOutage(append: Buffer, write: () => unknown): Uint8Array | undefined {
  const { text, until } = sim.current.outage
  if (until <= sim.now || !append.includes(text)) return undefined
  const error = pick([
    { code: 'ERR_DISK_FULL', retryable: true, written: false },
    { code: 'ERR_BUCKET', reason: 'refused', retryable: false, written: true },
  ])
  if (error.written) write()
  const sequence = append.readUInt32LE(APPEND.sequence)
  return failedOutcomes([sequence], { ...error, message: 'The store has an outage.' })
}

class Engine {
  readonly jobs: Jobs
  readonly stores = new Map<NativeStore, OnOutcomes>()
  readonly nodes = new Map<NativeNode, { starts: Lane; ends: Lane }>()
  readonly #appends: { store: NativeStore; bytes: Buffer }[] = []
  readonly #lane = new Lane()

  constructor(process: Process) {
    this.jobs = new Jobs(process)
    process.onKill(() => this.#release())
  }

  submit(store: NativeStore, bytes: Buffer): void {
    this.#appends.push({ store, bytes })
    schedule(sim.current, latency('append'), 'run append', () => this.#writeNext(), this.#lane)
  }

  readonly writeAll = (): void => {
    while (this.#appends.length > 0) this.#writeNext()
  }

  #writeNext(): void {
    const { store, bytes } = this.#appends.shift() ?? {}
    if (!store || !bytes) return
    const outcomes: Uint8Array[] = []
    for (let at = 0, end = 0; at < bytes.length; at = end) {
      end = at + bytes.readUInt32LE(at)
      const one = bytes.subarray(at, end)
      const write = () => realStore.appendSync.call(store, one, new Uint8Array(0)) as Uint8Array
      outcomes.push(outcomeInOutage(one, write) ?? write())
    }
    this.jobs.settle()
    this.stores.get(store)?.(Buffer.concat(outcomes))
  }

  /** Closing keeps every write that has run, as the page cache does when a process is killed. */
  #release(): void {
    this.jobs.dropQueued()
    for (const node of this.nodes.keys()) {
      try {
        for (; realNode.waiting.call(node)[2] !== 0; this.jobs.settle())
          realNode.giveUp.call(node, 0, KILLED, KILLED)
      } catch {
        // The node has stopped.
      }
      realNode.stop.call(node)
    }
    for (const store of this.stores.keys())
      closeKilled(realStore.close.call(store) as unknown as Job)
    this.jobs.settle()
  }
}

const newEngine = (process: Process): Engine => new Engine(process)
const engine = (): Engine => sim.current.local(newEngine)

function scheduled(name: string, real: Method): Method {
  return function (...args) {
    if (name in WOULD_WAIT && chance(wouldWait)) return WOULD_WAIT[name]
    const own = engine()
    // The engine has these appends already, so it must get them before the object lets go of its store.
    if (name === 'close' || name === 'detach' || name === 'appendSync') own.writeAll()
    const result = real.apply(this, args)
    const lanes = own.nodes.get(this as NativeNode)
    if (result instanceof addon.NativeJob) {
      return own.jobs.add(name, result, {
        wakesThreads: () => AFTER_APPENDS.has(name) || (name === 'apply' && own.jobs.isWaiting),
        // Closing waits for a compaction, which may be waiting for the journal.
        onThread: name === 'close',
        before: AFTER_APPENDS.has(name) ? own.writeAll : undefined,
        lanes,
      })
    }
    if (lanes && name !== 'waiting' && own.jobs.isWaiting) own.jobs.settle()
    return result
  }
}

for (const [className, { prototype }] of Object.entries(classes)) {
  if (!prototype || !className.startsWith('Native') || className === 'NativeJob') continue
  for (const [name, real] of Object.entries(methodsOf<Record<string, Method>>(className)))
    prototype[name] = scheduled(name, real)
}

const { appendSync, stateSet, stateList } = methodsOf<NativeStore>('NativeStore')
const nodeStores = new WeakSet<NativeStore>()
const staged = new WeakMap<NativeStore, Buffer[]>()

/**
 * v8.serialize() does not always write equal states alike, or with the same length. So the hash leaves out snapshots, and
 * the number of bytes that a compaction has freed, which includes theirs.
 */
function repeatable(kind: string, value: Uint8Array | null | undefined): Uint8Array | undefined {
  if (kind === 'snapshot' || !value) return undefined
  const text = Buffer.from(value).toString('latin1')
  return Buffer.from(text.replace(/(?<="result":\{"bytes":)\d+/, '0'), 'latin1')
}

const overrides: Partial<NativeStore> & ThisType<NativeStore> = {
  submit(bytes, more) {
    if (nodeStores.has(this)) return realStore.submit.call(this, bytes, more)
    // This throws if the store is closed.
    this.newest()
    if (bytes.length > 0) engine().submit(this, Buffer.from(bytes))
  },
  // The real answer depends on the timing of the engine's threads.
  isWriterIdle: () => true,
  appendSync(bytes, out) {
    if (nodeStores.has(this)) {
      fail("a node's thread waits for its journal")
      throw new Error(KILLED)
    }
    note('commit on this thread')
    const write = () => appendSync.call(this, bytes, out)
    const outcome = outcomeInOutage(Buffer.from(bytes), write) ?? write()
    engine().jobs.settle()
    return outcome
  },
  stage(part) {
    staged.set(this, [...(staged.get(this) ?? []), Buffer.from(part)])
  },
  unstage() {
    staged.delete(this)
  },
  submitUnlessChanged(bytes, changes) {
    const changed = this.changedDeclaration(changes)
    if (changed === null) this.submit(bytes, false)
    return changed
  },
  submitStaged(more) {
    const bytes = Buffer.concat(staged.get(this) ?? [])
    bytes.writeUInt32LE(bytes.length)
    staged.delete(this)
    this.submit(bytes, more)
  },
  node(onWork) {
    const node = realStore.node.call(this, inSteps<void>('work', onWork))
    engine().nodes.set(node, { starts: new Lane(), ends: new Lane() })
    return node
  },
  readNow(spec, out) {
    return realStore.readNow.call(this, spec, chance(wouldWait) ? new Uint8Array(0) : out)
  },
  async stateSet(kinds, names, values, ...rest) {
    for (const [n, kind] of kinds.entries())
      note(`set ${kind} ${JSON.stringify(names[n])}`, repeatable(kind, values[n]))
    if (sim.current.fullUntil <= sim.now) return stateSet.call(this, kinds, names, values, ...rest)
    await sleep(latency('stateSet'))
    throw new Error(FULL)
  },
  /** Cuts the engine's first page into short ones, whose cursors begin with '>'. */
  async stateList(kind, prefix, after): Promise<NativeStatePage> {
    const last = after?.startsWith('>') ? after.slice(1) : undefined
    const page = await stateList.call(this, kind, prefix, last === undefined ? after : undefined)
    if (last === undefined && (after ?? page.next) !== undefined) return page
    const from = last === undefined ? 0 : page.names.filter((name) => name <= last).length
    const names = page.names.slice(from, from + pageValues)
    const next = from + names.length < page.names.length ? `>${names.at(-1)}` : page.next
    return { names, values: page.values.slice(from, from + pageValues), ...(next && { next }) }
  },
  // The socket for commands is not simulated, and starts only if this is true.
  isInPlace: () => false,
}
Object.assign(classes.NativeStore?.prototype as object, overrides)

const nodeKeys = new Set<string>()

function open(options: NativeOpenOptions): Promise<unknown> {
  const [own, onOutcomes] = [engine(), inSteps('outcomes', options.onOutcomes)]
  const job = addon.NativeStore.open({ ...options, onOutcomes }) as unknown as Job
  const onValue = (value: unknown): void => {
    const store = value as NativeStore
    own.stores.set(store, onOutcomes)
    if (!options.isNode) return
    nodeStores.add(store)
    nodeKeys.add(realStore.key.call(store))
  }
  return own.jobs.add('open', job, { wakesThreads: () => true, before: awaitKilled, onValue })
}

function attach(key: string, callback: OnOutcomes): NativeStore | null {
  const onOutcomes = inSteps('outcomes', callback)
  const store = addon.attach(key, onOutcomes)
  if (store) engine().stores.set(store, onOutcomes)
  if (store && nodeKeys.has(key)) nodeStores.add(store)
  return store
}

function pointReads(): unknown {
  const reads = addon.pointReads() as unknown as Record<string, Method>
  const names = Object.getOwnPropertyNames(reads)
  return Object.fromEntries(names.map((name) => [name, scheduled(name, reads[name] as Method)]))
}

/** The process of each engine that reads cold segments, by the id of its `NativeObjects`. */
const readers = new Map<number, Engine>()
hooks.beforeRun.push(() => readers.clear())

function NativeObjects(onDemand: (isNeeded: boolean) => void) {
  const objects = new addon.NativeObjects(inSteps('demand', onDemand))
  const own = engine()
  readers.set(objects.id as number, own)
  // Nobody will answer the reads that are waiting, and the engine cannot close before they have ended.
  sim.current.onKill(() => {
    objects.close()
    own.jobs.settle()
  })
  return objects
}

function serveObjects(id: number, onRequest: (...request: unknown[]) => void): void {
  const deliver = inSteps<unknown[]>('cold read', (request) => onRequest(...request))
  addon.serveObjects(id, (...request) => deliver(request))
}

const replying =
  <A extends unknown[]>(reply: (id: number, ...rest: A) => void) =>
  (id: number, ...rest: A): void => {
    reply(id, ...rest)
    readers.get(id)?.jobs.settle()
  }

/** A killed process gives up its lock. */
function lockDirectory(path: string): Promise<unknown> {
  const process = sim.current
  const onValue = (lock: unknown): void => process.onKill(() => (lock as NativeLock).release())
  const job = addon.lockDirectory(path) as unknown as Job
  return engine().jobs.add('lockDirectory', job, {
    wakesThreads: () => true,
    before: awaitKilled,
    onValue,
  })
}

/** A workload changes this to restart the machine. */
export const boot = { number: 0 }

const ofBuckets = {
  ...Object.fromEntries(
    (['restoreRange', 'finishRestore', 'repair'] as const).map((name) => [
      name,
      scheduled(name, addon[name] as Method),
    ]),
  ),
  lockDirectory,
  NativeObjects,
  serveObjects,
  answerRequest: replying(addon.answerRequest),
  failRequest: replying(addon.failRequest),
  bootId: () => Buffer.from(`${boot.number}`),
}

// biome-ignore lint/style/noDefaultExport: binding.mjs has one.
export default { ...addon, ...ofBuckets, NativeStore: { open }, attach, pointReads }
