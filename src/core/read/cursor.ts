// A cursor performs one read, up to the head that the log had when it started. It fetches packed batches from the engine,
// inline if that cannot block, and delivers their items in parts that fit the event loop's time budget. See
// docs/internals/read.md.

import type { EngineRead } from '../addon/binding.js'
import { closed, fromNative } from '../errors/errors.js'
import { rejectTraced } from '../errors/rejection.js'
import { channels, TracedRead } from '../health/telemetry.js'
import { offAbort, onAbort } from '../loop/abort.js'
import { now } from '../loop/platform.js'
import { noteAbortedWait, readsFromAfar } from '../loop/stalled-calls.js'
import { resultBudget } from '../loop/turn-budget.js'
import type { Confirmation } from '../payload-hook.js'
import { type BatchSource, type DecodedBatch, isLast } from './batch.js'
import { beforeRead, currentCalls } from './current.js'
import { type ReadStep, type ReadTurns, turnsOf } from './read-turns.js'
import { isAheadOfNode, type Session, type WaitingRead } from './session.js'
import { asSelfContained } from './spec.js'

/** The number of items that are delivered together. Reading all their fields takes half a millisecond. */
const PART_ITEMS = 512

/** The read that a reading describes. */
export interface ReadRequest<T> {
  readonly session: Session
  readonly limit: number | undefined
  readonly signal: AbortSignal | undefined
  /** Takes the place of the turns of the signal. */
  readonly turns?: ReadTurns | undefined
  /** Whether it is a read of the program, for which a node first catches up. */
  readonly isCurrent?: boolean | undefined
  /** Packs the request for the engine. The cursor may pass a different limit, as for `first()`. */
  spec(limit: number | undefined): Uint8Array
  /** `isShared` says that other readers get the same bytes. */
  decode(bytes: Uint8Array, source: BatchSource, isShared?: boolean): DecodedBatch<T>
  /** Prepares items for delivery, for example by attaching data keys. Returns a promise only if it has to wait. */
  readonly prepare?: ((items: readonly T[]) => Promise<void> | undefined) | undefined
  /**
   * Filters out false matches that the engine cannot detect, such as blind index matches of erased subjects. If this is
   * set, the cursor counts and applies the limit instead of the engine.
   */
  readonly select?: ((items: readonly T[], head: number) => Promise<T[]>) | undefined
  readonly confirm?: Confirmation | undefined
}

type Resolve = (value?: PromiseLike<never>) => void

/**
 * One read. Its calls must not overlap, and the first error ends it.
 *
 * A cursor is registered with its signal and its session only while it waits, so one that is abandoned in the middle of
 * a loop can be collected.
 */
export class Cursor<T> implements WaitingRead {
  readonly #request: ReadRequest<T>
  readonly #limit: number | undefined
  #native: EngineRead | undefined
  // The session's source. It is obtained before the read begins, so that it keeps every file that the events refer to.
  #shared: BatchSource | undefined
  #source: BatchSource | undefined
  #prefetched: Promise<Uint8Array | null> | undefined
  // Settles the call that waits for the engine.
  #waiter: Resolve | undefined
  // The batch that is being delivered.
  #batch: DecodedBatch<T> | undefined
  /** The number of items of `#batch` that were delivered. */
  #delivered = 0
  /** The number of parts of `#batch` that were delivered. */
  #part = 0
  #head = -1
  /** The number of items that may still be fetched from the engine. It is 0 after the last batch. */
  #left: number
  /** The number of items that may still be delivered after `select`. */
  #wanted: number
  #ended = false
  /** Whether the read has yet to catch up. */
  #isBehind: boolean
  /** Unset once it has been called. */
  #confirm: Confirmation | undefined
  readonly #traced: TracedRead | undefined

  /** When the current wait began. It is noted only for a read that has a signal. */
  #waitsSince = 0

  readonly #onAbort = (): void => {
    const { session, signal } = this.#request
    if (signal && readsFromAfar(session)) noteAbortedWait(signal, this.#waitsSince)
    this.fail(signal?.reason)
  }

  constructor(request: ReadRequest<T>, limit: number | undefined = request.limit) {
    this.#request = request
    this.#limit = request.select === undefined || limit === 0 ? limit : undefined
    this.#left = this.#limit ?? Number.POSITIVE_INFINITY
    this.#wanted = limit ?? Number.POSITIVE_INFINITY
    this.#isBehind = request.isCurrent === true && request.session.catchesUpToRead
    this.#confirm = request.confirm
    if (channels.read.hasSubscribers) this.#traced = new TracedRead(request.session.path)
  }

  /** Whether the read was stopped from outside, so that the next pull rejects. */
  get stopped(): boolean {
    const { session, signal } = this.#request
    return !this.#ended && (session.closed || signal?.aborted === true)
  }

