// The JavaScript timers of one run. They are called alarms to distinguish them from a consumer's durable timers. They
// are cancelled together, and either all of them keep the process alive or none does.
import type { Time, Timer } from '../../core/loop/time.js'

export class Alarms {
  isCancelled = false
  readonly #time: Time
  readonly #timers = new Set<Timer>()
  #keepsAlive = true

  constructor(time: Time) {
    this.#time = time
  }

  now(): number {
    return this.#time.now()
  }

  /**
   * Calls `callback` once, unless the alarms are cancelled first. A maintenance alarm never keeps the process alive.
   */
  after(ms: number, callback: () => void, kind?: 'maintenance'): Timer | undefined {
    if (this.isCancelled) return undefined
    const ring = (): void => {
      this.#timers.delete(timer)
      if (!this.isCancelled) callback()
    }
    const timer = this.#time.after(ms, ring, kind)
    if (kind === undefined) this.#timers.add(timer)
    if (kind !== undefined || !this.#keepsAlive) timer.unref()
    return timer
  }

  /**
   * Returns a function that requests a call of `callback` at a certain time. Only the earliest request is kept, so the
   * callback must repeat any later request that it still needs.
   */
  earliest(callback: (dueAt: number) => void): (dueAt: number) => void {
    let pending: { readonly dueAt: number; readonly timer: Timer | undefined } | undefined
    return (dueAt) => {
      if (dueAt >= (pending?.dueAt ?? Infinity)) return
      pending?.timer?.cancel()
      this.#timers.delete(pending?.timer as Timer)
      const timer = this.after(Math.max(dueAt - this.now(), 0), () => {
        pending = undefined
        callback(dueAt)
      })
      pending = { dueAt, timer }
    }
  }

  keepAlive(keepsAlive: boolean): void {
    this.#keepsAlive = keepsAlive
    for (const timer of this.#timers) {
      if (keepsAlive) timer.ref()
      else timer.unref()
    }
  }

  cancel(): void {
    this.isCancelled = true
    for (const timer of this.#timers) timer.cancel()
    this.#timers.clear()
  }
}
