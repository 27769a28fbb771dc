// The state that all reads of an open store share: the engine, buffers for results, and whether the store is closed.

import type { Checkpoint } from '../../types/index.js'
import { lendSlab, type NativeSource, type NativeStore } from '../addon/binding.js'
import type { Engine } from '../addon/engine.js'
import { checkpointOf } from '../codec/checkpoint.js'
import { closed, fromNative, hasCode } from '../errors/errors.js'
import { Health } from '../health/health.js'
import { clearInterval, platform, setInterval, type Weak, weakRef } from '../loop/platform.js'
import type { PayloadHook } from '../payload-hook.js'
import type { BatchSource } from './batch.js'
import type { CheckedFilter } from './checked-filter.js'
import type { Conversion } from './conversion.js'
import { KnownConversions } from './known-conversions.js'
import { PointReads } from './point-reads.js'
import { ReadTurns } from './read-turns.js'
import { type FileHolder, retire } from './retiring.js'
import type { Decoding } from './source.js'
import { SharedSource, selfContainedSource } from './source.js'
import { querySpec } from './spec.js'
import { AddonWakeUps, type WakeUps } from './wake-ups.js'
import type { Window } from './window.js'

/** A read that waits for the engine. `fail` ends it when the store closes. */
export interface WaitingRead {
  fail(error: unknown): void
}

/** The interval at which a session checks whether a compaction has replaced files. */
const CHECK_FILES_MS = 2000
/** A session also checks after this many reads. The check costs as much as a short read. */
const CHECK_FILES_READS = 16

/** The size of the buffer for inline results. An inline read fills at most half of it. */
export const INLINE_RESULT_BYTES = 128 << 10

/** The size of a session's first slab. A store that lives for one test needs no more. */
const FIRST_SLAB_BYTES = 8 << 10

/** All sessions share this, because a result is copied before the next read begins. */
let answer: Uint8Array | undefined

const doNothing = (): void => {}

export class Session {
  /** The directory; undefined for a store in memory. */
  readonly path: string | undefined
  /** Wakes followers of the log. */
  readonly wakeUps: WakeUps
  /** Whether batches include all that their events need. Otherwise events keep the store's files open for lookups. */
  readonly hasSelfContainedBatches: boolean
  /** Set on a node. Resolves when the node has applied everything that the journal had at the time of the call. */
  catchUp: ((purpose?: 'read') => Promise<void>) | undefined
  /** Set where reads do not catch up: in a server, which does so once for each request, and to inspect one copy. */
  readsOwnCopy = false
  /** An earlier result of `removalsOf()`. It saves a read from asking the engine before it begins. */
  knownRemovals = 0
  /** Set with `useHook()`. */
  hook: PayloadHook | undefined
  readonly health = new Health()
  /** Limits the store's reads on the thread pool. It is undefined in a client, whose server limits them. */
  readonly turns: ReadTurns | undefined
  readonly #native: Engine
  readonly #addon: NativeStore | undefined
  readonly #selfContainedSource: BatchSource | undefined
  readonly #decoding: Decoding
  // Holds reads only while they wait, so that an iterator that was dropped can be collected.
  readonly #waiting = new Set<WaitingRead>()
  #closed = false
  #source: SharedSource | undefined
  /** Looks up the links from which checkpoints are made, and works even after the store is closed. */
  #linkSource: NativeSource | undefined
  readonly #holders = new Set<Weak<FileHolder>>()
  readonly #timer: NodeJS.Timeout | undefined
  /** The buffer that inline results are copied into, and the number of its bytes in use. */
  #slab: Uint8Array | undefined
  #usedBytes = 0
  #points: PointReads | undefined
  #reads = 0
  /** The highest position that `noteRead()` has received. */
  #readUpTo = -1

  /** A remote engine must be passed together with its own `wakeUps`. */
  constructor(native: NativeStore, upcast?: Conversion, path?: string)
  constructor(native: Engine, upcast: Conversion | undefined, path: undefined, wakeUps: WakeUps)
  constructor(native: Engine, upcast?: Conversion, path?: string, wakeUps?: WakeUps) {
    this.path = path
    this.#native = native
    this.#addon = wakeUps === undefined ? (native as NativeStore) : undefined
    this.wakeUps = wakeUps ?? new AddonWakeUps(native as NativeStore)
    this.turns = this.#addon && new ReadTurns(true)
    this.#decoding = { conversions: new KnownConversions(upcast), envelopes: undefined }
    // Windows cannot remove files that are in use, so events must not keep any.
    this.hasSelfContainedBatches =
      this.#addon === undefined || (platform === 'win32' && path !== undefined)
    this.#selfContainedSource = this.hasSelfContainedBatches
      ? selfContainedSource(this.#decoding)
      : undefined
    if (path !== undefined) this.#timer = Session.#checkFilesRegularly(weakRef(this))
  }

  /**
   * Polls for replaced files, because another thread or process may compact the store. The timer keeps neither the
   * session nor the process alive.
   */
  static #checkFilesRegularly(weak: Weak<Session>): NodeJS.Timeout {
    const timer = setInterval(() => {
      const session = weak.deref()
      if (session === undefined) clearInterval(timer)
      else void session.#releaseReplaced()
    }, CHECK_FILES_MS)
    return timer.unref()
  }