  /**
   * Returns the next items, or undefined at the end. A long batch is delivered in parts, and the event loop can run
   * between them, because the caller may spend a long time on each item. The next batch is prefetched with the first
   * part.
   */
  pull(): Promise<T[] | undefined> {
    const { prepare, select } = this.#request
    if (select !== undefined) return this.#pullSelected(select)
    const pulling = this.#confirmed(this.#pull())
    return prepare === undefined ? pulling : pulling.then((items) => this.#prepared(items))
  }

  #confirmed<R>(answer: Promise<R>): Promise<R> {
    const confirm = this.#confirm
    if (confirm === undefined) return answer
    this.#confirm = undefined
    return answer.then((value) => {
      try {
        const checking = confirm()
        return checking === undefined ? value : this.#waitFor(checking, () => value)
      } catch (error) {
        this.#end(error)
        throw error
      }
    })
  }

  #prepared(items: T[] | undefined): Promise<T[] | undefined> | T[] | undefined {
    const prepared = items && this.#request.prepare?.(items)
    return prepared === undefined ? items : this.#waitFor(prepared, () => items)
  }

  #waitFor<V, R>(work: Promise<V>, map: (value: V) => R): Promise<R> {
    return this.#wait(() => {
      // If the check below throws, nothing awaits this promise.
      work.catch(() => {})
      this.#throwIfStopped()
      return work
    }, map)
  }

  async #pullSelected(select: NonNullable<ReadRequest<T>['select']>): Promise<T[] | undefined> {
    while (!this.#ended) {
      const items = await this.#confirmed(this.#pull())
      // `select` runs even without items, because it may have to reject the read.
      const all = await this.#waitFor(select(items ?? [], this.#head), (kept) => kept)
      if (!all?.length) continue
      const kept = await this.#prepared(all.slice(0, this.#wanted))
      this.#wanted -= all.length
      if (this.#wanted <= 0) this.cancel()
      return kept
    }
    return undefined
  }

  async #countSelected(): Promise<number> {
    let count = 0
    for (let items = await this.pull(); items; items = await this.pull()) count += items.length
    return count
  }

  #pull(): Promise<T[] | undefined> {
    if (this.#ended) return Promise.resolve(undefined)
    if (this.#batch !== undefined) return this.#pullPart(this.#batch)
    if (this.#left <= 0) return this.#endWith(undefined)
    if (this.#isBehind) return this.#catchUp().then(() => this.#pull())
    if (this.#native === undefined) {
      if (resultBudget.isSpent()) return resultBudget.nextTurn(this.#turns).then(() => this.#pull())
      try {
        const bytes = this.#readNow()
        if (bytes !== undefined) return Promise.resolve(this.#take(bytes))
      } catch (error) {
        this.#end(error)
        return Promise.reject(error)
      }
    }
    return this.#callEngine(
      (native) => {
        const next = this.#prefetched ?? this.#next(native)
        this.#prefetched = undefined
        return next
      },
      (bytes) => {
        if (!resultBudget.isSpent()) return this.#take(bytes)
        // Other reads whose batches arrived in this turn of the event loop have used up its time budget.
        return resultBudget.nextTurn(this.#turns).then(() => {
          if (this.#ended) return undefined
          this.#throwIfStopped()
          return this.#take(bytes)
        })
      },
    )
  }

  /** A client starts its read at once, because the server catches up for it. */
  #catchUp(): Promise<void> {
    const { session } = this.#request
    this.#isBehind = false
    const begin = async (): Promise<void> => {
      // An invalid filter is refused even during an outage.
      const spec = this.#spec()
      this.#native = currentCalls(session)?.read(spec)
      if (this.#native === undefined) await beforeRead(session)
    }
    return this.#wait(
      () => {
        this.#throwIfStopped()
        return begin()
      },
      () => {},
    )
  }

  #pullPart(batch: DecodedBatch<T>): Promise<T[] | undefined> {
    if (resultBudget.isSpent()) return resultBudget.nextTurn(this.#turns).then(() => this.#pull())
    try {
      this.#throwIfStopped()
      return Promise.resolve(this.#nextPart(batch))
    } catch (error) {
      this.#end(error)
      return Promise.reject(error)
    }
  }

  #nextPart(batch: DecodedBatch<T>): T[] {
    const from = this.#delivered
    const to = batch.parts?.[this.#part++]?.end ?? Math.min(from + PART_ITEMS, batch.count)
    this.#delivered = to
    this.#traced?.add(to - from)
    this.#batch = to < batch.count ? batch : undefined
    return batch.items(from, to)
  }

  /**
   * Returns the first batch if the engine can produce it without blocking. Otherwise the read starts asynchronously.
   */
  #readNow(): Uint8Array | undefined {
    this.#throwIfStopped()
    const { session } = this.#request
    const { native } = session
    if (native.readNow === undefined) return undefined
    this.#shared ??= session.source
    try {
      const length = native.readNow(this.#spec(), session.answer)
      const bytes = length < 0 ? undefined : session.copyInlineResult(length)
      if (bytes === undefined || !isLast(bytes)) this.#native = native.begun?.()
      return bytes
    } catch (error) {
      if (isAheadOfNode(session, error)) return undefined
      throw fromNative(error)
    }
  }

  /** Returns the first items of a batch, or undefined at the end. */
  #take(bytes: Uint8Array | null): T[] | undefined {
    if (bytes === null) {
      this.cancel()
      return undefined
    }
    this.#source ??= sourceOf(this.#shared ?? this.#request.session.source, this.#native)
    const batch = this.#request.decode(bytes, this.#source)
    const { count, last } = batch
    this.#accept(batch)
    // Start the turn's budget now, so that the time that the caller spends on these items counts.
    if (count > PART_ITEMS) resultBudget.start()
    // A follower's batch may be empty, and not the last one.
    if (count > 0 || !last) return this.#nextPart(batch)
    this.cancel()
    return undefined
  }

  #accept({ count, last, head }: DecodedBatch<T>): void {
    this.#head = head
    this.#request.session.noteRead(head)
    this.#left = last ? 0 : this.#left - count
    if (this.#left > 0) this.#prefetch()
    else this.#endNative()
    this.#delivered = 0
    this.#part = 0
  }

  /** Ends the engine's read, which keeps files open. */
  #endNative(): void {
    this.#native?.cancel()
    this.#native = undefined
  }

  get #turns(): ReadTurns | undefined {
    const { turns, signal, session } = this.#request
    return turns ?? turnsOf(signal) ?? session.turns
  }

  #inTurn<R>(step: ReadStep<R>): Promise<R> {
    const turns = this.#turns
    return turns === undefined ? (step(false) as Promise<R>) : turns.run(step)
  }

  #next(native: EngineRead): Promise<Uint8Array | null> {
    const step = () => this.#inTurn((isCold) => native.next(isCold))
    return this.#shared?.during?.(step) ?? step()
  }

  #prefetch(): void {
    this.#prefetched = this.#native && this.#next(this.#native)
    // The next pull reports a failed prefetch. If there is no next pull, that must not be an unhandled rejection.
    this.#prefetched?.then(undefined, () => {})
  }

  /** Continues a native read that was already started for this request. */
  adopt(native: EngineRead): this {
    this.#native = native
    return this
  }

  /** Starts with a batch that the caller already has. `rest` reads the remainder, unless that batch is the last. */
  beginWith(batch: DecodedBatch<T>, rest?: EngineRead): this {
    this.#native = rest
    // Setting the source marks the read as begun, so that `#callEngine()` does not restart it after an error.
    this.#source = this.#request.session.source
    this.#accept(batch)
    if (batch.count > 0) this.#batch = batch
    return this
  }

  count(): Promise<number> {
    if (this.#limit === 0) return this.#endWith(0)
    if (this.#request.select !== undefined) return this.#countSelected()
    return this.#confirmed(this.#count())
  }

  #count(): Promise<number> {
    if (this.#isBehind) return this.#catchUp().then(() => this.#count())
    if (resultBudget.isSpent()) return resultBudget.nextTurn(this.#turns).then(() => this.#count())
    try {
      const count = this.#countNow()
      if (Number.isNaN(count))
        return this.#callEngineOnce((native) => this.#inTurn((isCold) => native.count(isCold)))
      this.cancel()
      return Promise.resolve(count)
    } catch (error) {
      this.#end(error)
      return Promise.reject(error)
    }
  }

  #countNow(): number {
    this.#throwIfStopped()
    try {
      return this.#request.session.native.countNow?.(this.#spec()) ?? Number.NaN
    } catch (error) {
      if (isAheadOfNode(this.#request.session, error)) return Number.NaN
      throw fromNative(error)
    }
  }

  explain(): Promise<string> {
    if (this.#isBehind) return this.#catchUp().then(() => this.explain())
    return this.#callEngineOnce((native) => this.#inTurn(() => native.explain()))
  }

  /** The head that bounds this read, known when a pull has resolved; -1 if the log is empty. */
  get head(): number {
    return this.#head
  }

  /** Whether all items were delivered. */
  get hasEnded(): boolean {
    return this.#ended || (this.#left <= 0 && this.#batch === undefined)
  }

  /**
   * Ends the read. A pending pull resolves with undefined. Events that were delivered can still look up their links.
   */
  cancel(): void {
    this.#end(undefined)
  }

  #end(error: unknown): void {
    if (this.#ended) return
    this.#ended = true
    this.#traced?.end(error)
    this.#prefetched = undefined
    this.#batch = undefined
    this.#endNative()
    this.#stopWaiting()?.()
  }

  /** Ends the read, and rejects the pending call, if there is one. */
  fail(error: unknown): void {
    const waiter = this.#stopWaiting()
    this.#end(error)
    if (waiter !== undefined) rejectTraced(waiter, error)
  }

  #callEngineOnce<R>(call: (native: EngineRead) => Promise<R>): Promise<R> {
    return this.#callEngine(call, (value) => {
      this.cancel()
      return value
    })
  }

  /** Ends a read that has nothing to return. */
  #endWith<R>(value: R): Promise<R> {
    try {
      this.#throwIfStopped()
    } catch (error) {
      this.#end(error)
      return Promise.reject(error)
    }
    this.cancel()
    return Promise.resolve(value)
  }

  #throwIfStopped(): void {
    const { session, signal } = this.#request
    if (session.closed) throw closed()
    if (signal?.aborted) throw signal.reason
  }

  #spec(): Uint8Array {
    const spec = this.#request.spec(this.#limit)
    return this.#request.session.hasSelfContainedBatches ? asSelfContained(spec) : spec
  }

  #begin(): EngineRead {
    this.#throwIfStopped()
    this.#shared ??= this.#request.session.source
    try {
      this.#native ??= this.#request.session.native.read(this.#spec())
    } catch (error) {
      throw fromNative(error)
    }
    return this.#native
  }

  /** Starts the engine's read if necessary, calls one of its methods, and waits for the result. */
  #callEngine<V, R>(
    call: (native: EngineRead) => Promise<V>,
    map: (value: V) => R | Promise<R>,
  ): Promise<R> {
    return this.#wait(() => {
      const isFirstOnNode =
        this.#request.session.catchUp !== undefined && this.#source === undefined
      const first = call(this.#begin())
      return isFirstOnNode ? first.catch((error) => this.#retryAfterCatchUp(call, error)) : first
    }, map)
  }

  /** Waits for a result, unless the signal is aborted or the store closes first. */
  #wait<V, R>(begin: () => Promise<V>, map: (value: V) => R | Promise<R>): Promise<R> {
    return new Promise<R>((resolve) => {
      const answer = begin()
      const waiter = resolve as Resolve
      this.#waiter = waiter
      this.#request.session.wait(this)
      if (this.#request.signal !== undefined) this.#waitsSince = now()
      onAbort(this.#request.signal, this.#onAbort)
      answer.then(
        (value) => {
          if (this.#waiter !== waiter) return
          this.#stopWaiting()
          try {
            resolve(map(value))
          } catch (error) {
            this.#end(error)
            rejectTraced(waiter, fromNative(error))
          }
        },
        (error: unknown) => {
          if (this.#waiter === waiter) this.fail(fromNative(error))
        },
      )
    }).catch((error: unknown) => {
      this.#end(error)
      throw error
    })
  }

  /** If the read failed on a position that came from another node, waits for this node to catch up and restarts it. */
  async #retryAfterCatchUp<V>(
    call: (native: EngineRead) => Promise<V>,
    error: unknown,
  ): Promise<V> {
    const { session } = this.#request
    if (!isAheadOfNode(session, error)) throw error
    await session.catchUp?.()
    if (this.#ended) throw error
    this.#endNative()
    return call(this.#begin())
  }

  #stopWaiting(): Resolve | undefined {
    const waiter = this.#waiter
    if (waiter === undefined) return undefined
    this.#waiter = undefined
    this.#request.session.done(this)
    offAbort(this.#request.signal, this.#onAbort)
    return waiter
  }
}

/**
 * Returns the source for a read's events. Once any of them needs its previous link, later batches include these links.
 */
function sourceOf(source: BatchSource, native: EngineRead | undefined): BatchSource {
  if (native === undefined) return source
  return {
    texts: source.texts,
    upcast: source.upcast,
    envelopes: source.envelopes,
    text: (position, serial, reference) => source.text(position, serial, reference),
    event: (position) => source.event(position),
    previousLinks(positions) {
      native.wantPreviousLinks()
      return source.previousLinks(positions)
    },
  }
}

/** Reads all items that a cursor has left. */
export async function readAll<T>(cursor: Cursor<T>): Promise<T[]> {
  const first = await cursor.pull()
  if (first === undefined) return []
  if (cursor.hasEnded && !cursor.stopped) {
    cursor.cancel()
    return first
  }
  for (let items = await cursor.pull(); items !== undefined; items = await cursor.pull()) {
    for (const item of items) first.push(item)
  }
  return first
}
