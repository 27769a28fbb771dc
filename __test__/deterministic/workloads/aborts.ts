// The signal of a command, which is aborted at a random moment. The command must then end soon, whatever else has failed.
import { pick, spread } from '../random.js'
import { fail, note, sleep } from '../scheduler.js'
import type { Failure } from '../world.js'

/** How long a command waits for the outcome of an append that it has already sent. */
const GRACE_MS = 1000
/** Enough for the few slow steps that may follow, and much less than an outage can last. */
const MARGIN_MS = 4000

export class Abort {
  readonly #controller = new AbortController()
  readonly signal: AbortSignal = this.#controller.signal
  readonly #moment = pick(['after the call', 'after the call', 'in decide', 'after decide'])
  readonly #name: string
  #isSettled = false

  constructor(name: string) {
    this.#name = name
    if (this.#moment === 'after the call') void sleep(spread(0.05, 2000)).then(() => this.#abort())
  }

  onDecide(): void {
    if (this.#moment === 'in decide') void this.#abort()
    if (this.#moment === 'after decide') void sleep(spread(0.01, 50)).then(() => this.#abort())
  }

  onSettled(): void {
    this.#isSettled = true
  }

  /** A command that rejects with the signal's reason must never be stored. */
  isReason(error: unknown): boolean {
    return this.signal.aborted && error === this.signal.reason
  }

  /** Whether an aborted command may reject with this error. */
  explains(error: Failure): boolean {
    const mayBeStored =
      error.code === 'ERR_ABORTED' && (error.written === 'unknown' || error.written === true)
    return this.isReason(error) || (this.signal.aborted && mayBeStored)
  }

  async #abort(): Promise<void> {
    if (this.#isSettled || this.signal.aborted) return
    note(`abort ${this.#name}`)
    this.#controller.abort(new Error(`The signal of ${this.#name} was aborted.`))
    // Short sleeps count only the time in which the process is not frozen.
    for (let ms = 0; ms < GRACE_MS + MARGIN_MS && !this.#isSettled; ms += 250) await sleep(250)
    if (!this.#isSettled) fail('an aborted command does not end', this.#name)
  }
}
