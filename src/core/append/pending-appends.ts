// Keeps the promises of unsettled appends in the order of their calls, and settles them with the engine's outcomes.

import type { Receipt } from '../../types/index.js'
import { rejectTraced } from '../errors/rejection.js'
import { queueMicrotask, setImmediate } from '../loop/platform.js'
import { appendBudget } from '../loop/turn-budget.js'
import { Waiters } from '../loop/waiters.js'
import { isAtOrAfter } from './packed.js'
import type { Outcomes } from './receipt.js'
import type { Repeats } from './repeats.js'
import type { AppendedEntities } from './submission.js'

// Appends are settled in batches of about this many events. Their callers run between the batches, so that their next
// appends are already on the way to the writer while the rest are settled.
const SETTLED_AT_ONCE = 8
// A command's events count only this much towards a batch, so commands settle in larger batches. A command goes through
// many steps, and each step is faster if it runs many times in a row.
const COMMAND_WEIGHT = 1 / 4

type Resolve = (receipt: Receipt | PromiseLike<Receipt>) => void

const receiptAfter = (step: () => Promise<void>, receipt: Receipt): Promise<Receipt> =>
  step().then(() => receipt)

// One executor serves all promises, because a closure for each append would cost more than packing the event.
let capturedResolve: Resolve | undefined
function capture(resolve: Resolve): void {
  capturedResolve = resolve
}

/** An append whose promise has not settled. */
export class PendingAppend implements AppendedEntities {
  readonly sequence: number
  entities: string | string[] = ''
  resolve!: Resolve
  /** Whether it was rejected before it reached the engine, in which case no outcome will arrive. */
  isRefused = false
  signal: AbortSignal | undefined
  declare guard?: AppendedEntities['guard']
  declare afterStoring?: AppendedEntities['afterStoring']
  declare refusal?: unknown
  declare sent?: AppendedEntities['sent']

  constructor(sequence: number) {
    this.sequence = sequence
  }

  /** Creates the promise that `resolve` settles. Call it only once. */
  promise(): Promise<Receipt> {
    const promise = new Promise<Receipt>(capture)
    this.resolve = capturedResolve as Resolve
    // Otherwise the variable would retain the promise and, through an error's stack, the caller's events.
    capturedResolve = undefined
    return promise
  }
}

// A placeholder for settled appends in the list. Without it, they and their receipts would stay alive until the list is
// shortened, and V8 would copy them in each garbage collection.
const SETTLED = new PendingAppend(-1)

export class PendingAppends {
  /** It is set when the store's context is assembled. */
  repeats: Repeats | undefined
  // Appends are settled from the front. The entries before #first have settled, and are removed in bulk once there are
  // many.
  readonly #pending: PendingAppend[] = []
  #first = 0
  // Batches of outcomes that are still to be processed. The first may be partly processed.
  readonly #outcomes: Outcomes[] = []
  readonly #onEmpty: () => void
  #onDrained: (() => void) | undefined
  readonly #waiters = new Waiters<number>()

  /** `onEmpty` is called whenever the last append has settled. */
  constructor(onEmpty: () => void) {
    this.#onEmpty = onEmpty
  }

  get size(): number {
    return this.#pending.length - this.#first
  }

  /** Whether the outcome of an unsettled append may need a review. */
  get hasSent(): boolean {
    return this.#pending.some(({ sent }) => sent !== undefined)
  }

  bySequence(): Map<number, PendingAppend> {
    return new Map(this.#pending.slice(this.#first).map((append) => [append.sequence, append]))
  }

  push(append: PendingAppend): void {
    this.#pending.push(append)
  }

  /** Resolves when every append so far has settled. */
  drained(): Promise<void> {
    if (this.size === 0) return Promise.resolve()
    return new Promise((resolve) => {
      this.#onDrained = resolve
    })
  }

  /** Resolves when every append before a sequence number has settled. */
  settledBefore(sequence: number): Promise<void> {
    const settled = this.#waiters.add(sequence)
    this.#notifyWaiters()
    return settled
  }

  #notifyWaiters(): void {
    const first = this.#pending[this.#first]
    this.#waiters.resolve((wanted) => first === undefined || isAtOrAfter(first.sequence, wanted))
  }

