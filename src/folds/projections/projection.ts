// Implements `project()`: a state in this process's memory that follows the log. Saving it is the job of
// state.ts.

import { inspect } from 'node:util'
import { positionOf } from '../../core/codec/checkpoint.js'
import type { StoreContext } from '../../core/context.js'
import { messageOf } from '../../core/errors/describe.js'
import { closed, projectionClosed } from '../../core/errors/errors.js'
import { withCallerStack } from '../../core/errors/rejection.js'
import { thisProcess } from '../../core/health/conditions.js'
import { bindAsyncContext } from '../../core/loop/context.js'
import { Mutex } from '../../core/loop/mutex.js'
import { isTemporary, longWait, Task } from '../../core/loop/task.js'
import { TIMEOUTS } from '../../core/loop/timeouts.js'
import { Waiters } from '../../core/loop/waiters.js'
import {
  formatFilters,
  formatForInspect,
  type InspectArguments,
} from '../../core/read/inspection.js'
import { readHead } from '../../core/read/single-events.js'
import { withoutSystemEvents } from '../../core/read/system-events.js'
import { waitUpTo } from '../../core/read/up-to.js'
import { type FollowedBatch, Follower } from '../../core/subscribe/follower.js'
import { followedFilters } from '../../core/subscribe/options.js'
import { strictMethods } from '../../core/validate/arity.js'
import { boolean, optionalSignal, readFields } from '../../core/validate/options.js'
import { progressListener } from '../../core/validate/progress.js'
import { dataKeys } from '../../personal/hook.js'
import { withheld } from '../../personal/read/impersonal.js'
import { noteLiveKeys } from '../../personal/read/key-use.js'
import { SkippedEvents } from '../../personal/read/skipped-events.js'
import type {
  Checkpoint,
  EventType,
  Fold,
  Projection,
  ProjectOptions,
  ReadonlyState,
  RecordedEvent,
} from '../../types/index.js'
import { hasErased, refreshKeys, type StateKeys, withKeysOf } from '../encrypted-states.js'
import { applyEvents, checkFold, initialOf } from '../fold.js'
import { type MatchInput, matchInputOf, type StateAtOffset } from '../input.js'
import { CatchUpProgress, type OnProgress } from './progress.js'
import { ProjectionState, titleOf } from './state.js'
import { StateViews } from './state-views.js'
import { stoppedProjections } from './stopped-projections.js'

const RETRY_MS = 500

/**
 * Why a projection stopped. `error` returns what `upTo()` rejects with, which after a normal close is a new error for
 * each caller.
 */
interface StopReason {
  readonly error: () => unknown
  readonly isFailure: boolean
}

export function project<S, E extends EventType>(
  context: StoreContext,
  fold: Fold<S, E>,
  over: unknown,
  options: unknown,
): Projection<S> {
  const checked = checkFold(fold)
  const filters = followedFilters(over, 'over')
  const given =
    options === undefined ? {} : readFields(options, 'options', ['signal', 'partial', 'onProgress'])
  const onProgress: OnProgress | undefined = progressListener(given.onProgress)
  const signal = optionalSignal(given.signal)
  const partial = boolean(given.partial ?? false, 'options.partial')
  context.session.refuseIfClosed()
  const input = matchInputOf<E>(context, filters, checked)
  input.isProjection = true
  input.skipped = new SkippedEvents(context.session)
  return new FoldProjection(context, checked, input, { signal, partial, onProgress })
}

class FoldProjection<S, E extends EventType> implements Projection<S> {
  readonly #stopped: Promise<void>
  readonly #context: StoreContext
  readonly #fold: Fold<S, E>
  readonly #input: MatchInput<E>
  readonly #saved: ProjectionState<S, E>
  #follower: Follower<E> | undefined
  #state: S
  /**
   * The data keys of the state's events. A rebuild replaces this object, so that a consumer's handler which has read
   * the former state still has that state's keys.
   */
  #content: { keys: StateKeys } = { keys: undefined }
  /** Set while the state is being rebuilt, as after a deletion or an erasure. No events are applied meanwhile. */
  #rebuilding: Promise<void> | undefined
  #rebuildFailure: { readonly error: unknown } | undefined
  /** Serialises the checks for deletions. */
  readonly #refreshing = new Mutex()
  readonly #partial: boolean
  #views = new StateViews()
  /** Whether `apply` has always returned the state that it was given, so that a program could keep its view. */
  #isChangedInPlace = true
  #position = -1
  /**
   * With a server, the checkpoint that the state depends on, which is normally that of its newest event. It is unknown
   * from the loading of a state until the next batch.
   */
  #dependsOn: Checkpoint | -1 | undefined = -1
  /** The number of expired events that the previous followers missed. A restore replaces the follower. */
  #missedBefore = 0
  /** False while events are being applied, and permanently if that fails, because an event may be half applied. */
  #isConsistent = true
  #isLive = false
  readonly #closing = new AbortController()
  #end: StopReason | undefined
  /** Whether the program will learn of a failure without a warning, or has already done so. */
  #isFailureReported = false
  /** The number of the program's calls of `upTo()` that are in progress. */
  #callers = 0
  /** The callers that are waiting for the state to include all events up to a position. */
  readonly #waiting = new Waiters<number, ReadonlyState<S>>()
  readonly #unregister: () => void
  /** Applies events in the async context in which the projection was created. */
  readonly #apply = bindAsyncContext(applyEvents<S, E>)

