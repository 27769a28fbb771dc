// Time budgets for the work of one turn of the event loop. An answer that is there at once resolves before timers and
// sockets get their turn, so a loop that awaits such answers could keep them waiting for ever. Work that finds its
// budget spent waits for a later turn.
import { now, queueMicrotask, setImmediate } from '../platform.js'

// Leaves room for the last step, which begins before the budget is spent. It may take half a millisecond, twice as much
// in cold code, and meet a garbage collection.
const ANSWERING_MS = 0.25
// Arrays are packed in steps of a few events, so they need less room.
const PACKING_MS = 0.5
const SAMPLE_EVERY = 8

export class TurnBudget {
  readonly #limitMs: number
  /** Time of the first check in this turn; negative if there was none. */
  #startedAt = -1
  #isSpent = false
  #samples = 0
  /** Callers that wait for a turn, in order. The first #released of them have continued in this turn. */
  readonly #waiting: (() => void)[] = []
  #released = 0

  readonly #endTurn = (): void => {
    this.#startedAt = -1
    this.#isSpent = false
    this.#waiting.splice(0, this.#released)
    this.#released = 0
    this.#releaseNext()
  }

  /** Lets callers continue one after another until the budget is spent. Their work counts too. */
  readonly #releaseNext = (): void => {
    const release = this.#waiting[this.#released]
    if (release === undefined || this.isSpent()) return
    this.#released++
    release()
    queueMicrotask(this.#releaseNext)
  }

  constructor(limitMs: number) {
    this.#limitMs = limitMs
  }

  /** Starts the budget of this turn, unless it has started. */
  start(): void {
    if (this.#startedAt >= 0) return
    this.#startedAt = now()
    setImmediate(this.#endTurn)
  }

  /** Whether the budget of this turn is spent. The first check of a turn starts it. */
  isSpent(): boolean {
    if (this.#startedAt < 0) this.start()
    else if (!this.#isSpent) this.#isSpent = now() - this.#startedAt > this.#limitMs
    return this.#isSpent
  }

  /**
   * Checks the same before work of a few microseconds. It reads the clock once in eight times, because that takes a thirtieth
   * of such work.
   */
  isSpentSampled(): boolean {
    if (this.#startedAt < 0 || this.#isSpent) return this.isSpent()
    this.#samples = (this.#samples + 1) % SAMPLE_EVERY
    return this.#samples === 0 && this.isSpent()
  }

  /** Whether anybody waits for a turn. */
  get isAwaited(): boolean {
    return this.#waiting.length > 0
  }

  /** Resolves in a later turn with time left, after all callers that waited before. */
  nextTurn(): Promise<void> {
    return new Promise((resolve) => {
      this.#waiting.push(resolve)
    })
  }
}

/** The budget for answers that are there at once, and for settling appends. */
export const answering = new TurnBudget(ANSWERING_MS)

/** The budget for packing arrays of events. */
export const packing = new TurnBudget(PACKING_MS)
