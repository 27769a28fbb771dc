// Warns of a call of `reset` or `apply` that does not end. It may only be slow, so it is not rejected.
import { systemTime, type Timer } from '../base/loop/time.js'
import { isFirstWarningOf, warn } from '../base/warnings.js'

const LONG_WAIT_MS = 10_000

/** The calls of a transaction share one timer, so a call can wait for up to two periods before it is noticed. */
export class LongWait {
  readonly #name: string
  #timer: Timer | undefined
  #calls = 0

  /** `name` is the projection's name, in quotes. */
  constructor(name: string) {
    this.#name = name
  }

  /** Notes that a call has begun to wait, and so that the one before it has ended. */
  begin(callee: 'reset' | 'apply'): void {
    this.#calls++
    if (this.#timer === undefined) this.#watch(callee)
  }

  /** Call this after the last call of a transaction. */
  end(): void {
    this.#timer?.cancel()
    this.#timer = undefined
  }

  #watch(callee: string): void {
    const calls = this.#calls
    this.#timer = systemTime.after(LONG_WAIT_MS, () => {
      if (this.#calls !== calls) return this.#watch(callee)
      if (!isFirstWarningOf(this, 'long wait')) return
      warn(
        'TETRALOG_LONG_WAIT',
        `The projection ${this.#name} has waited over 10 seconds for one call of ${callee}(). If that uses the database or pool instead of its first argument, such as Kysely's db instead of trx, this is probably a deadlock: run every statement on that argument.`,
      )
    })
    this.#timer.unref()
  }
}