  constructor(
    context: StoreContext,
    fold: Fold<S, E>,
    input: MatchInput<E>,
    options: ProjectOptions,
  ) {
    this.#context = context
    this.#fold = fold
    this.#input = input
    this.#partial = options.partial === true
    this.#state = initialOf(fold, input)
    this.#unregister = context.shutdown.add('projections', () => this.close())
    const progressing = {
      position: () => this.#position,
      current: () => this.#current(),
      reach: (position: number) => this.#reach(position, false),
      refresh: () => this.#refresh(),
    }
    this.#saved = new ProjectionState(context, fold, input, progressing, this.#partial)
    stoppedProjections(context).noteStarted(() => this.#id)
    this.#stopped = this.#run(options)
    // The error is reported in other ways too, so it must not count as an unhandled rejection.
    this.#stopped.catch(() => {})
  }

  get stopped(): Promise<void> {
    this.#isFailureReported = true
    return this.#stopped
  }

  #noteUse(): void {
    if (this.#input.hasPlaintext) noteLiveKeys(this.#content)
  }

  get state(): ReadonlyState<S> {
    this.#noteUse()
    // After a failure, an event may be half applied.
    if (this.#end?.isFailure) throw this.#end.error()
    return this.#views.of(this.#state)
  }

  get position(): number {
    return this.#position
  }

  get missed(): number {
    const missed = this.#missedBefore + (this.#follower?.missed.upTo(this.#position) ?? 0)
    return (this.#partial ? missed : 0) + (this.#input.skipped?.count ?? 0)
  }

  get live(): boolean {
    return this.#isLive && this.#follower?.isConnected === true
  }

  async upTo(target?: unknown, options?: unknown): Promise<ReadonlyState<S>> {
    this.#callers++
    try {
      return await waitUpTo(this.#context.session, target, options, (position, signal) =>
        this.#upTo(position, signal),
      )
    } catch (error) {
      const failure = this.#end?.isFailure ? { error: this.#end.error() } : this.#rebuildFailure
      this.#isFailureReported ||= failure !== undefined && error === failure.error
      throw error
    } finally {
      this.#callers--
      this.#logUnreportedFailure()
    }
  }

  async #upTo(upTo: number, signal: AbortSignal | undefined): Promise<ReadonlyState<S>> {
    // There is no event to wait for, but the projection must be registered with the retention rules before this
    // resolves.
    if (upTo < 0) await this.#saved.begun
    // Another process may have deleted events a moment ago.
    if (!this.#context.session.closed) this.#context.session.native.catchUpNow()
    if (!this.#saved.isAtEpoch) await this.#refresh()
    if (this.#content.keys !== undefined && this.#end === undefined)
      await refreshKeys(dataKeys(this.#context.session), this.#content.keys)
    try {
      return await this.#reach(upTo, true, signal)
    } finally {
      if (signal?.aborted) this.#unrefIfNoWaiters()
      this.#noteUse()
    }
  }

  /** Waits until the state includes a position. With `keepsAlive`, the wait keeps the process alive. */
  async #reach(upTo: number, keepsAlive: boolean, signal?: AbortSignal): Promise<ReadonlyState<S>> {
    while (this.#rebuilding !== undefined) await this.#rebuilding
    if (this.#position >= upTo) return this.state
    if (this.#end !== undefined) throw withCallerStack(this.#end.error(), this.upTo)
    const reached = this.#waiting.add(upTo, signal)
    if (keepsAlive) this.#follower?.ref()
    this.#follower?.setUrgent(true)
    return await reached
  }

  #current(): StateAtOffset<S> {
    if (!this.#isConsistent) throw new Error('apply() failed')
    return { state: this.#state, offset: this.#position, keys: this.#content.keys }
  }

  async close(): Promise<void> {
    this.#closing.abort(projectionClosed())
    this.#follower?.close()
    await this.#stopped.catch(() => {})
    stoppedProjections(this.#context).noteClosed(this)
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  [inspect.custom](...inspecting: InspectArguments): string {
    const fieldsOf = (): object => {
      const { position, live } = this
      const filters = formatFilters(this.#input.filters)
      const error = this.#end?.isFailure ? this.#end.error() : undefined
      return {
        name: this.#fold.name,
        filters,
        position,
        live,
        closed: this.#end !== undefined,
        error,
      }
    }
    return formatForInspect('Projection', fieldsOf, inspecting)
  }

  async #run(options: ProjectOptions): Promise<void> {
    const end = await this.#follow(options)
    // A failure needs no warning if the projection or the store was closing anyway.
    const { session, shutdown } = this.#context
    this.#isFailureReported ||= this.#closing.signal.aborted || session.closed || shutdown.isClosing
    this.#closing.abort()
    await this.#saved.end(end.isFailure ? end.error() : undefined)
    this.#stop(end)
    if (end.isFailure) this.#list(end, TIMEOUTS.longWait)
    this.#logUnreportedFailure()
    if (end.isFailure) throw end.error()
  }

  /**
   * Logs a failure at once if no caller has seen it. A program that keeps a reference to the state, or seldom reads it,
   * would otherwise never learn that the projection has stopped.
   */
  #logUnreportedFailure(): void {
    if (!this.#end?.isFailure || this.#isFailureReported || this.#callers > 0) return
    this.#isFailureReported = true
    this.#list(this.#end, 0)
  }

  #list(end: StopReason, logsAfterMs: number): void {
    const { name } = this.#fold
    const brief = `${titleOf(this.#fold)} has stopped in the ${thisProcess()}, and gets no new events. Reading its state throws the error that stopped it: fix the cause, close it, and call project() again.`
    const message = `${brief} Its error: ${(this.#input.hasPlaintext ? withheld : messageOf)(end.error())}`
    const problem = { code: 'PROJECTION_STOPPED', message, brief, ...(name && { name }) } as const
    stoppedProjections(this.#context).add(this, this.#id, problem, logsAfterMs)
  }

  /** Identifies the projection across restarts within this process. */
  get #id(): string {
    const filters = inspect(formatFilters(this.#input.filters), { depth: null })
    return `${this.#fold.name ?? this.#fold.apply} ${filters}`
  }

  async #follow({ signal, onProgress }: ProjectOptions): Promise<StopReason> {
    const { session } = this.#context
    const stopListening = dataKeys(session)?.onErased((key) => {
      if (this.#content.keys?.has(key)) this.#startRebuild()
    })
    let stopWatchingView: (() => void) | undefined
    let stopWatchingLog: (() => void) | undefined
    let stopWatchingAliases: (() => void) | undefined
    try {
      const saved = await this.#saved.begun
      if (saved !== undefined) this.#adopt(saved)
      this.#followFrom(this.#position, signal)
      stopWatchingLog = this.#context.access.onDiverged?.((error) =>
        this.#afterRestore(error, signal),
      )
      stopWatchingView = this.#context.access.onViewChanged?.(() => this.#startRebuild())
      stopWatchingAliases = session.conversions.watch(() => {
        if (this.#saved.isBeforeRename) this.#startRebuild()
      })
      if (this.#needsRebuild) this.#startRebuild()
      const progress = onProgress && new CatchUpProgress(await readHead(session), onProgress)
      for (;;) {
        const follower = this.#follower as Follower<E>
        const batch = await follower.next()
        while (this.#rebuilding !== undefined) await this.#rebuilding
        if (follower !== this.#follower) continue
        if (batch === undefined) break
        // Events have expired before they were applied. The rebuild fails, unless a saved state has them.
        if (!this.#partial && follower.missed.found > follower.missed.upTo(this.#position)) {
          this.#startRebuild()
          while (this.#rebuilding !== undefined) await this.#rebuilding
        }
        this.#applyBatch(batch)
        progress?.report(batch.events.length, batch.upTo)
        this.#saved.add(batch.events.length)
      }
      return this.#closedNormally()
    } catch (error) {
      if (this.#closing.signal.aborted && error === this.#closing.signal.reason)
        return this.#closedNormally()
      return { error: () => error, isFailure: !this.#isConsistent || signal?.aborted !== true }
    } finally {
      stopListening?.()
      stopWatchingView?.()
      stopWatchingLog?.()
      stopWatchingAliases?.()
    }
  }

  /** Whether an erasure or a rename has outdated a state while it was being loaded. */
  get #needsRebuild(): boolean {
    return hasErased(this.#content.keys) || this.#saved.isBeforeRename
  }

  #closedNormally(): StopReason {
    const { session, shutdown } = this.#context
    return {
      error: session.closed || shutdown.isClosing ? closed : projectionClosed,
      isFailure: false,
    }
  }

  /**
   * Rebuilds a state that has deleted events or an erased subject's data, lacks events, or was built under another token's
   * limits, or before a restore or a rename. If the rebuild fails, the projection fails.
   */
  #startRebuild(): void {
    const rebuild = async (): Promise<void> => {
      const waiting = longWait('A projection is waiting to rebuild its state.')
      const task = new Task({
        keeps: 'process',
        backoff: [RETRY_MS, RETRY_MS],
        waiting,
        listedIn: this.#context.session.health.conditions,
      })
      const { signal } = this.#closing
      const mayRetry = (error: unknown) => isTemporary(error) && !signal.aborted
      do {
        this.#adopt(await task.retry(() => this.#saved.rebuild(this.#partial, signal), mayRetry))
      } while (this.#needsRebuild)
      this.#rebuilding = undefined
    }
    if (this.#rebuilding !== undefined) return
    this.#rebuilding = rebuild()
    this.#rebuilding.catch((error: unknown) => {
      this.#rebuildFailure = { error }
      this.#follower?.close()
    })
  }

  /** Starts a rebuild if a deletion, redaction or undeletion has outdated the state. */
  #refresh(): Promise<void> {
    return this.#refreshing.run(async () => {
      // A rebuild that is under way may have begun before the deletion.
      while (this.#rebuilding !== undefined) await this.#rebuilding
      const isOver = () => this.#closing.signal.aborted || this.#context.session.closed
      if (isOver() || this.#saved.isAtEpoch || (await this.#saved.advanceEpoch())) return
      await this.#saved.begun
      if (this.#rebuilding !== undefined) await this.#rebuilding
      if (!isOver()) this.#startRebuild()
    })
  }

  /** Replaces the state. */
  #adopt({ state, offset, keys }: StateAtOffset<S>): void {
    const views = new StateViews()
    if (this.#isChangedInPlace) this.#views.handOver(this.#state, views, state)
    this.#views = views
    this.#state = state
    this.#position = offset
    this.#dependsOn = offset < 0 ? -1 : undefined
    this.#content = { keys }
  }

  /**
   * Resumes from the checkpoint that the state depends on, because after a restore the later positions may hold
   * different events. The new follower's first read fails if the log has lost that checkpoint too.
   */
  #afterRestore(error: () => Error, signal: AbortSignal | undefined): void {
    const [start, former] = [this.#dependsOn, this.#follower as Follower<E>]
    if (start === undefined || former.isStopped) return
    this.#position = positionOf(start)
    this.#isLive = false
    this.#missedBefore += former.missed.upTo(this.#position)
    this.#waiting.reject(error)
    former.close()
    this.#followFrom(start, signal)
  }

  #followFrom(start: Checkpoint | number, signal: AbortSignal | undefined): void {
    const { session } = this.#context
    const follower = new Follower<E>(
      session,
      this.#input.filters,
      start,
      signal,
      this.#fold.decrypt,
    )
    this.#follower = follower
    if (this.#closing.signal.aborted) follower.close()
    // A projection keeps the process alive only while a caller is waiting for it.
    if (this.#waiting.size === 0) follower.unref()
    follower.setUrgent(this.#waiting.size > 0)
  }

  #applyBatch(batch: FollowedBatch<E>): void {
    // A rebuilt state may be ahead of the follower.
    const isNew = ({ position }: RecordedEvent<E>): boolean => position > this.#position
    const wanted = withoutSystemEvents(batch.events, this.#input.filters)
    const [first] = wanted
    const events = first === undefined || isNew(first) ? wanted : wanted.filter(isNew)
    const upTo = Math.max(batch.upTo, this.#position)
    if (this.#context.access.mode === 'connected') {
      const ofBatch = batch.upTo === upTo ? batch.checkpoint : undefined
      this.#dependsOn = events.at(-1)?.checkpoint ?? this.#dependsOn ?? ofBatch
    }
    this.#isConsistent = false
    if (this.#input.hasPlaintext) this.#content.keys = withKeysOf(events, this.#content.keys)
    const next = this.#apply(this.#fold, this.#state, events, this.#input)
    this.#isChangedInPlace &&= next === this.#state
    this.#state = next
    this.#isConsistent = true
    this.#position = upTo
    this.#isLive = batch.live
    if (this.#waiting.size > 0)
      this.#waiting.resolve((position) => position <= upTo, this.#views.of(next))
    this.#unrefIfNoWaiters()
  }

  #unrefIfNoWaiters(): void {
    if (this.#waiting.size === 0) {
      this.#follower?.unref()
      this.#follower?.setUrgent(false)
    }
  }

  #stop(end: StopReason): void {
    this.#unregister()
    this.#end = end
    this.#isLive = false
    this.#follower?.close()
    this.#waiting.reject(end.error)
  }
}

strictMethods(FoldProjection.prototype, ['upTo', 'close'])
