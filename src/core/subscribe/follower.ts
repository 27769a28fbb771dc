// A follower delivers the matching events after a position, and then waits for new ones. Subscriptions, projections and
// consumers are all built on it. Catching up and following live use the same code, which alternates between reading and
// waiting, so the transition can neither skip nor repeat an event. See docs/internals/subscribe.md.

import type { Checkpoint, EventType, RecordedEvent } from '../../types/index.js'
import type { EngineRead } from '../addon/binding.js'
import { positionOf } from '../codec/checkpoint.js'
import { isVaultError } from '../codec/envelope-type.js'
import { fromNative, isBucketUnavailable, isWriterUnavailable } from '../errors/errors.js'
import { offAbort, onAbort } from '../loop/abort.js'
import { wait } from '../loop/platform.js'
import { isThenable } from '../loop/thenable.js'
import { type BatchPart, type DecodedBatch, type Gap, isLast } from '../read/batch.js'
import type { CheckedFilter } from '../read/checked-filter.js'
import { beforeRead } from '../read/current.js'
import { Cursor, type ReadRequest } from '../read/cursor.js'
import { eventRequest } from '../read/event-request.js'
import { MissedEvents } from '../read/missed.js'
import { type ReadTurns, turnsOf } from '../read/read-turns.js'
import type { FileHolder } from '../read/retiring.js'
import type { Session } from '../read/session.js'
import { allSpec, packedFilters, querySpec } from '../read/spec.js'
import type { Waiter } from '../read/wake-ups.js'
import { DeliveredBatches, type PackedBatch, packedBatchOf } from './delivered-batches.js'
import { SharedRead, type Sharer } from './shared-read.js'

const RETRY_MS = 500

/** An inclusive start: the position of the first event that may be delivered. */
export interface InclusiveStart {
  readonly from: number
}

/** Where to begin: after a position (-1 is the start of the log), after a checkpoint, or at a position. */
export type FollowStart = number | Checkpoint | InclusiveStart

export interface FollowedBatch<E extends EventType> {
  /** The next events. Empty if the position has advanced without a match, or when the follower first catches up. */
  readonly events: readonly RecordedEvent<E>[]
  /** Every match up to this position is in this batch or an earlier one. */
  readonly upTo: number
  /** That position as a checkpoint, if the batch was self-contained. */
  readonly checkpoint?: Checkpoint | undefined
  /** Whether this batch reached the end of the log when it was read. */
  readonly live: boolean
}

/** The parts of a store that find out where `'now'` is. */
export interface StartContext {
  readonly session: Session
  readonly order: {
    run<T>(work: (slot: { position(): Promise<number> }) => Promise<T>): Promise<T>
  }
}

/** Resolves `'now'` to the current head. The result is a promise if a server or a journal has to be asked. */
export function resolveStart(
  { session, order }: StartContext,
  start: FollowStart | 'now',
): FollowStart | Promise<number> {
  if (start !== 'now') return start
  const { native } = session
  // The store's later appends are held back meanwhile, so that they come after the start.
  const asked = session.catchesUpToRead
    ? order.run(async (slot) => {
        await beforeRead(session)
        return slot.position()
      })
    : native.askNewest?.()
  // The caller may fail for another reason before it awaits this.
  asked?.catch(() => {})
  return asked ?? native.newest()
}

/** Converts any start to an exclusive one. */
export function checkpointBefore(start: FollowStart): number | Checkpoint {
  return typeof start === 'object' ? start.from - 1 : start
}

/**
 * Calls of `next()` must not overlap. An error ends the follower.
 *
 * A batch ends on an append boundary, unless one append is larger than a batch. The position moves past a batch only
 * when the next one is requested. A batch that arrives after the follower has ended is dropped.
 */
