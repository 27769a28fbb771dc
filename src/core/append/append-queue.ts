// Carries appends from `store.append()` to the engine. A native call for each append would be slow, so an append is
// validated and packed into a buffer, the submission, during its call. The submission is handed over at the end of the
// tick, or as soon as it has a few kilobytes. The engine returns outcomes in the same order, and these settle the
// promises.
//
// Four classes do parts of the job. `PendingAppends` holds the promises. `PausedAppends` takes over appends that are
// too large for one turn of the event loop, or that need data keys. `HeldAppends` holds back appends that must wait for
// an earlier call, such as a deletion. `OutdatedAppends` resends those that a new declaration of personal data has
// outdated. See docs/internals/append.md.

import type { AppendTrace, NewEvent, Receipt } from '../../types/index.js'
import {
  appendAborted,
  closed,
  declarationChanged,
  fromNative,
  invalidArgument,
  isDeclarationChanged,
} from '../errors/errors.js'
import { MIN_SECONDS_AHEAD } from '../health/recorded-time.js'
import { channels, traced, tracedSync } from '../health/telemetry.js'
import { offAbort, onAbort } from '../loop/abort.js'
import { nextTick, now, perProcess, queueMicrotask, type Weak, weakRef } from '../loop/platform.js'
import { noteAbortedWait } from '../loop/stalled-calls.js'
import type { PayloadHook } from '../payload-hook.js'
import type { Session } from '../read/session.js'
import type { WakeUps } from '../read/wake-ups.js'
import { isSystemEvent } from '../system-events.js'
import { transactionIn } from './append-options.js'
import type { AppendTarget } from './append-target.js'
import type { ConditionNeeds } from './conditions.js'
import { type BucketWait, peekOption } from './durability.js'
import { UNSET } from './guard.js'
import { type Barrier, HeldAppends } from './held-appends.js'
import { OutdatedAppends } from './outdated-appends.js'
import { isAtOrAfter, sequencesOf, withdrawFrom } from './packed.js'
import { PausedAppends } from './paused-appends.js'
import type { PayloadChecks } from './payload-checks.js'
import { PendingAppend, PendingAppends } from './pending-appends.js'
import type { CommandAppend, ReadBack } from './read-back.js'
import { Outcomes } from './receipt.js'
import type { Repeats } from './repeats.js'
import { type AppendedEntities, Submission } from './submission.js'
import type { AppendTransactions } from './transaction-option.js'
import { requireTransactions } from './transaction-option.js'

// A submission of this size is handed over before the tick ends, so that the writer can work while the rest is packed.
const PART_BYTES = 3 * 1024
const NOTHING = new Uint8Array(0)
const DEFAULT_MAX_PAYLOAD_BYTES = 16 * 1024 * 1024
// The size of an outcome for one entity. A longer outcome gets its own buffer, because its receipt reads versions
// lazily.
const OUTCOME_BYTES = 64

// Keeps queues with unsettled appends from being garbage-collected, because a program may hold nothing but an append's
// promise.
const pendingQueues = perProcess(() => new Set<AppendQueue>())

