// The main loop of a projection into another database. It applies events while this process has the lease, and
// otherwise watches the checkpoint. No other code queries the database, so the projection's queries never overlap.

import { bucketDurability, confirmingTask, mayConfirmLater } from '../../bucket/store/durability.js'
import { checkStart } from '../../consumers/run/start.js'
import { SYNC } from '../../core/calls/declared.js'
import { positionOf } from '../../core/codec/checkpoint.js'
import type { StoreContext } from '../../core/context.js'
import { isLogReplaced } from '../../core/errors/error-data.js'
import { hasCode } from '../../core/errors/errors.js'
import { onAbort } from '../../core/loop/abort.js'
import { clearInterval, now, setInterval } from '../../core/loop/platform.js'
import { isTemporary, longWait, Task } from '../../core/loop/task.js'
import { TIMEOUTS } from '../../core/loop/timeouts.js'
import { checkpointAt } from '../../core/read/by-position.js'
import { LogQuery } from '../../core/read/query.js'
import { readHead } from '../../core/read/single-events.js'
import { withoutSystemEvents } from '../../core/read/system-events.js'
import { subscribe } from '../../core/subscribe/subscription.js'
import { CatchUpProgress } from '../../folds/projections/progress.js'
import { dataKeys } from '../../personal/hook.js'
import type { Checkpoint, RecordedEvent } from '../../types/index.js'
import type { ProgramFault } from '../statements/target.js'
import { register, unregister } from './duplicate-names.js'
import { diverged, eventsExpired } from './errors.js'
import { ProjectionFailures } from './failures.js'
import { type LeaseHolder, ProjectionLease, type RunnerStatus } from './lease.js'
import { MatchChanges } from './match-changes.js'
import type { ProjectionDefinition } from './options.js'
import { readTables } from './records.js'
import type { Replays } from './replays.js'
import { type Tables, TargetFailure } from './tables.js'

/** How often an idle process reads the checkpoint, to notice a higher revision or a restored database. */
export const POLL_MS = 1000
/**
 * While `upTo()` is waiting, a standby reads the checkpoint more often, at intervals that double from `first` to
 * `longest`.
 */
const WAITING_POLL_MS = { first: 2, longest: 100 }

type Batches = AsyncIterator<readonly RecordedEvent[], undefined>

/** A call of `replay()`. */
export interface ReplayRequest {
  readonly entity: string
  readonly partial: boolean
  resolve(): void
  reject(error: unknown): void
}

export class Runner implements LeaseHolder {
  readonly filters: ProjectionDefinition['filters']
  /** Resolves when the tables are ready, and this process has the lease or is on standby. */
  readonly begun: Promise<void>
  /** The name of the lease, under which the projection is listed among the consumers. */
  consumer = ''
  /** Why `run()` has rejected, without personal data. */
  stopMessage: string | undefined
  readonly task: Task
  /** The requests that wait for their transaction, oldest first. */
  readonly requests: ReplayRequest[] = []
  /** A mistake of the program, which stops the projection as soon as no transaction is open. */
  fault: ProgramFault | undefined
  readonly #confirming: Task
  #refuseOtherLog = (): void => {}
  readonly #context: StoreContext
  readonly #definition: ProjectionDefinition
  readonly #tables: Tables
  readonly #failures: ProjectionFailures
  readonly #matches: MatchChanges
  readonly #replays: Replays
  /** Whether to look for deletions and erasures without waiting for the next poll. */
  #mustLook = false
  #lookedAt = 0
  #lease: ProjectionLease | undefined
  #progress: CatchUpProgress | undefined
  #noteBegun: (() => void) | undefined
  /** The checkpoint and marks at which this standby has seen work waiting, and since when. */
  #backlog: { readonly at: string; readonly since: number } | undefined
  /** Whether this standby is applying events without the lease. See `TIMEOUTS.stepIn`. */
  #isSteppingIn = false
  /**
   * The position up to which the log has been scanned. No event between the checkpoint and this position matches the
   * filters.
   */
  #scannedUpTo = -1
  #isLive = false
  /** The events up to this position are known to be on disk. */
  #synced = -1
  #pollMs = POLL_MS
  /** How many of the skipped undecryptable events are already included in `lease.missed`. */
  #skippedCounted = 0
  /** Whether the checkpoint has yet to be compared with the log. */
  #mustCheck = true