export class Follower<E extends EventType> implements Waiter, Sharer, FileHolder {
  readonly id: number
  /** The filters are replaced when the store learns another name of a field. */
  filters: readonly CheckedFilter[]
  /** Counts the matching events that the follower skips, because retention rules had hidden them. */
  readonly missed = new MissedEvents()
  readonly #session: Session
  readonly #request: ReadRequest<RecordedEvent<E>>
  readonly #decodeEvents: ReadRequest<RecordedEvent<E>>['decode']
  /** Applied here rather than by the cursor, because a batch must be delivered even if all its events are dropped. */
  #select: ReadRequest<RecordedEvent<E>>['select']
  readonly #signal: AbortSignal | undefined
  /** The current position. If it starts as a checkpoint, the first read verifies that against the log. */
  #checkpoint: number | Checkpoint
  /** The inclusive start, if there is one. The first read checks it against the log. */
  #first: InclusiveStart | undefined
  /** The pending request for the head of a server or a cluster, if the follower starts at `'now'`. */
  #starting: Promise<number> | undefined
  /**
   * The position after the last delivered batch, which becomes current when the next is requested. With a server it is
   * a checkpoint, because the next response may come from a store that was restored from a backup.
   */
  #nextCheckpoint: number | Checkpoint | undefined
  #cursor: Cursor<RecordedEvent<E>> | undefined
  /** The parts of the cursor's current batch. `#delivered` counts those that were returned. */
  #parts: readonly BatchPart[] = []
  #delivered = 0
  #gaps: readonly Gap[] = []
  /** Whether the current batch has reached the end of the log. */
  #isAtEnd = false
  #sharesReads = false
  /** The packed filters as text, by which it finds the followers with the same ones. */
  #filtersKey: string | undefined
  /** The read that it is waiting for. */
  #sharedRead: SharedRead | undefined
  /** Whether it has shared its current batch, so that others will need the same next one. */
  #isInStep = false
  /** The events with which a shared read has just ended its wait. */
  #taken: readonly RecordedEvent<E>[] | undefined
  readonly #batches = new DeliveredBatches()
  #isReading = false
  /** Whether a compaction replaced files during the current read. */
  #mustRelease = false
  readonly #removeHolder: () => void
  readonly #stopWatching: (() => void) | undefined
  /** The error that `next()` throws once a new declaration of personal data would make the filters miss events. */
  #filterError: unknown
  /** True after the filters were replaced, until `#restart()` has discarded the read that used the old filters. */
  #filtersChanged = false
  #isLive = false
  #isClosed = false
  #keepsAlive = true
  #notifyAt = -1
  #isUrgent = false
  /** Resolves the promise of `#wait()`. It is set only while the follower is waiting. */
  #endWait: ((hasEvents: boolean) => void) | undefined

  constructor(
    session: Session,
    filters: readonly CheckedFilter[],
    given: FollowStart | Promise<number>,
    signal?: AbortSignal,
    decrypt?: boolean,
  ) {
    this.id = session.wakeUps.newId()
    this.filters = filters
    this.#session = session
    this.#select = session.hook?.filters?.selectionFor(filters)
    this.#signal = signal
    this.#removeHolder = session.addHolder(this)
    this.#stopWatching = session.hook?.watchFilters(
      filters,
      (renamed) => {
        this.filters = renamed
        this.#filtersChanged = true
        this.#stopWaiting()
      },
      (error) => {
        this.#filterError = error
        this.#stopWaiting()
      },
    )
    const start = isThenable(given) ? session.native.newest() : given
    this.#starting = isThenable(given) ? given : undefined
    this.#first = typeof start === 'object' ? start : undefined
    this.#checkpoint = checkpointBefore(start)
    const isEverything = filters.some((filter) => Object.keys(filter).length === 0)
    const request = eventRequest<E>(session, { decrypt, ...(signal && { signal }) }, () => {
      const window = { ...(this.#first ?? { after: this.#checkpoint }), follows: true }
      return isEverything ? allSpec(window, undefined) : querySpec(this.filters, window, undefined)
    })
    this.#decodeEvents = request.decode
    this.#request = {
      ...request,
      decode: (bytes, source) => this.#decode(packedBatchOf(bytes, source, session.hasCold), false),
    }
  }

  #decode(batch: PackedBatch, isShared: boolean): DecodedBatch<RecordedEvent<E>> {
    const { bytes, source, parts } = batch
    this.#parts = parts
    this.#gaps = batch.gaps
    this.#delivered = 0
    this.#isAtEnd = isLast(bytes)
    this.#isInStep = isShared
    this.#batches.add(batch)
    const { count, head, items } = this.#decodeEvents(bytes, source, isShared)
    // A shared read ends with its first batch.
    return { count, head, items, parts, last: isShared || this.#isAtEnd }
  }

  /** Lets it share live reads with other such followers of its session. It must not be made urgent then. */
  sharingReads(): this {
    this.#sharesReads = true
    return this
  }

