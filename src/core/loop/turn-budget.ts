// Limits how long the store works in one turn of the event loop. A result that is available immediately resolves before
// timers and sockets are served, so a loop that awaits such results could starve them for ever. Work therefore checks a
// budget, and waits for a later turn once that is spent. See docs/internals/event-loop.md.
import { now, perProcess, queueMicrotask, setImmediate } from './platform.js'
import { Queue } from './queue.js'

// This is low because a step that begins just within the budget still runs to its end. Such a step may take half a
// millisecond, twice that in cold code, and may include a garbage collection.
const RESULTS_MS = 0.25
const APPENDS_MS = 1
// Higher, so that the callers of settled appends need not wait again before their next commands.
const COMMANDS_MS = 1.5
// Packing checks its budget every few events, so it needs less margin.
const PACKING_MS = 0.5
// The responses of one turn share a write to their socket.
const RPC_READS_MS = 2
const SAMPLE_EVERY = 8

/** Whose work waits for a turn. In a server it is the `ReadTurns` or the append queue of a token. */
export type TurnOwner = object | undefined

export class TurnBudget {
  readonly #limitMs: number
  /** Time of the first check in this turn; negative if there was none. */
  #startedAt = -1
  #isSpent = false
  #samples = 0
  /** The callers that wait for a turn, by owner. The first owner is served next. */
  readonly #waiting = new Map<TurnOwner, Queue<() => void>>()
  /** Whether a caller has resumed in this turn. */
  #hasReleased = false

  readonly #endTurn = (): void => {
    this.#startedAt = -1
    this.#isSpent = false
    this.#hasReleased = false
    this.#releaseNext()
  }

  /** Resumes waiting callers one by one until the budget is spent. The work that they do counts against it. */
  readonly #releaseNext = (): void => {
    const waiting = this.#waiting
    if (waiting.size === 0 || this.isSpent()) return
    const [owner, callers] = waiting.entries().next().value as [TurnOwner, Queue<() => void>]
    this.#hasReleased = true
    callers.shift()?.()
    if (callers.length === 0 || waiting.size > 1) waiting.delete(owner)
    if (callers.length > 0) waiting.set(owner, callers)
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
   * A cheaper `isSpent()` for work of a few microseconds. It reads the clock only on every eighth call, because that
   * read would add a thirtieth to such work.
   */
  isSpentSampled(): boolean {
    if (this.#startedAt < 0 || this.#isSpent) return this.isSpent()
    this.#samples = (this.#samples + 1) % SAMPLE_EVERY
    return this.#samples === 0 && this.isSpent()
  }

  /** Whether any caller is waiting for a turn. */
  get isAwaited(): boolean {
    return this.#hasReleased || this.#waiting.size > 0
  }

  /** Resolves in a later turn that has time left. Owners alternate, and the callers of each resume in order. */
  nextTurn(owner?: TurnOwner): Promise<void> {
    return new Promise((resolve) => {
      this.#waiting.getOrInsertComputed(owner, () => new Queue()).push(resolve)
    })
  }
}

/** The budget for reads that are answered without waiting. */
export const resultBudget = perProcess(() => new TurnBudget(RESULTS_MS))

/** The budget for settling appends. It is larger, because the appends of a turn share a submission. */
export const appendBudget = perProcess(() => new TurnBudget(APPENDS_MS))

/** The budget for starting commands. */
export const commandBudget = perProcess(() => new TurnBudget(COMMANDS_MS))

/** The budget for packing arrays of events. */
export const packingBudget = perProcess(() => new TurnBudget(PACKING_MS))

/** The budget for the reads that a server starts for its RPC clients. */
export const rpcReadBudget = perProcess(() => new TurnBudget(RPC_READS_MS))
