// The queue of appends on their way to the engine. Appends of the same tick go over together, in few native calls.

import {
  appendAborted,
  closed,
  fromNative,
  invalidArgument,
  overloaded,
} from '../../base/errors.js'
import { offAbort, onAbort } from '../../base/loop/abort.js'
import { packing, type TurnBudget } from '../../base/loop/turn-budget.js'
import { nextTick, queueMicrotask, setImmediate } from '../../base/platform.js'
import { channels, traced, tracedSync } from '../../base/telemetry.js'
import type { NativeStore } from '../../native/binding.js'
import type { AppendTrace, Receipt } from '../../types/index.js'
import type { WakeUps } from '../read/wake-ups.js'
import type { Encryption } from './envelope-packer.js'
import { type Barrier, HeldAppends } from './held-appends.js'
import { LargeAppend } from './large-append.js'
import { isAtOrAfter, withdrawFrom } from './packed.js'
import type { PayloadSchemas } from './payload-schemas.js'
import { PendingAppend, PendingAppends } from './pending-appends.js'
import type { ReadBack } from './read-back.js'
import { Outcomes } from './receipt.js'
import { checkRecordedTime } from './recorded-time.js'
import { type AppendedEntities, Submission } from './submission.js'

// Packed bytes that are handed over before the tick has ended, so that the writer works while the rest is packed.
const PART_BYTES = 3 * 1024
const NOTHING = new Uint8Array(0)
// Number of paused appends from which on arrays up to LONG_EVENTS are packed at their calls, even if the time of the
// turn is used up. A program that appends more than the event loop can pack has to be slowed down.
const MAX_PAUSED = 64
const LONG_EVENTS = 2048
// The most submissions that wait for the vault, which take 64 KiB each.
const MAX_WAITING = 4096
// Memory that submissions may take together while they are kept for the next appends that pause.
const SPARE_BYTES = 9 * 1024 * 1024
const DEFAULT_MAX_PAYLOAD_BYTES = 16 * 1024 * 1024
// Size of an outcome for one entity. A longer one gets memory of its own, from which its receipt reads versions later.
const OUTCOME_BYTES = 64

/** An append that is packed over several turns, or waits for data keys. The appends after it wait. */
interface PausedAppend {
  readonly large: LargeAppend
  readonly pending: PendingAppend
  hasBegun: boolean
  isWithdrawn?: true
}

/** Where packed appends go: to the addon, or over RPC. */
export interface AppendTarget
  extends Pick<
    NativeStore,
    'submit' | 'stage' | 'submitStaged' | 'unstage' | 'appendSync' | 'ref' | 'unref'
  > {
  /** Prepares a submission for RPC. */
  addRetryHeaders?(submission: Uint8Array): Uint8Array
  /** Keeps an append from being stored if it has not been sent, and returns whether it has not. */
  withdraw?(sequence: number): boolean
}

// Queues with appends that have not settled. They are kept here, because a program may hold only the promise of an
// append.
const pendingQueues = new Set<AppendQueue>()