  async #releaseReplaced(): Promise<void> {
    // An error is ignored here, because the next read reports it.
    await this.#addon?.releaseReplaced()?.catch(() => {})
    for (const weak of this.#holders) if (weak.deref() === undefined) this.#holders.delete(weak)
    this.renewSource()
  }

  get conversions(): KnownConversions {
    return this.#decoding.conversions
  }

  /** Makes filters and events follow the conversions of another session. */
  protected followConversionsOf({ conversions }: Session): void {
    this.#decoding.conversions = conversions
  }

  /** The process's own options `formerly` and `upcast`. */
  get upcast(): Conversion | undefined {
    return this.conversions.own
  }

  /** Call this before the first read. */
  useHook(hook: PayloadHook): void {
    this.hook = hook
    this.#decoding.envelopes = hook.envelopes
  }

  /**
   * Call this before events up to a position are delivered. They may use a new name of a field, whose announcement this
   * process has not received yet.
   */
  noteRead(position: number): void {
    if (!(position > this.#readUpTo)) return
    this.#readUpTo = position
    this.hook?.refresh()
  }

  /** Translates a program's filters to filters on the stored payloads. Every call that takes filters begins with this, or with `toKeep()`. */
  onStored(filters: readonly CheckedFilter[], argument: string): readonly CheckedFilter[] {
    this.conversions.check(filters, argument, this.hook?.filters)
    return this.conversions.withAllNames(filters, argument, this.hook?.filters)
  }

  /**
   * Like `onStored()`, for the filters of a state, consumer or rule. They lack the names that only the store's record
   * has, so that another program's rename does not make them other filters. Each use adds those with `withOtherNames()`.
   */
  toKeep(filters: readonly CheckedFilter[], argument: string): readonly CheckedFilter[] {
    this.conversions.check(filters, argument, this.hook?.filters)
    return this.conversions.withOwnNames(filters, argument, this.hook?.filters)
  }

  /** Extends filters that were stored or are running to all names that their fields have now. */
  withOtherNames(filters: readonly CheckedFilter[], argument = 'filter'): readonly CheckedFilter[] {
    const all = this.conversions.withAllNames(filters, argument, this.hook?.filters)
    return this.hook?.filters?.withOtherNames(all, argument) ?? all
  }

  /** Packs a query for the events of filters that were stored or are running. */
  specOf(filters: readonly CheckedFilter[], window: Window = {}): Uint8Array {
    return querySpec(this.withOtherNames(filters), window, undefined)
  }

  /** Whether the program's reads first catch up with the journal. See current.ts. */
  get catchesUpToRead(): boolean {
    return this.health.hasCurrentReads && !this.readsOwnCopy
  }

  /** Whether the engine is reached over RPC. */
  get isRemote(): boolean {
    return this.#addon === undefined
  }

  get closed(): boolean {
    return this.#closed
  }

  /** Whether the cached deletion epoch equals this one, which means that no deletion or undeletion is known since. */
  isAtEpoch(deletionEpoch: number): boolean {
    return this.native.deletionEpoch === deletionEpoch
  }

  /** Throws ERR_CLOSED after close(). */
  refuseIfClosed(): void {
    if (this.#closed) throw closed()
  }

  /**
   * Returns a function that throws ERR_CHECKPOINT_DIVERGED if the log has been replaced since this call, for example by
   * a restore. An operation with several steps calls it between them, so that it does not mix events of two logs.
   */
  pinLog(): () => void {
    return this.#native.pinLog?.() ?? doNothing
  }

  /** The engine. Throws ERR_CLOSED after close(). */
  get native(): Engine {
    this.refuseIfClosed()
    return this.#native
  }

  /** The native store with all its methods. Use it only in code that runs where the store's files are. */
  get addon(): NativeStore {
    this.refuseIfClosed()
    return this.#addon as NativeStore
  }

  /** Whether segments that this process reads may be cold. */
  get hasCold(): boolean {
    return this.#addon?.hasCold === true
  }

  /** The source for the events of a read that begins now. */
  get source(): BatchSource {
    return this.#selfContainedSource ?? this.#shared()
  }

  /**
   * Returns a function that turns positions into checkpoints synchronously. That function returns undefined over RPC,
   * and also after close() if batches are self-contained.
   */
  checkpoints(): (position: number) => Checkpoint | undefined {
    if (!this.hasSelfContainedBatches) {
      if (this.#linkSource === undefined) {
        this.#linkSource = this.addon.source()
        this.#linkSource.keepNothing()
      }
      return checkpointsOf(this.#linkSource)
    }
    return (position) => {
      if (position < 0) return ''
      if (this.#closed || this.isRemote) return undefined
      try {
        return checkpointOf(position, this.addon.linkStart(position))
      } catch (error) {
        throw fromNative(error)
      }
    }
  }

  #shared(): SharedSource {
    this.#countRead()
    this.#source ??= new SharedSource(this.addon.source(), this.#decoding)
    return this.#source
  }

  /**
   * Switches to a new source if a compaction has replaced files. Events that were read earlier keep the old files open
   * until they are collected.
   */
  renewSource(): void {
    if (this.#source?.isOutdated !== true) return
    const retired = this.#source
    this.#source = undefined
    this.#points = undefined
    void retire(retired, [...this.#holders])
  }

  /** Registers a holder to be told when files are replaced. Returns a function that unregisters it. */
  addHolder(holder: FileHolder): () => void {
    if (this.hasSelfContainedBatches) return doNothing
    const weak = weakRef(holder)
    this.#holders.add(weak)
    return () => void this.#holders.delete(weak)
  }

  #countRead(): void {
    if (++this.#reads % CHECK_FILES_READS === 0) this.renewSource()
  }

  /** The synchronous reader of single events. Throws ERR_CLOSED after close(). */
  get points(): PointReads {
    this.#countRead()
    this.#points ??= new PointReads(this.addon.handle, this.source, this)
    return this.#points
  }

  /** Returns the checkpoint of the event at a position. -1 is the start of the log. */
  async checkpointAt(position: number): Promise<Checkpoint> {
    try {
      return position < 0 ? '' : checkpointOf(position, await this.native.linkStart(position))
    } catch (error) {
      throw fromNative(error)
    }
  }

  /** The buffer into which the engine writes inline results. */
  get answer(): Uint8Array {
    answer ??= new Uint8Array(INLINE_RESULT_BYTES)
    return answer
  }

  /**
   * Copies an inline result into a slab, so that it outlives the next read. A slab holds several results, and any
   * result fits in one of full size.
   */
  copyInlineResult(length: number): Uint8Array {
    // A slab whose memory was detached has no length, so it is replaced here too.
    if (this.#slab === undefined || this.#usedBytes + length > this.#slab.length) {
      const isFirst = this.#slab === undefined && length <= FIRST_SLAB_BYTES
      this.#slab = isFirst ? new Uint8Array(FIRST_SLAB_BYTES) : lendSlab()
      this.#usedBytes = 0
    }
    const bytes = this.#slab.subarray(this.#usedBytes, this.#usedBytes + length)
    bytes.set(this.answer.subarray(0, length))
    this.#usedBytes += Math.ceil(length / 8) * 8
    return bytes
  }

  /** Registers a pending read, so that close() can fail it. `done()` unregisters it. */
  wait(read: WaitingRead): void {
    this.#waiting.add(read)
  }

  done(read: WaitingRead): void {
    this.#waiting.delete(read)
  }

  /** Fails the waiting reads and refuses later ones. Returns the engine, which the caller must close. */
  close(): Engine {
    this.#closed = true
    clearInterval(this.#timer)
    this.#source = undefined
    this.#linkSource = undefined
    this.#slab = undefined
    this.#points = undefined
    const waiting = [...this.#waiting]
    this.#waiting.clear()
    for (const read of waiting) read.fail(closed())
    return this.#native
  }
}

function checkpointsOf(source: NativeSource): (position: number) => Checkpoint {
  return (position) => {
    try {
      return position < 0 ? '' : checkpointOf(position, source.linkStart(position))
    } catch (error) {
      throw fromNative(error)
    }
  }
}

/** Whether a read failed on a position that this node may not have reached yet, so that catching up could help. */
export function isAheadOfNode({ catchUp }: Session, thrown: unknown): boolean {
  if (catchUp === undefined) return false
  const error = fromNative(thrown)
  return hasCode(error, 'ERR_POSITION_AHEAD') || hasCode(error, 'ERR_CHECKPOINT_DIVERGED')
}

/** Returns the newest position, including everything that any process or node stored before this call. */
export async function newestPosition(session: Session): Promise<number> {
  await session.catchUp?.()
  const { native } = session
  if (native.askNewest !== undefined) return native.askNewest()
  if (!native.catchUpNow()) await native.head()
  return native.newest()
}
