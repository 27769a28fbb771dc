// The timers of a consumer, which end together, and keep the process alive together or not at all.
import type { Time, Timer } from '../../base/loop/time.js'

export class Timers {
  readonly #time: Time
  readonly #timers = new Set<Timer>()
  #keepsAlive = true
  #isCancelled = false

  constructor(time: Time) {
    this.#time = time
  }

  now(): number {
    return this.#time.now()
  }

  /** Notes work that goes on, for tests that move the time. */
  during(work: Promise<unknown>): void {
    this.#time.during(work)
  }

  /** Calls back once, unless `cancel` was called. */
  after(ms: number, callback: () => void): void {
    if (this.#isCancelled) return
    const timer = this.#time.after(ms, () => {
      this.#timers.delete(timer)
      callback()
    })
    this.#timers.add(timer)
    if (!this.#keepsAlive) timer.unref()
  }

  keepAlive(keepsAlive: boolean): void {
    this.#keepsAlive = keepsAlive
    for (const timer of this.#timers) {
      if (keepsAlive) timer.ref()
      else timer.unref()
    }
  }

  cancel(): void {
    this.#isCancelled = true
    for (const timer of this.#timers) timer.cancel()
    this.#timers.clear()
  }
}
