// Handles appends that cannot be handed to the engine in the tick of their call. An append pauses if packing it would
// block the event loop for too long, or if it needs data keys from the vault. Paused appends are continued one at a
// time, in later turns of the event loop. All later appends wait behind them, so that the log keeps the order of the
// calls.

import { appendAborted, fromNative, overloaded } from '../errors/errors.js'
import { setImmediate } from '../loop/platform.js'
import { packingBudget, type TurnBudget } from '../loop/turn-budget.js'
import { LargeAppend, type StagingTarget } from './large-append.js'
import type { PendingAppend } from './pending-appends.js'
import type { Submission } from './submission.js'

// Backpressure for a program that appends faster than the event loop can pack. Once MAX_PAUSED appends have paused,
// arrays of up to LONG_EVENTS events are packed during the call, even if the turn's time budget is spent.
const MAX_PAUSED = 64
const LONG_EVENTS = 2048
// The maximum number of submissions that wait for the vault. Each takes 64 KiB.
const MAX_WAITING = 4096
// The maximum memory of the submissions that are kept for reuse.
const SPARE_BYTES = 9 * 1024 * 1024

interface PausedAppend {
  readonly large: LargeAppend
  readonly pending: PendingAppend
  hasBegun: boolean
  isWithdrawn?: true
}

/** The operations of the append queue that paused appends need. */
export interface PausingQueue {
  /** Returns where packed appends go, or undefined once the store has closed. */
  target(): StagingTarget | undefined
  /** Packs later appends into a spare submission, or into a new one, because the current one was set aside. */
  replaceSubmission(spare: Submission | undefined): void
  /** Records that every append before a sequence number was handed over or rejected. */
  handedOverTo(sequence: number): void
  /** Records whether the engine was told that more appends follow. */
  setEngineWaiting(isWaiting: boolean): void
  /** Tells the engine to stop waiting for more appends. */
  endSeries(): void
  /** Rejects one append that the engine will never see. */
  refuse(pending: PendingAppend, error: unknown): void
  /** Rejects all appends that the engine does not have yet. */
  rejectUnsent(error: () => unknown): void
  /** Hands over the appends that waited behind the last paused one. */
  resume(): void
}

export class PausedAppends {
  readonly #queue: PausingQueue
  /** The paused appends, in the order of their calls. Only the first is being worked on. */
  readonly #appends: PausedAppend[] = []
  /** The last append of the queue's current submission and its offset, while that submission lacks data keys. */
  #lastWithoutKeys: { readonly pending: PendingAppend; readonly offset: number } | undefined
  // Reusing submissions saves a tenth of the time of large appends.
  readonly #spares: Submission[] = []

  constructor(queue: PausingQueue) {
    this.#queue = queue
  }

  get size(): number {
    return this.#appends.length
  }

  /** Whether no append has paused, and none is about to pause for data keys. */
  get isIdle(): boolean {
    return this.#lastWithoutKeys === undefined && this.#appends.length === 0
  }

  /** Whether an append waits for `Submission.complete()`, or is about to. */
  get hasIncomplete(): boolean {
    return (
      this.#lastWithoutKeys !== undefined ||
      this.#appends.some(({ large }) => large.encrypting !== undefined)
    )
  }

  /**
   * Whether a paused append is being packed. Only a getter or toJSON() of one of its events can observe this as true.
   */
  get isPacking(): boolean {
    return this.#appends[0]?.large.submission.busy === true
  }