export class AppendQueue {
  readonly #maxPayloadBytes: number
  readonly #path: string | undefined
  readonly schemas: PayloadSchemas | undefined
  /** By the sequence number of their appends. The caller of `append()` removes its own. */
  readonly readBacks = new Map<number, ReadBack>()
  #encryption: Encryption | undefined
  #submission: Submission
  /** The last append of #submission and its offset, while that lacks data keys. */
  #last: { readonly pending: PendingAppend; readonly before: number } | undefined
  // Submissions to use again, which saves a tenth of the time of large appends.
  readonly #spares: Submission[] = []
  #native: HeldAppends | undefined
  #wakeUps: WakeUps | undefined
  #sequence = 0
  /** The sequence number after the last `appendSync()`. */
  passedSequence = 0
  // Sequence number of the first append that the engine does not have yet.
  #unsent = 0
  // Appends that have paused. The first one is being packed. The others wait for it, and so do those in #submission.
  #paused: PausedAppend[] = []
  #scheduled = false
  // Whether the engine waits for a submission that ends a series, because it was notified that more follows, or has delivered
  // outcomes.
  #isAwaited = false
  // Callers that wait until the engine has every append before a sequence number.
  #handingOver: { readonly sequence: number; readonly resolve: () => void }[] = []
  readonly #appends = new PendingAppends(() => {
    this.#native?.unref()
    pendingQueues.delete(this)
  })
  // Memory for the outcome of an append that blocks. Fresh memory for each would take a fifth of its processor time.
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

  /** Returns the time budget for an append of a number of events. */
  readonly #budgetOf = (count: number): TurnBudget | undefined =>
    count > LONG_EVENTS || this.#paused.length < MAX_PAUSED ? packing : undefined

  readonly #nextTurn = (): void => {
    do this.#proceed(packing)
    while (this.#paused.length > 0 && this.#sealing === undefined && !packing.isSpent())
    if (this.#paused.length === 0) return
    this.#endSeries()
    if (this.#sealing === undefined) setImmediate(this.#nextTurn)
    else this.#sealing.then(this.#nextTurn)
  }

  /** The followers that `onOutcomes` notifies. They may live longer than the queue: a program may keep only a subscription. */
  readonly #followers: { wakeUps?: WeakRef<WakeUps> } = {}

  /**
   * Receives outcomes from the native store, or nothing when another process has published events. The native store keeps this
   * function in memory, and the queue and the followers keep the native store. So this function must not keep them. Otherwise
   * an abandoned store could not be collected.
   */
  readonly onOutcomes: (bytes: Uint8Array) => void = AppendQueue.#weakly(
    new WeakRef(this),
    this.#followers,
  )

  static #weakly(
    queue: WeakRef<AppendQueue>,
    followers: { readonly wakeUps?: WeakRef<WakeUps> },
  ): (bytes: Uint8Array) => void {
    return (bytes) => {
      if (bytes.length === 0) followers.wakeUps?.deref()?.notify(true)
      else queue.deref()?.receive(bytes)
    }
  }

  /** Takes packed outcomes. */
  receive(bytes: Uint8Array): void {
    const outcomes = new Outcomes(bytes)
    checkRecordedTime(outcomes.secondsAhead, this.#path)
    if (this.#native?.hasBarriers) {
      for (const each = new Outcomes(bytes); !each.atEnd; each.next())
        this.#native.noteOutcome(each)
    }
    this.#appends.receive(outcomes)
    this.#wakeUps?.notify(false)
    this.#isAwaited = true
    // Runs after the callers whose appends settle now, because they may append again.
    queueMicrotask(this.#schedule)
  }

  /** `path` is the store's, if it is on disk. */
  constructor(maxPayloadBytes: number, path?: string, schemas?: PayloadSchemas) {
    this.#path = path
    this.schemas = schemas
    this.#maxPayloadBytes = Number.isNaN(maxPayloadBytes)
      ? DEFAULT_MAX_PAYLOAD_BYTES
      : maxPayloadBytes
    this.#submission = this.#newSubmission()
  }

  #newSubmission(): Submission {
    return new Submission(this.#maxPayloadBytes, this.schemas, this.#encryption)
  }

  /** Lets events be encrypted. Called before the first append. */
  encryptWith(encryption: Encryption): void {
    this.#encryption = encryption
    if (this.schemas !== undefined) this.schemas.personal = encryption.personal
    this.#submission = this.#newSubmission()
  }

  /** Set while the first append that has paused waits for data keys. */
  get #sealing(): Promise<void> | undefined {
    return this.#paused[0]?.large.sealing
  }

  /** Whether appends may still have to read the store, or to record its vault there. */
  get needsSession(): boolean {
    return this.#encryption !== undefined && (this.#last !== undefined || this.#paused.length > 0)
  }

  /** `wakeUps` is notified whenever events may have been published. */
  attach(native: AppendTarget, wakeUps?: WakeUps): void {
    this.#native = new HeldAppends(native)
    this.#wakeUps = wakeUps
    if (wakeUps !== undefined) this.#followers.wakeUps = new WeakRef(wakeUps)
  }

  /**
   * Lets go of the native store after it has closed. The native store may keep `onOutcomes` in memory, so a queue that
   * kept it in turn would keep both for ever.
   */
  detach(): void {
    this.#native = undefined
    this.#wakeUps = undefined
    this.#submission.packer.release()
    this.#spares.length = 0
  }

  /** Appends. With a `idempotencyKey`, the append is made once for it: use `appendOnce`. */
  append(
    events: unknown,
    options: unknown,
    idempotencyKey?: Uint8Array,
    readBack?: ReadBack,
  ): Promise<Receipt> {
    if (!channels.append.hasSubscribers)
      return this.#check(events, options, idempotencyKey, readBack)
    return traced(channels.append, this.#trace(events), () =>
      this.#check(events, options, idempotencyKey, readBack),
    )
  }

  #check(
    events: unknown,
    options: unknown,
    idempotencyKey: Uint8Array | undefined,
    readBack: ReadBack | undefined,
  ): Promise<Receipt> {
    if (this.schemas === undefined) return this.#append(events, options, idempotencyKey, readBack)
    return this.schemas.append(events, (checked) =>
      this.#append(checked, options, idempotencyKey, readBack),
    )
  }

  #trace(events: unknown): AppendTrace {
    return { path: this.#path, events: Array.isArray(events) ? events.length : 1 }
  }

  #append(
    events: unknown,
    options: unknown,
    idempotencyKey: Uint8Array | undefined,
    readBack: ReadBack | undefined,
  ): Promise<Receipt> {
    // The store may have closed while its caller decided what to append, or a schema answered.
    if (this.#native === undefined) return Promise.reject(closed())
    if (this.#paused.length >= MAX_WAITING && this.#sealing !== undefined) {
      throw overloaded('Too many appends wait for the vault: try again when they have settled.')
    }
    const submission = this.#submission
    const before = submission.packer.at
    const pending = new PendingAppend(this.#sequence)
    const isPacked = submission.append(
      pending,
      this.#sequence,
      events,
      options,
      this.#budgetOf,
      idempotencyKey,
    )
    if (readBack !== undefined) {
      readBack.sequence = this.#sequence
      this.readBacks.set(this.#sequence, readBack)
    }
    this.#sequence = (this.#sequence + 1) >>> 0
    const promise = pending.promise()
    if (this.#appends.size === 0) {
      this.#native?.ref()
      pendingQueues.add(this)
    }
    this.#appends.push(pending)
    if (!isPacked) this.#pause(pending, before, false)
    else if (submission.lacksKeys) this.#last = { pending, before }
    else if (submission.packer.at >= PART_BYTES) this.#submit(true)
    this.#schedule()
    return pending.signal === undefined
      ? promise
      : this.#abortable(pending, pending.signal, promise)
  }

  #abortable(
    pending: PendingAppend,
    signal: AbortSignal,
    stored: Promise<Receipt>,
  ): Promise<Receipt> {
    return new Promise((resolve, reject) => {
      const abort = (): void => {
        offAbort(signal, abort)
        reject(appendAborted(signal.reason, this.#withdraw(pending) ? false : 'unknown'))
      }
      stored.then(resolve, reject).then(() => offAbort(signal, abort))
      if (signal.aborted) abort()
      else onAbort(signal, abort)
    })
  }

  /** Keeps an append from being stored if it has not left this store, and returns whether it has not. */
  #withdraw(pending: PendingAppend): boolean {
    const paused = this.#paused.find((one) => one.pending === pending)
    if (paused !== undefined) paused.isWithdrawn = true
    const { packer, busy } = this.#submission
    return (
      paused !== undefined ||
      this.#paused.some(({ large }) => large.withdrawEarlier(pending.sequence)) ||
      (!busy && withdrawFrom(packer.written(), pending.sequence)) ||
      this.#native?.withdraw(pending.sequence) === true
    )
  }

  /** The sequence number of the next append. */
  get sequence(): number {
    return this.#sequence
  }

  /** Holds back all further appends until `releaseBarrier()`. Barriers are released in their order. */
  addBarrier(): Barrier {
    if (this.#native === undefined) throw closed()
    return this.#native.addBarrier(this.#sequence)
  }

  releaseBarrier(): void {
    this.#native?.release()
  }

  /** Rejects the appends behind the oldest barrier, unless some have passed it, or one before it is still being packed. */
  rejectHeld({ sequence, isPassed }: Barrier, error: () => unknown): void {
    this.flush()
    if (isPassed || !isAtOrAfter(this.#unsent, sequence)) return
    this.#native?.drop()
    this.#unsent = sequence
    this.#rejectUnsent(error)
  }

  /** Resolves when every append before a sequence number has settled. */
  settledBefore(sequence: number): Promise<void> {
    return this.#appends.settledBefore(sequence)
  }

  /** Packs one append for a call that hands it over itself. Returns a promise only if it has to wait for data keys. */
  pack(events: unknown, options: unknown): Uint8Array | Promise<Uint8Array> {
    const submission = this.#newSubmission()
    const append: AppendedEntities = { entities: '' }
    submission.append(append, 0, events, options)
    const finish = (): Uint8Array => {
      if (append.refusal !== undefined) throw append.refusal
      const packed = submission.packer.written()
      return this.#native?.addRetryHeaders(packed) ?? packed
    }
    const { envelopes } = submission
    return envelopes?.hasUnsealed ? envelopes.sealAll().then(finish) : finish()
  }

  /** Rejects if events would be refused before they reach the engine. Returns the subjects for which they would be encrypted. */
  async validate(events: unknown): Promise<string[]> {
    const subjects: string[] = []
    const keys = {
      provided: (subject: string) => void subjects.push(subject),
      provide: async () => [],
    }
    const pack = async (checked: unknown): Promise<void> => {
      const encryption = this.#encryption && { ...this.#encryption, keys }
      const submission = new Submission(this.#maxPayloadBytes, this.schemas, encryption)
      submission.append({ entities: '' }, 0, checked, undefined)
    }
    await (this.schemas?.append(events, pack) ?? pack(events))
    return subjects
  }

  /** Number of appends that have not settled. */
  get size(): number {
    return this.#appends.size
  }

  /** Appends, and blocks until the append is durable. Earlier appends go before it. */
  appendSync(events: unknown, options: unknown): Receipt {
    if (!channels.append.hasSubscribers) return this.#appendSync(events, options)
    return tracedSync(channels.append, this.#trace(events), () => this.#appendSync(events, options))
  }

  #appendSync(events: unknown, options: unknown): Receipt {
    if (this.#submission.busy || this.#paused[0]?.large.submission.busy === true) {
      throw invalidArgument('events', 'cannot be appended by a getter of an event of an append')
    }
    while (this.#paused.length > 0 && this.#sealing === undefined) this.#proceed(undefined)
    this.flush()
    if (this.#paused.length > 0) {
      const problem = 'cannot pass an earlier append that waits for the vault: await that first'
      throw invalidArgument('appendSync()', problem)
    }
    const pending = new PendingAppend(this.#sequence)
    const { envelopes } = this.#submission
    if (envelopes !== undefined) envelopes.isSynchronous = true
    try {
      this.#submission.append(pending, this.#sequence, events, options)
    } finally {
      if (envelopes !== undefined) envelopes.isSynchronous = false
    }
    this.#sequence = (this.#sequence + 1) >>> 0
    this.#unsent = this.#sequence
    this.passedSequence = this.#sequence
    const native = this.#native as HeldAppends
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
    if (outcomes.failed) throw outcomes.error()
    if (native.hasBarriers) native.noteOutcome(outcomes)
    this.#wakeUps?.notify(false)
    checkRecordedTime(outcomes.secondsAhead, this.#path)
    return outcomes.receipt(pending.entities)
  }

  /** Hands over the appends that are packed. */
  flush(): void {
    if (this.#submission.packer.at > 0 || this.#isAwaited) this.#submit(false)
  }

  /** Resolves when the engine has every append so far. */
  handedOver(): Promise<void> {
    this.flush()
    if (this.#unsent === this.#sequence) return Promise.resolve()
    return new Promise((resolve) => {
      this.#handingOver.push({ sequence: this.#sequence, resolve })
    })
  }

  /** Notes that every append before a sequence number was handed over or rejected. */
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

  #submit(more: boolean): void {
    const { packer, busy } = this.#submission
    if (busy) return
    if (this.#last !== undefined) this.#pause(this.#last.pending, this.#last.before, true)
    if (this.#paused.length > 0) {
      this.#endSeries()
      return
    }
    this.#isAwaited = more
    try {
      this.#native?.submit(packer.written(), more)
    } catch (error) {
      this.#rejectUnsent(() => fromNative(error))
    } finally {
      packer.reset()
    }
    this.#handedOverTo(this.#sequence)
  }

  /** Notifies the engine that it need not wait for further appends. */
  #endSeries(): void {
    if (!this.#isAwaited) return
    this.#isAwaited = false
    this.#native?.submit(NOTHING, false)
  }

  /** Sets the submission aside with its last append, which follows `before` bytes of others. */
  #pause(pending: PendingAppend, before: number, isPacked: boolean): void {
    const large = new LargeAppend(this.#submission, before, isPacked)
    this.#last = undefined
    this.#submission = this.#spares.pop() ?? this.#newSubmission()
    this.#paused.push({ large, pending, hasBegun: false })
    if (this.#paused.length > 1) return
    this.#begin()
    setImmediate(this.#nextTurn)
  }

  /** Begins to hand over the first append that has paused, after the appends that precede it. */
  #begin(): void {
    const [first] = this.#paused
    if (first === undefined || this.#native === undefined || this.#sealing !== undefined) return
    first.hasBegun = true
    try {
      first.large.precede(this.#native)
      this.#handedOverTo(first.pending.sequence)
      first.large.begin(this.#native)
    } catch (error) {
      this.#rejectUnsent(() => fromNative(error))
    }
  }

  /** Continues the first append that has paused. When it is complete, the next one begins. */
  #proceed(budget: TurnBudget | undefined): void {
    if (this.#paused[0]?.hasBegun === false) this.#begin()
    const [first] = this.#paused
    if (first === undefined || this.#native === undefined || this.#sealing !== undefined) return
    const more = this.#paused.length > 1
    try {
      if (first.isWithdrawn) throw appendAborted(undefined, false)
      if (!first.large.proceed(this.#native, more, budget)) return
      this.#isAwaited = more
    } catch (error) {
      this.#native.unstage()
      this.#appends.refuse(first.pending, fromNative(error))
    }
    this.#handedOverTo((first.pending.sequence + 1) >>> 0)
    this.#paused.shift()
    // One that was withdrawn is left in the middle of its events.
    if (!first.isWithdrawn) this.#spare(first.large.submission)
    if (this.#paused.length > 0) this.#begin()
    else this.#resumeOthers()
  }

  #spare(submission: Submission): void {
    const spares = [...this.#spares, submission]
    const bytes = spares.reduce((sum, { packer }) => sum + packer.bytes.length, 0)
    if (bytes <= SPARE_BYTES) this.#spares.push(submission)
  }

  #resumeOthers(): void {
    this.flush()
    // Nothing is left to hand over if the remaining appends were refused.
    if (this.#paused.length === 0 && this.#submission.packer.at === 0)
      this.#handedOverTo(this.#sequence)
  }

  #rejectUnsent(error: () => unknown): void {
    if (this.#paused.length > 0) {
      this.#native?.unstage()
      this.#submission.packer.reset()
      this.#submission.envelopes?.discardFrom(0)
      this.#last = undefined
    }
    this.#paused.length = 0
    this.#appends.rejectFrom(this.#unsent, error)
    this.#handedOverTo(this.#sequence)
  }
}