  constructor(
    context: StoreContext,
    definition: ProjectionDefinition,
    tables: Tables,
    replays: Replays,
  ) {
    this.filters = definition.filters
    this.#context = context
    this.#definition = definition
    this.#tables = tables
    this.#replays = replays
    this.#matches = new MatchChanges(context, definition, tables)
    this.#failures = new ProjectionFailures(definition, dataKeys(context.session))
    // The task uses the system's clock, because it waits for another database.
    this.task = new Task({
      backoff: [POLL_MS, POLL_MS],
      waiting: longWait(`The projection '${definition.name}' is waiting for the store.`),
      onFailure: ({ error }) => (isTemporary(error) ? undefined : Promise.reject(error)),
    })
    this.#confirming = confirmingTask(`The projection '${definition.name}'`)
    onAbort(this.task.signal, () => this.#confirming.stop())
    onAbort(this.task.signal, () => unregister(context, definition))
    this.begun = new Promise((resolve) => {
      this.#noteBegun = resolve
    })
  }

  get isActive(): boolean {
    return (this.#lease?.isHeld === true || this.#isSteppingIn) && !this.#tables.isClosing
  }

  get isLive(): boolean {
    return this.isActive && this.#isLive && this.#context.session.health.problem === undefined
  }

  status(): RunnerStatus {
    const position = Math.max(this.#tables.position, this.#scannedUpTo)
    const plainAt = this.#tables.rowUse?.plainAt(this.#tables.state)
    return { position, plainAt, tables: this.#replays.status(), failure: this.#failures.newest }
  }

  inherit(plainAt: string | undefined): void {
    const { rowUse } = this.#tables
    if (rowUse) rowUse.inherited = plainAt
  }

  problem(): string | undefined {
    return this.#confirming.status ?? this.task.status ?? this.#longWait()
  }

  /** Describes a call to the database that has neither failed nor returned for a long time. */
  #longWait(): string | undefined {
    const { pending } = this.#tables
    if (pending === undefined || now() - pending.since < TIMEOUTS.longWait) return undefined
    const cause = pending.hasBegunWork
      ? 'Its transaction is still running: look for a slow statement or a lock, and check that reset() and apply() run every statement on their first argument.'
      : 'Check that the database answers, and that the pool has a free connection: a request that holds one while it awaits upTo() can keep the projection from getting any.'
    return `The projection '${this.#definition.name}' has waited for its database for over ${TIMEOUTS.longWait / 1000} seconds. ${cause}`
  }

  replaceMessage(substitute: string): void {
    this.#failures.replaceMessage(substitute)
  }

  onChange(): void {
    this.task.wake()
  }

  hurry(): void {
    this.#mustLook = true
    // A wake-up would cut short the backoff after a failure, also after that of a transaction which is under way.
    if (this.#failures.count === 0 && !this.#tables.pending?.hasBegunWork) this.task.wake()
  }

  onFault(fault: ProgramFault): void {
    if (!this.fault?.hasLostWrite) this.fault = fault
    this.task.wake()
  }

  /** Sets whether an `upTo()` is waiting, in which case a standby reads the checkpoint more often. */
  setAwaited(isAwaited: boolean): void {
    this.#pollMs = isAwaited ? WAITING_POLL_MS.first : POLL_MS
    if (isAwaited && !this.isActive && this.#failures.count === 0) this.task.wake()
  }

  /** Runs until the projection closes. Rejects with any error that a retry cannot fix. */
  async run(): Promise<void> {
    const reports = setInterval(() => this.#lease?.report(), POLL_MS).unref()
    try {
      const { onProgress } = this.#definition
      this.#progress =
        onProgress && new CatchUpProgress(await readHead(this.#context.session), onProgress)
      await this.task.run(() => this.#round().catch((error) => this.#pauseAfter(error)))
    } catch (error) {
      this.stopMessage = this.#failures.stop(error)
      throw error
    } finally {
      clearInterval(reports)
    }
  }

  async releaseLease(): Promise<void> {
    const lease = this.#lease
    this.#lease = undefined
    await lease?.release()
  }

  /** Reads the checkpoint, and then either applies events for as long as possible, or returns a standby's pause. */
  async #round(): Promise<number> {
    this.#scannedUpTo = -1
    const { id, checkpoint } = await this.#tables.refresh()
    const name = `${this.#definition.name}@${id}`
    if (this.fault) return this.#stopFor(this.fault)
    if (this.#mustCheck && !(await this.#checkOrRebuild(name, checkpoint))) return 0
    if (this.requests[0]) return this.#replay(name, this.requests[0])
    const isDisplaced = await this.#matches.check(name)
    if (isDisplaced && this.#noteBegun === undefined && !(await this.#isOverdue())) {
      await this.releaseLease()
      return this.#standbyPause()
    }
    const lease = await this.#leaseOn(name)
    if (lease === undefined || (await this.#matches.claim(false))) return 0
    this.#noteBegun?.()
    this.#noteBegun = undefined
    this.#isSteppingIn = !lease.isHeld && (await this.#isOverdue()) && (await this.#isKnown(name))
    if (this.isActive && (await this.#matches.claim(true))) return 0
    if (!this.isActive) return this.#standbyPause()
    if (lease.isHeld && !lease.isRecorded) return POLL_MS
    this.#failures.beginAttempt()
    if (await this.#replays.catchUp(name)) await this.#follow(lease)
    else {
      this.#advance(this.#tables.position, 0)
      lease.report()
    }
    return 0
  }

  /** Records a lost write in the marks first, so that a restart does not forget it. */
  async #stopFor({ error, hasLostWrite }: ProgramFault): Promise<number> {
    const { marks } = this.#tables
    if (!hasLostWrite || marks.stale) throw error
    await this.#tables.replay([], [], { ...marks, stale: 'statement' })
    return 0
  }

  /** Needs no lease. A request is retried after an outage, and rejected after any other failure. */
  async #replay(name: string, request: ReplayRequest): Promise<number> {
    try {
      if (!(await this.#replays.replay(name, request.entity, request.partial))) return 0
      request.resolve()
    } catch (error) {
      const isOwn = error instanceof TargetFailure
      if (isOwn ? error.isOutage : !hasCode(error, 'ERR_HISTORY_HIDDEN')) throw error
      request.reject(isOwn ? error.error : error)
    }
    this.requests.shift()
    return 0
  }

  #standbyPause(): number {
    const delayMs = this.#pollMs
    if (delayMs < POLL_MS) this.#pollMs = Math.min(2 * delayMs, WAITING_POLL_MS.longest)
    return delayMs
  }

  /**
   * Returns true if the log has the tables' checkpoint. If a restore has lost the checkpoint, this resets the tables
   * and returns false with `rebuildAfterRestore`, and throws without that option.
   */
  async #checkOrRebuild(lease: string, checkpoint: Checkpoint): Promise<boolean> {
    try {
      await checkStart(this.#context, checkpoint || -1)
      await this.#replays.check(lease)
      this.#mustCheck = false
    } catch (error) {
      const { rebuildAfterRestore } = this.#definition
      const isLost = hasCode(error, 'ERR_CHECKPOINT_DIVERGED') && !isLogReplaced(error)
      if (!rebuildAfterRestore || !isLost) throw error
      await this.#tables.rebuild()
    }
    return !this.#mustCheck
  }

  /**
   * Requests the lease, unless it has been requested already. Returns undefined if the projection has closed meanwhile.
   */
  async #leaseOn(name: string): Promise<ProjectionLease | undefined> {
    if (this.#lease?.name !== name) await this.releaseLease()
    if (this.#tables.isClosing) return undefined
    if (name !== this.consumer) register(this.#context, this.#definition, name)
    this.consumer = name
    this.#lease ??= new ProjectionLease(this.#context, name, this)
    const lease = this.#lease
    await lease.answered
    if (lease.lost === undefined) return lease
    this.#lease = undefined
    throw lease.lost.error
  }

  /** Checks, as a standby, whether the owner has left events, deletions or erasures waiting for too long. */
  async #isOverdue(): Promise<boolean> {
    const { checkpoint, marks } = this.#tables.state
    const at = `${checkpoint} ${marks}`
    if (this.#backlog?.at !== at) {
      const head = await readHead(this.#context.session)
      const isBehind = (await this.#tables.firstMissing(head)) !== undefined
      await this.#replays.look()
      this.#backlog = isBehind || this.#replays.isBehind ? { at, since: now() } : undefined
      this.#advance(isBehind ? this.#tables.position : head, 0)
    }
    return this.#backlog !== undefined && now() - this.#backlog.since >= TIMEOUTS.stepIn
  }

  /** Whether the owner has saved the projection's record. Until then, no deletion or erasure would know of its rows. */
  async #isKnown(name: string): Promise<boolean> {
    return (await readTables(this.#context.state, name).catch(() => undefined)) !== undefined
  }

  /** Applies events until the lease is lost, or until something else changes the checkpoint in the database. */
  async #follow(lease: ProjectionLease): Promise<void> {
    const tables = this.#tables
    const start = { after: tables.state.checkpoint }
    this.#refuseOtherLog = this.#context.session.pinLog()
    this.#synced = -1
    const events = subscribe(
      this.#context,
      // A query keeps the stored spelling of its filters, which a program could not pass.
      new LogQuery(this.#context.session, this.filters, {}),
      { ...start, partial: true },
      1,
    ).unref()
    const batches = events.batches()[Symbol.asyncIterator]()
    const missedBefore = start.after === '' ? 0 : lease.missed
    const skippedBefore = this.#skippedCounted
    try {
      for (let batch = await this.#next(batches); batch; batch = await this.#next(batches)) {
        const { checkpoint, position, missed } = events
        if (missed > 0 && !this.#definition.partial) throw eventsExpired(this.#definition.name)
        const total = () => missedBefore + missed + tables.skipped.count - skippedBefore
        const needsCommit = batch.length > 0 || total() !== lease.missed
        const wanted = withoutSystemEvents(batch, this.filters)
        this.#isLive = false
        if (needsCommit && !(await this.#commit(wanted, checkpoint))) return
        lease.missed = total()
        this.#skippedCounted = tables.skipped.count
        this.#isLive = events.live
        this.#advance(position, wanted.length)
      }
    } finally {
      this.#isLive = false
      this.#isSteppingIn = false
      await events.close()
    }
  }

  /** Waits for the next batch. Returns undefined if this process is no longer active, its checkpoint is outdated, or other work comes first. */
  async #next(batches: Batches): Promise<readonly RecordedEvent[] | undefined> {
    const next = batches.next()
    let hasArrived = false
    const note = (): void => {
      hasArrived = true
      this.task.wake()
    }
    next.then(note, note)
    while (this.isActive && !this.fault && !this.requests[0] && !this.#replays.isBehind) {
      const untilLookMs = this.#lookedAt + POLL_MS - now()
      const untilPollMs = this.#tables.checkedAt + POLL_MS - now()
      if (this.#mustLook || untilLookMs <= 0) {
        this.#mustLook = false
        this.#lookedAt = now()
        await this.#replays.look()
      } else if (untilPollMs <= 0) {
        if (!(await this.#poll())) break
      } else if (hasArrived) return (await next).value
      else await this.task.sleep(Math.min(untilLookMs, untilPollMs))
    }
    return undefined
  }

  /**
   * Checks that the database still has the checkpoint that this process wrote. It also moves the checkpoint past the
   * events that did not match, so that those cost one write per poll rather than one each.
   */
  async #poll(): Promise<boolean> {
    const tables = this.#tables
    // Moving only the checkpoint is not worth an upload, so it moves no further than the bucket has already confirmed.
    const isLimited = this.#awaitsBucket && this.#scannedUpTo > tables.position
    const position = Math.min(this.#scannedUpTo, isLimited ? await this.#confirm(-1) : Infinity)
    this.#refuseOtherLog()
    if (position > tables.position) {
      const passed = await checkpointAt(this.#context.session, position)
      if (typeof passed === 'string') return this.#commit([], passed)
    }
    const { id, checkpoint, marks } = tables.state
    const { match } = tables
    const saved = await tables.refresh()
    const isSame = saved.id === id && saved.checkpoint === checkpoint && saved.marks === marks
    return isSame && tables.match === match
  }

  async #commit(events: readonly RecordedEvent[], checkpoint: Checkpoint): Promise<boolean> {
    const position = positionOf(checkpoint || -1)
    await (this.#awaitsBucket ? this.#confirm(position) : this.#syncUpTo(position))
    // If the server was restored meanwhile, the sync or confirmation was for different events than those that were
    // read.
    this.#refuseOtherLog()
    return this.#tables.commit(events, checkpoint)
  }

  get #awaitsBucket(): boolean {
    return bucketDurability(this.#context).appliesToDelivery(this.#definition.durability)
  }

  #confirm(position: number): Promise<number> {
    return this.#confirming.retry(
      () => bucketDurability(this.#context).confirm(position),
      mayConfirmLater,
    )
  }

  #advance(position: number, applied: number): void {
    this.#scannedUpTo = position
    const { batchFailure } = this.#tables
    this.#tables.batchFailure = undefined
    if (batchFailure) this.#failures.addBatch(batchFailure)
    this.#failures.clear()
    this.task.succeeded()
    this.#progress?.report(applied, position)
  }

  /**
   * Syncs the log before a commit. With a weak durability, a crash could otherwise lose events that the tables already
   * have.
   */
  async #syncUpTo(position: number): Promise<void> {
    const { session, writer, info } = this.#context
    if (position <= this.#synced || info.isNode) return
    const newest = Math.max(position, session.native.newest())
    await writer.call(SYNC, undefined)
    this.#synced = newest
  }

  /**
   * Returns the backoff after a failure of the database, and rethrows other errors. Failures of the database must not
   * reach the task, which would report them: they go to `onRetry`, and may quote personal data.
   */
  async #pauseAfter(error: unknown): Promise<number> {
    const { state, isClosing } = this.#tables
    // The owner may be failing for the same reason, so a standby restarts its wait before stepping in.
    this.#backlog = undefined
    if (hasCode(error, 'ERR_CHECKPOINT_DIVERGED') && state.revision >= 0) {
      // Only a server's log can be restored while the projection is running. In any other case, another copy of the
      // store has changed the tables, and rebuilding would make the two copies overwrite each other for ever.
      const mayBeRestored =
        isLogReplaced(error) || (this.#context.access.mode === 'connected' && !this.#mustCheck)
      if (!mayBeRestored) throw diverged(this.#definition.name, state, this.#context.info.id)
      this.#mustCheck = true
      return 0
    }
    if (isClosing || !(error instanceof TargetFailure)) throw error
    // During the start, errors such as a wrong password or a bug in `reset` reject the call of `projectInto()`.
    if (this.#noteBegun !== undefined && !error.isOutage) throw error.error
    const ms = await this.#failures.add(error)
    this.#lease?.report()
    return ms
  }
}