  /** Settles appends with their outcomes, once all earlier outcomes have been processed. */
  receive(outcomes: Outcomes): void {
    this.#outcomes.push(outcomes)
    if (this.#outcomes.length === 1) this.#settleSome()
  }

  /**
   * Settles a few appends, and continues once their callers have run, or in the next turn if the budget is spent. It
   * always settles some, because continuous reads could otherwise use up every turn's budget.
   */
  readonly #settleSome = (): void => {
    let left = SETTLED_AT_ONCE
    while (left > 0) {
      const outcomes = this.#outcomes[0]
      if (outcomes === undefined) return
      const append = this.#appendOf(outcomes)
      const reviewing = append.sent && this.repeats?.reviewIfNeeded(append, outcomes)
      if (reviewing !== undefined) {
        const { afterStoring } = append
        append.resolve(
          afterStoring ? reviewing.then((first) => receiptAfter(afterStoring, first)) : reviewing,
        )
        this.#settled(outcomes)
        left--
        continue
      }
      if (outcomes.failed) {
        // Rejecting takes a few microtasks. Continue only afterwards, to keep the order.
        rejectTraced(append.resolve, append.refusal ?? outcomes.error(), () => {
          this.#settled(outcomes)
          this.#scheduleRest()
        })
        return
      }
      left -= Math.max(outcomes.count, 1) * (append.guard === undefined ? 1 : COMMAND_WEIGHT)
      const receipt = outcomes.receipt(append.entities)
      append.resolve(
        append.afterStoring === undefined ? receipt : receiptAfter(append.afterStoring, receipt),
      )
      this.#settled(outcomes)
    }
    this.#scheduleRest()
  }

  #scheduleRest(): void {
    if (this.#outcomes.length === 0) return
    if (appendBudget.isSpent()) setImmediate(this.#settleSome)
    else queueMicrotask(this.#settleSome)
  }

  /** Returns the append that the current outcome belongs to. */
  #appendOf(outcomes: Outcomes): PendingAppend {
    const append = this.#pending[this.#first]
    if (append === undefined || append.sequence !== outcomes.sequence) {
      throw new Error(`an outcome of append ${outcomes.sequence} is out of order`)
    }
    return append
  }

  /** Drops the first append, and moves on to the next outcome. */
  #settled(outcomes: Outcomes): void {
    this.#pending[this.#first++] = SETTLED
    this.#afterSettling()
    outcomes.next()
    if (outcomes.atEnd) this.#outcomes.shift()
  }

  /** Rejects an append that will never reach the engine, without waiting for earlier appends to settle. */
  refuse(append: PendingAppend, error: unknown): void {
    append.isRefused = true
    rejectTraced(append.resolve, error, () => this.#afterSettling())
  }

  /** Rejects the appends from a sequence number on, each with an error of its own. */
  rejectFrom(sequence: number, error: () => unknown): void {
    for (const append of this.#pending.slice(this.#first)) {
      if (isAtOrAfter(append.sequence, sequence) && !append.isRefused) this.refuse(append, error())
    }
  }

  #afterSettling(): void {
    while (this.#pending[this.#first]?.isRefused === true) this.#pending[this.#first++] = SETTLED
    if (this.#waiters.size > 0) this.#notifyWaiters()
    if (this.#first === this.#pending.length) {
      this.#pending.length = 0
      this.#first = 0
      this.#onEmpty()
      this.#onDrained?.()
    } else if (this.#first >= 1024 && this.#first * 2 >= this.#pending.length) {
      this.#pending.splice(0, this.#first)
      this.#first = 0
    }
  }
}