export class AppendQueue {
  readonly maxPayloadBytes: number
  readonly #path: string | undefined
  readonly schemas: PayloadChecks | undefined
  /** Set with `useHook()`. */
  hook: PayloadHook | undefined
  /** Keyed by the append's sequence number. The caller of `append()` removes its own entry. */
  readonly readBacks = new Map<number, ReadBack>()
  /**
   * Waits for the bucket after appends with `durability: 'bucket'`. It is set when the store's context is assembled.
   */
  durability: BucketWait | undefined
  /** Set on a node whose journal can commit an entry together with a program's rows. */
  transactions: AppendTransactions | undefined
  /** Records the events that conditions depend on, so that retention rules keep them. */
  needs: ConditionNeeds | undefined
  onRecordedAhead: ((seconds: number) => void) | undefined
  /** Appends need its conversions, for their conditions and retries. */
  session: Session | undefined
  /** Has a refusal once another process has recorded schemas that this one lacks. The queues of a server share it. */
  unvalidated: { refusal?: (() => Error) | undefined } = {}
  #submission: Submission
  #target: HeldAppends | undefined
  #outdated: OutdatedAppends | undefined
  #wakeUps: WakeUps | undefined
  #sequence = 0
  /** The sequence number after the last `appendSync()`, which is the only append that can pass a barrier. */
  passedSequence = 0
  // Sequence number of the first append that the engine does not have yet.
  #unsent = 0
  // While any append is paused, the later appends in #submission are not handed over.
  readonly #paused = new PausedAppends({
    target: () => this.#target,
    replaceSubmission: (spare) => {
      this.#submission = spare ?? this.#newSubmission()
    },
    handedOverTo: (sequence) => this.#handedOverTo(sequence),
    setEngineWaiting: (isWaiting) => {
      this.#isEngineWaiting = isWaiting
    },
    endSeries: () => this.#endSeries(),
    refuse: (pending, error) => this.#appends.refuse(pending, error),
    rejectUnsent: (error) => this.#rejectUnsent(error),
    resume: () => this.#resumeAfterPause(),
  })
  #scheduled = false
  #isClosing = false
  // Whether the engine is delaying its commit in case more appends follow. It does so after a submission with `more`
  // set to true, and after it has delivered outcomes. A submission with `more` set to false ends the delay.
  #isEngineWaiting = false
  // Callers that wait until the engine has every append before a sequence number.
  #handingOver: { readonly sequence: number; readonly resolve: () => void }[] = []
  readonly #appends = new PendingAppends(() => {
    this.#target?.unref()
    pendingQueues.delete(this)
  })
  // A reused buffer for the outcome of `appendSync()`. Allocating one per call would take a fifth of its CPU time.
  readonly #outcomeBytes = new Uint8Array(OUTCOME_BYTES)
  readonly #outcome = new Outcomes(this.#outcomeBytes)

  readonly #flushTick = (): void => {
    this.#scheduled = false
    this.flush()
  }

  readonly #schedule = (): void => {
    if (this.#scheduled) return
    this.#scheduled = true
    nextTick(this.#flushTick)
  }

  /**
   * The followers that `onOutcomes` notifies. They may outlive the queue, because a program may keep only a
   * subscription.
   */
  readonly #followers: { wakeUps?: Weak<WakeUps> } = {}

  /**
   * The native store's callback. It receives packed outcomes, or no bytes when another process has published events.
   *
   * The native store holds this function, and the queue and the followers hold the native store. The function must
   * therefore refer to them only weakly, or an abandoned store could never be collected.
   */
  readonly onOutcomes: (bytes: Uint8Array) => void = AppendQueue.#weakCallback(
    weakRef(this),
    this.#followers,
  )

  static #weakCallback(
    queue: Weak<AppendQueue>,
    followers: { readonly wakeUps?: Weak<WakeUps> },
  ): (bytes: Uint8Array) => void {
    return (bytes) => {
      if (bytes.length === 0) followers.wakeUps?.deref()?.notify(true)
      else queue.deref()?.receive(bytes)
    }
  }

  /** Takes the writer's packed outcomes. */
  receive(bytes: Uint8Array): void {
    if (this.#outdated === undefined) this.#settle(bytes)
    else this.#outdated.receive(bytes)
  }

  /** Settles appends with their final outcomes, and wakes followers. */
  #settle(bytes: Uint8Array): void {
    const outcomes = new Outcomes(bytes)
    if (outcomes.secondsAhead >= MIN_SECONDS_AHEAD) this.onRecordedAhead?.(outcomes.secondsAhead)
    if (this.#target?.hasBarriers) {
      for (const each = new Outcomes(bytes); !each.atEnd; each.next())
        this.#target.noteOutcome(each)
    }
    this.#appends.receive(outcomes)
    this.#wakeUps?.notify(false)
    this.#isEngineWaiting = true
    // Flush after the callers of the settled appends have run, because they may append again.
    queueMicrotask(this.#schedule)
  }

  /** `path` is the store's directory, if it is on disk. */
  constructor(maxPayloadBytes: number, path?: string, schemas?: PayloadChecks) {
    this.#path = path
    this.schemas = schemas
    this.maxPayloadBytes = Number.isNaN(maxPayloadBytes)
      ? DEFAULT_MAX_PAYLOAD_BYTES
      : maxPayloadBytes
    this.#submission = this.#newSubmission()
  }

  #newSubmission(): Submission {
    return new Submission(this.maxPayloadBytes, this)
  }

  /** Call this before the first append, and again if the hook gets its keys. */
  useHook(hook: PayloadHook): void {
    this.hook = hook
    this.#submission = new Submission(this.maxPayloadBytes, this, this.#submission.packer)
  }

  /** Whether pending appends may still need the session, to read the store, or to record its vault or copied envelopes. */
  get needsSession(): boolean {
    return this.hook?.hasKeys ? !this.#paused.isIdle : this.#paused.hasIncomplete
  }

  reviewWith(repeats: Repeats): void {
    this.#appends.repeats = repeats
  }

  /**
   * Resolves when no append so far may still need the session to compare its events with stored ones, or to be resent.
   * Returns undefined if none does. Later appends are refused, because only a closing store calls this.
   */
  endReviews(): Promise<void> | undefined {
    const { repeats, hasSent } = this.#appends
    const mayGetSent = !this.#paused.isIdle && this.#submission.keepsEvents
    const mayBeResent = this.hook?.hasMarks === true && this.size > 0
    if (repeats === undefined || (repeats.isIdle && !hasSent && !mayGetSent && !mayBeResent))
      return undefined
    this.#isClosing = true
    this.flush()
    return this.settledBefore(this.#sequence).then(() => repeats.settled())
  }

  /** `wakeUps` is notified whenever events may have been published. */
  attach(native: AppendTarget, wakeUps?: WakeUps): void {
    this.#outdated = new OutdatedAppends(native, {
      hasMarks: () => this.hook?.hasMarks === true,
      renew: async (appends) => {
        const owners = this.#appends.bySequence()
        const ownerOf = (packed: Uint8Array) => owners.get(sequencesOf(packed)[0] as number) ?? {}
        await this.hook?.renew(appends.map((packed) => [packed, ownerOf(packed)]))
      },
      deliver: (outcomes) => this.#settle(outcomes),
    })
    this.#target = new HeldAppends(this.#outdated)
    this.#wakeUps = wakeUps
    if (wakeUps !== undefined) this.#followers.wakeUps = weakRef(wakeUps)
  }

  /**
   * Drops the reference to the closed native store. The native store may still hold `onOutcomes`, so keeping the
   * reference would leak both.
   */
  detach(): void {
    this.#target = undefined
    this.#outdated = undefined
    this.#wakeUps = undefined
    this.#submission.packer.release()
    this.#paused.releaseSpares()
  }

  /**
   * Queues an append. To append with an `idempotencyKey`, call `appendOnce()`, which also returns the right receipt for
   * a duplicate.
   */
  append(
    events: unknown,
    options: unknown,
    idempotencyKey?: Uint8Array,
    command?: CommandAppend,
  ): Promise<Receipt> {
    const { durability } = this
    // A command waits for the bucket itself, after it has released its lock.
    if (command !== undefined || !durability?.appliesToAppend(options))
      return this.#traced(events, options, idempotencyKey, command)
    return this.#appendToBucket(durability, events, options, idempotencyKey)
  }

  #appendToBucket(
    durability: BucketWait,
    events: unknown,
    options: unknown,
    idempotencyKey: Uint8Array | undefined,
  ): Promise<Receipt> {
    durability.refuseIfUnavailable()
    const append = () => this.#traced(events, options, idempotencyKey, undefined)
    return durability.after(append, peekOption(options, 'signal'))
  }

  #traced(
    events: unknown,
    options: unknown,
    idempotencyKey: Uint8Array | undefined,
    command: CommandAppend | undefined,
  ): Promise<Receipt> {
    if (!channels.append.hasSubscribers)
      return this.#check(events, options, idempotencyKey, command)
    return traced(channels.append, this.#trace(events), () =>
      this.#check(events, options, idempotencyKey, command),
    )
  }

  #check(
    events: unknown,
    options: unknown,
    idempotencyKey: Uint8Array | undefined,
    command: CommandAppend | undefined,
  ): Promise<Receipt> {
    this.transactions?.refuseInside()
    const work = transactionIn(options)
    if (work !== undefined)
      return this.#appendInTransaction(work, events, options, idempotencyKey, command)
    if (this.schemas?.remote === undefined)
      return this.#append(events, options, idempotencyKey, command)
    return this.schemas
      .validated(events)
      .then((checked) => this.#append(checked, options, idempotencyKey, command))
  }

  #appendInTransaction(
    work: unknown,
    given: unknown,
    givenOptions: unknown,
    idempotencyKey: Uint8Array | undefined,
    command: CommandAppend | undefined,
  ): Promise<Receipt> {
    const transactions = requireTransactions(this.transactions, work)
    return transactions.append(given, givenOptions, command?.signal, (events, options) => {
      const sequence = this.#sequence
      const receipt = this.#append(events, options, idempotencyKey, command)
      return { sequence: this.#sequence === sequence ? undefined : sequence, receipt }
    })
  }

  #refuseUnvalidated(events: unknown): void {
    const { refusal } = this.unvalidated
    if (refusal === undefined) return
    const list = [events].flat() as Partial<NewEvent>[]
    if (list.some((one) => !isSystemEvent(String(one?.entity), String(one?.fact)))) throw refusal()
  }

  #trace(events: unknown): AppendTrace {
    return { path: this.#path, events: Array.isArray(events) ? events.length : 1 }
  }

  #append(
    events: unknown,
    options: unknown,
    idempotencyKey: Uint8Array | undefined,
    command: CommandAppend | undefined,
  ): Promise<Receipt> {
    // The store may have closed while the caller was deciding what to append, or while its program was
    // validating the payloads.
    if (this.#target === undefined || this.#isClosing) return Promise.reject(closed())
    this.#refuseUnvalidated(events)
    this.#paused.refuseIfFull()
    const submission = this.#submission
    const before = submission.packer.at
    const pending = new PendingAppend(this.#sequence)
    if (command !== undefined) pending.guard = command.guard
    const isPacked = submission.append(
      pending,
      this.#sequence,
      events,
      options,
      this.#paused.budgetOf,
      idempotencyKey,
    )
    if (command !== undefined) this.#noteCommand(command, pending, isPacked)
    this.#sequence = (this.#sequence + 1) >>> 0
    const promise = pending.promise()
    if (this.#appends.size === 0) {
      this.#target?.ref()
      pendingQueues.add(this)
    }
    this.#appends.push(pending)
    if (!isPacked) this.#paused.pause(submission, pending, before, false)
    else if (submission.isIncomplete) this.#paused.needKeys(pending, before)
    else if (submission.packer.at >= PART_BYTES) this.#submit(true)
    this.#schedule()
    return pending.signal === undefined
      ? promise
      : this.#abortable(pending, pending.signal, promise)
  }

  #noteCommand(command: CommandAppend, pending: PendingAppend, isPacked: boolean): void {
    const { guard, readBack } = command
    command.pending = pending
    if (isPacked && guard && guard.token !== UNSET) command.packed = this.#submission.copyEvents()
    if (readBack !== undefined) this.readBacks.set(pending.sequence, readBack)
  }

  #abortable(
    pending: PendingAppend,
    signal: AbortSignal,
    stored: Promise<Receipt>,
  ): Promise<Receipt> {
    const since = now()
    return new Promise((resolve, reject) => {
      const abort = (): void => {
        offAbort(signal, abort)
        noteAbortedWait(signal, since)
        reject(appendAborted(signal.reason, this.withdraw(pending, false) ? false : 'unknown'))
      }
      stored.then(resolve, reject).then(() => offAbort(signal, abort))
      if (signal.aborted) abort()
      else onAbort(signal, abort)
    })
  }

  /**
   * Cancels an append unless it was already sent to the writer, and returns whether it was cancelled. If `awaitsSent`
   * is set and the append was already sent, the caller keeps waiting for its outcome.
   */
  withdraw(pending: PendingAppend, awaitsSent: boolean): boolean {
    const { packer, busy } = this.#submission
    return (
      this.#paused.withdraw(pending) ||
      (!busy && withdrawFrom(packer.written(), pending.sequence)) ||
      this.#target?.withdraw(pending.sequence, awaitsSent) === true
    )
  }

  /** The sequence number of the next append. */
  get sequence(): number {
    return this.#sequence
  }

  /**
   * Holds back all further appends until `releaseBarrier()`. Barriers are released in the order in which they were
   * added.
   */
  addBarrier(): Barrier {
    if (this.#target === undefined) throw closed()
    return this.#target.addBarrier(this.#sequence)
  }

  releaseBarrier(): void {
    this.#target?.release()
  }

  /**
   * Rejects the appends behind the oldest barrier. Does nothing if some appends have already passed the barrier, or if
   * an append before it is still being packed.
   */
  rejectHeld({ sequence, isPassed }: Barrier, error: () => unknown): void {
    this.flush()
    if (isPassed || !isAtOrAfter(this.#unsent, sequence)) return
    this.#target?.drop()
    this.#unsent = sequence
    this.#rejectUnsent(error)
  }

  /** Resolves when every append before a sequence number has settled. */
  settledBefore(sequence: number): Promise<void> {
    return this.#appends.settledBefore(sequence)
  }

  /**
   * Packs one append without queueing it, for a call that sends the bytes to the writer itself. Returns a promise only
   * if data keys are missing, or if another thread has the schemas.
   */
  pack(events: unknown, options: unknown): Uint8Array | Promise<Uint8Array> {
    if (this.schemas?.remote === undefined) return this.#pack(events, options)
    return this.schemas.validated(events).then((checked) => this.#pack(checked, options))
  }

  #pack(events: unknown, options: unknown): Uint8Array | Promise<Uint8Array> {
    this.#refuseUnvalidated(events)
    const submission = this.#newSubmission()
    const append: AppendedEntities = { entities: '' }
    submission.append(append, 0, events, options)
    const finish = (): Uint8Array => {
      if (append.refusal !== undefined) throw append.refusal
      const packed = submission.packer.written()
      return this.#target?.addRetryHeaders(packed) ?? packed
    }
    return submission.isIncomplete ? submission.complete().then(finish) : finish()
  }

  /** Sends an append from `pack()`, and sends it again whenever a new declaration of personal data has outdated it. */
  async sendPacked<T>(given: Uint8Array, send: (packed: Uint8Array) => Promise<T>): Promise<T> {
    const owner: AppendedEntities = { entities: '' }
    for (let packed = given; ;) {
      try {
        const result = await send(packed)
        await owner.afterStoring?.()
        return result
      } catch (error) {
        if (!isDeclarationChanged(error)) throw error
      }
      packed = new Uint8Array(packed)
      await this.hook?.renew([[packed, owner]])
      if (owner.refusal !== undefined) throw owner.refusal
    }
  }

  /** Validates events without appending them. Returns the subjects for which they would be encrypted. */
  async validate(events: unknown): Promise<string[]> {
    const subjects: string[] = []
    const submission = new Submission(this.maxPayloadBytes, this, undefined, subjects)
    submission.append({ entities: '' }, 0, events, undefined)
    return subjects
  }

  /** Number of appends that have not settled. */
  get size(): number {
    return this.#appends.size
  }

  /** Appends, and blocks the thread until the append is durable. Earlier appends are handed over first. */
  appendSync(events: unknown, options: unknown): Receipt {
    if (this.durability?.appliesToAppend(options))
      throw invalidArgument(
        'appendSync()',
        "would block the program until the bucket answers: with the durability 'bucket', use await append()",
      )
    if (!channels.append.hasSubscribers) return this.#appendSync(events, options)
    return tracedSync(channels.append, this.#trace(events), () => this.#appendSync(events, options))
  }

  #appendSync(events: unknown, options: unknown): Receipt {
    if (this.#isClosing) throw closed()
    if (this.#submission.busy || this.#paused.isPacking) {
      throw invalidArgument('events', 'cannot be appended by a getter of an event of an append')
    }
    this.#refuseUnvalidated(events)
    this.#paused.finishSync()
    this.flush()
    if (this.#paused.size > 0) {
      const problem = 'cannot overtake an earlier append that waits for the vault: await that first'
      throw invalidArgument('appendSync()', problem)
    }
    const pending = new PendingAppend(this.#sequence)
    this.#submission.isSynchronous = true
    try {
      this.#submission.append(pending, this.#sequence, events, options)
    } finally {
      this.#submission.isSynchronous = false
    }
    this.#sequence = (this.#sequence + 1) >>> 0
    this.#unsent = this.#sequence
    this.passedSequence = this.#sequence
    const native = this.#target as HeldAppends
    const { packer } = this.#submission
    let long: Uint8Array | null
    try {
      long = native.appendSync(packer.written(), this.#outcomeBytes)
    } catch (error) {
      throw fromNative(error)
    } finally {
      packer.reset()
    }
    const outcomes = long === null ? this.#outcome : new Outcomes(long)
    const reviewed = pending.sent && this.#appends.repeats?.reviewSyncIfNeeded(pending, outcomes)
    if (reviewed !== undefined) return reviewed
    if (outcomes.failed) {
      const error = outcomes.error()
      if (!isDeclarationChanged(error)) throw error
      if (this.hook?.refresh() !== true) throw declarationChanged()
      return this.#appendSync(events, options)
    }
    if (native.hasBarriers) native.noteOutcome(outcomes)
    this.#wakeUps?.notify(false)
    if (outcomes.secondsAhead >= MIN_SECONDS_AHEAD) this.onRecordedAhead?.(outcomes.secondsAhead)
    return outcomes.receipt(pending.entities)
  }

  /** Hands the packed appends to the engine now, instead of at the end of the tick. */
  flush(): void {
    if (this.#submission.packer.at > 0 || this.#isEngineWaiting) this.#submit(false)
  }

  /** Resolves when the engine has every append so far. */
  handedOver(): Promise<void> {
    this.flush()
    if (this.#unsent === this.#sequence) return Promise.resolve()
    return new Promise((resolve) => {
      this.#handingOver.push({ sequence: this.#sequence, resolve })
    })
  }

  /** Resolves when none of the appends that were handed over can have to be resent. */
  async notResent(): Promise<void> {
    const last = this.#outdated?.lastKept
    if (last !== undefined) await this.settledBefore((last + 1) >>> 0)
  }

  /** Records that every append before a sequence number was handed over or rejected. */
  #handedOverTo(sequence: number): void {
    this.#unsent = sequence
    const isDone = (each: { readonly sequence: number }) => isAtOrAfter(sequence, each.sequence)
    while (this.#handingOver[0] !== undefined && isDone(this.#handingOver[0])) {
      this.#handingOver.shift()?.resolve()
    }
  }

  /** Resolves when every append so far has settled. */
  drained(): Promise<void> {
    return this.#appends.drained()
  }

  /**
   * Hands the submission to the engine, unless it has to wait. `more` announces that further appends follow in this
   * tick.
   */
  #submit(more: boolean): void {
    const { packer, busy } = this.#submission
    if (busy) return
    if (this.#paused.holdBack(this.#submission)) {
      this.#endSeries()
      return
    }
    this.#isEngineWaiting = more
    try {
      this.#target?.submit(packer.written(), more)
    } catch (error) {
      this.#rejectUnsent(() => fromNative(error))
    } finally {
      packer.reset()
    }
    this.#handedOverTo(this.#sequence)
  }

  /** Tells the engine to stop waiting for more appends. */
  #endSeries(): void {
    if (!this.#isEngineWaiting) return
    this.#isEngineWaiting = false
    this.#target?.submit(NOTHING, false)
  }

  #resumeAfterPause(): void {
    this.flush()
    // Nothing is left to hand over if the remaining appends were refused.
    if (this.#paused.size === 0 && this.#submission.packer.at === 0)
      this.#handedOverTo(this.#sequence)
  }

  #rejectUnsent(error: () => unknown): void {
    if (this.#paused.size > 0) {
      this.#target?.unstage()
      this.#submission.packer.reset()
      this.#submission.discardFrom(0)
      this.#paused.clear()
    }
    this.#appends.rejectFrom(this.#unsent, error)
    this.#handedOverTo(this.#sequence)
  }
}