  /** Defined while the first paused append waits for data keys. */
  get #encrypting(): Promise<void> | undefined {
    return this.#appends[0]?.large.encrypting
  }

  /** Returns the time budget for packing an append of `count` events, or undefined if it must not pause. */
  readonly budgetOf = (count: number): TurnBudget | undefined =>
    count > LONG_EVENTS || this.#appends.length < MAX_PAUSED ? packingBudget : undefined

  /** Throws ERR_OVERLOADED if too many appends wait for the vault. */
  refuseIfFull(): void {
    if (this.#appends.length >= MAX_WAITING && this.#encrypting !== undefined) {
      throw overloaded('Too many appends wait for the vault: try again when they have settled.')
    }
  }

  /**
   * Records that the current submission lacks data keys, and that its last append begins at `offset`. It pauses only
   * when it is about to be handed over, so that the appends of one tick share a request to the vault.
   */
  needKeys(pending: PendingAppend, offset: number): void {
    this.#lastWithoutKeys = { pending, offset }
  }

  /**
   * Returns whether the queue's current submission has to wait instead of being handed over. If it lacks data keys, it
   * is paused here.
   */
  holdBack(submission: Submission): boolean {
    const last = this.#lastWithoutKeys
    if (last !== undefined) this.pause(submission, last.pending, last.offset, true)
    return this.#appends.length > 0
  }

  /**
   * Takes over the queue's current submission. Its last append begins at `offset`, and `isPacked` says if it is
   * complete.
   */
  pause(submission: Submission, pending: PendingAppend, offset: number, isPacked: boolean): void {
    const large = new LargeAppend(submission, offset, isPacked)
    this.#lastWithoutKeys = undefined
    this.#queue.replaceSubmission(this.#spares.pop())
    this.#appends.push({ large, pending, hasBegun: false })
    if (this.#appends.length > 1) return
    this.#begin()
    setImmediate(this.#nextTurn)
  }

  /** Completes the paused appends without yielding to the event loop. Stops at one that waits for data keys. */
  finishSync(): void {
    while (this.#appends.length > 0 && this.#encrypting === undefined) this.#proceed(undefined)
  }

  /**
   * Cancels an append that has paused, or that precedes a paused one in its submission. Returns whether it was found.
   */
  withdraw(pending: PendingAppend): boolean {
    const paused = this.#appends.find((one) => one.pending === pending)
    if (paused === undefined)
      return this.#appends.some(({ large }) => large.withdrawEarlier(pending.sequence))
    paused.isWithdrawn = true
    return true
  }

  /** Forgets all paused appends. The caller rejects them. */
  clear(): void {
    this.#appends.length = 0
    this.#lastWithoutKeys = undefined
  }

  releaseSpares(): void {
    this.#spares.length = 0
  }

  /** Works for one turn's time budget, and schedules the next turn. */
  readonly #nextTurn = (): void => {
    do this.#proceed(packingBudget)
    while (this.#appends.length > 0 && this.#encrypting === undefined && !packingBudget.isSpent())
    if (this.#appends.length === 0) return
    this.#queue.endSeries()
    if (this.#encrypting === undefined) setImmediate(this.#nextTurn)
    else this.#encrypting.then(this.#nextTurn)
  }

  /** Hands over the appends that precede the first paused one in its submission, and stages its first part. */
  #begin(): void {
    const [first] = this.#appends
    const target = this.#queue.target()
    if (first === undefined || target === undefined || this.#encrypting !== undefined) return
    first.hasBegun = true
    try {
      first.large.submitEarlier(target)
      this.#queue.handedOverTo(first.pending.sequence)
      first.large.begin(target)
    } catch (error) {
      this.#queue.rejectUnsent(() => fromNative(error))
    }
  }

  /** Continues the first paused append. If that completes or fails, the next one begins. */
  #proceed(budget: TurnBudget | undefined): void {
    if (this.#appends[0]?.hasBegun === false) this.#begin()
    const [first] = this.#appends
    const target = this.#queue.target()
    if (first === undefined || target === undefined || this.#encrypting !== undefined) return
    const more = this.#appends.length > 1
    try {
      if (first.isWithdrawn) throw appendAborted(undefined, false)
      if (!first.large.proceed(target, more, budget)) return
      this.#queue.setEngineWaiting(more)
    } catch (error) {
      target.unstage()
      this.#queue.refuse(first.pending, fromNative(error))
    }
    this.#queue.handedOverTo((first.pending.sequence + 1) >>> 0)
    this.#appends.shift()
    // The submission of a withdrawn append stopped in the middle of its events, so it cannot be reused.
    if (!first.isWithdrawn) this.#keepSpare(first.large.submission)
    if (this.#appends.length > 0) this.#begin()
    else this.#queue.resume()
  }

  #keepSpare(submission: Submission): void {
    const spares = [...this.#spares, submission]
    const bytes = spares.reduce((sum, { packer }) => sum + packer.bytes.length, 0)
    if (bytes <= SPARE_BYTES) this.#spares.push(submission)
  }
}