  /** Every match up to this position was delivered, or precedes the start. */
  get position(): number {
    if (this.#endWait !== undefined)
      this.#advanceTo(this.#sharedRead?.position ?? this.#session.wakeUps.upTo)
    return positionOf(this.#checkpoint)
  }

  get turns(): ReadTurns | undefined {
    return turnsOf(this.#signal)
  }

  /** Whether the store is receiving other writers' events. */
  get isConnected(): boolean {
    return this.#session.health.problem === undefined
  }

  /** Whether the follower was closed or aborted, even if `next()` has not reported that yet. */
  get isStopped(): boolean {
    return this.#isClosed || this.#session.closed || this.#signal?.aborted === true
  }

  get notifyAt(): number {
    return this.#notifyAt
  }

  get isUrgent(): boolean {
    return this.#isUrgent
  }

  /**
   * Set this while a caller waits for the position to advance. `next()` then returns empty batches at once, instead of
   * within 10 ms.
   */
  setUrgent(isUrgent: boolean): void {
    if (this.#isUrgent === isUrgent) return
    this.#isUrgent = isUrgent
    this.#session.wakeUps.updatePosition(this)
  }

  /**
   * Waits for the next batch. Returns undefined once the follower or the store is closed. While nothing matches, it
   * returns an empty batch each time the log has grown by `idleEvents`.
   */
  async next(idleEvents = 1): Promise<FollowedBatch<E> | undefined> {
    try {
      if (this.#starting !== undefined) this.#checkpoint = await this.#starting
      this.#starting = undefined
      while (!this.#isClosed && !this.#session.closed) {
        this.#signal?.throwIfAborted()
        if (this.#filterError !== undefined) throw this.#filterError
        if (this.#session.hook?.filters?.hasUnchecked(this.filters)) {
          await wait(RETRY_MS)
          continue
        }
        if (this.#filtersChanged) this.#restart()
        this.#checkpoint = this.#nextCheckpoint ?? this.#checkpoint
        this.#nextCheckpoint = undefined
        this.#notifyAt = this.#isLive ? positionOf(this.#checkpoint) + idleEvents : -1
        const mayWait = this.#isLive || (this.#isInStep && this.#cursor === undefined)
        const hasEvents = !mayWait || (await this.#wait())
        const taken = this.#taken
        this.#taken = undefined
        if (this.#filtersChanged) continue
        const batch = hasEvents
          ? taken
            ? this.#accept(taken, true)
            : await this.#read()
          : { events: [], upTo: this.position, live: true }
        if (batch === undefined || this.isStopped || this.#filterError !== undefined) continue
        if (batch.events.length > 0 || !batch.live || batch.upTo >= this.#notifyAt) return batch
      }
      return undefined
    } catch (error) {
      if (this.#isClosed || this.#session.closed) return undefined
      this.close()
      throw fromNative(error)
    }
  }

  /** Discards the current read, so that the next one starts from the same position with the new filters. */
  #restart(): void {
    this.#filtersChanged = false
    this.#filtersKey = undefined
    this.#select = this.#session.hook?.filters?.selectionFor(this.filters)
    this.#endCursor()
    this.#isLive = false
  }

  /** Makes waiting keep the process alive, which is the default. */
  ref(): void {
    if (!this.#keepsAlive && this.#endWait !== undefined) this.#session.wakeUps.keepProcessAlive()
    this.#keepsAlive = true
  }

  unref(): void {
    if (this.#keepsAlive && this.#endWait !== undefined) this.#session.wakeUps.release()
    this.#keepsAlive = false
  }

  close(): void {
    this.#isClosed = true
    this.setUrgent(false)
    this.#endCursor()
    this.#stopWaiting()
    this.#removeHolder()
    this.#stopWatching?.()
    this.#session.health.resume(this)
  }

  /**
   * Releases replaced files, because a follower may be idle for days. The rest of its current batch will be read again.
   */
  releaseFiles(): void {
    this.#mustRelease = this.#isReading
    if (this.#isReading) return
    this.#endCursor()
    this.#batches.outdate()
  }

  async detachEvents(): Promise<boolean> {
    return !this.#mustRelease && (await this.#batches.detach())
  }

  /**
   * Resolves with true when there are events. Resolves with false if only the position moved, or on an abort or a
   * close.
   */
  #wait(): Promise<boolean> {
    const { wakeUps } = this.#session
    if (!(this.#sharesReads ? this.#joinRead() : this.#register())) return Promise.resolve(true)
    return new Promise((resolve) => {
      this.#endWait = resolve
      if (this.#keepsAlive) wakeUps.keepProcessAlive()
      this.#session.wait(this)
      onAbort(this.#signal, this.#stopWaiting)
      if (!this.#areFiltersCurrent()) this.#stopWaiting()
      else if (this.#sharedRead === undefined) wakeUps.updatePosition(this)
    })
  }

  /** Like `#joinRead()`, it returns false if the follower has to read before it can wait. */
  #register(): boolean {
    const upTo = this.#session.wakeUps.wait(this, this.#request.spec(undefined))
    this.#advanceTo(upTo)
    return !Number.isNaN(upTo)
  }

  #joinRead(): boolean {
    this.#filtersKey ??= Buffer.from(packedFilters(this.filters)).toString('latin1')
    const key = `${this.#checkpoint} ${this.#notifyAt} ${this.#filtersKey}`
    this.#sharedRead = SharedRead.join(this.#session, key, this, this.#isLive, this.#isInStep)
    this.#isInStep = false
    return this.#sharedRead !== undefined
  }

  specAfter(upTo: number): Uint8Array {
    this.#advanceTo(upTo)
    return this.#request.spec(undefined)
  }

  take(upTo: number, batch: PackedBatch): void {
    const decoded = this.#decode(batch, true)
    // A cursor divides a batch into parts, and waits for keys. Most live batches need neither.
    if (batch.parts.length === 1 && (this.#request.prepare ?? this.#select) === undefined)
      this.#taken = decoded.items(0, decoded.count)
    else this.#cursor = new Cursor(this.#request).beginWith(decoded)
    this.wake(upTo, true)
  }

  #advanceTo(position: number): void {
    if (position > positionOf(this.#checkpoint) && this.#areFiltersCurrent())
      this.#checkpoint = position
  }

  /** Adopts the newest declaration first, because the engine may have searched events that were stored under it. */
  #areFiltersCurrent(): boolean {
    if (this.#stopWatching === undefined) return true
    this.#session.hook?.refresh()
    return !this.#filtersChanged && this.#filterError === undefined
  }

  wake(upTo: number, hasEvents: boolean, read?: EngineRead): void {
    this.#advanceTo(upTo)
    if (read !== undefined) this.#cursor = new Cursor(this.#request).adopt(read)
    const endWait = this.#endWait
    if (endWait === undefined) return
    this.#endWait = this.#sharedRead = undefined
    if (this.#keepsAlive) this.#session.wakeUps.release()
    this.#session.done(this)
    offAbort(this.#signal, this.#stopWaiting)
    endWait(hasEvents)
  }

  /** Ends the wait when the store closes. */
  fail(): void {
    this.#stopWaiting()
  }

  readonly #stopWaiting = (): void => {
    if (this.#endWait === undefined) return
    const upTo = this.position
    if (this.#sharedRead === undefined) this.#session.wakeUps.stop(this)
    else this.#sharedRead.leave(this)
    this.wake(upTo, false)
  }

  /** Returns undefined if the follower has ended meanwhile, or has to read again. */
  async #read(): Promise<FollowedBatch<E> | undefined> {
    if (this.isStopped) return undefined
    this.#cursor ??= new Cursor(this.#request)
    const cursor = this.#cursor
    let events: readonly RecordedEvent<E>[]
    this.#isReading = true
    try {
      events = (await cursor.pull()) ?? []
      if (this.#select !== undefined) events = await this.#select(events, cursor.head)
    } catch (error) {
      if (!isBucketUnavailable(error) && !(isVaultError(error) && isWriterUnavailable(error)))
        throw error
      // A follower retries during an outage of the bucket or the vault, as it does during an outage of its server. Only
      // the bucket's outage is reported here, because the vault's connection reports its own.
      if (isBucketUnavailable(error) && !this.isStopped) this.#session.health.stall(this, error)
      this.#endCursor()
      this.#isLive = false
      await wait(RETRY_MS)
      return undefined
    } finally {
      this.#isReading = false
    }
    return this.#accept(events, cursor.hasEnded)
  }

  /** Takes the events of the current batch's next part. `hasEnded` says that their read has no more. */
  #accept(events: readonly RecordedEvent<E>[], hasEnded: boolean): FollowedBatch<E> | undefined {
    this.#session.health.resume(this)
    if (this.isStopped || !this.#areFiltersCurrent()) return undefined
    this.#first = undefined
    const { upTo = this.position, checkpoint } = this.#parts[this.#delivered++] ?? {}
    this.#nextCheckpoint = (this.#session.isRemote && checkpoint) || upTo
    if (this.#gaps.length > 0) {
      this.missed.add(this.#gaps.filter(({ last }) => last <= upTo))
      this.#gaps = this.#gaps.filter(({ last }) => last > upTo)
    }
    this.#isLive = hasEnded && (this.#isAtEnd || !this.#isInStep)
    if (hasEnded) this.#endCursor()
    if (this.#mustRelease) this.releaseFiles()
    return { events, upTo, checkpoint, live: this.#isLive }
  }

  #endCursor(): void {
    this.#cursor?.cancel()
    this.#cursor = undefined
  }
}
