// The JavaScript timers of one run of a consumer. They are cancelled together, and keep the process alive together or not at all.
import type { Time, Timer } from '../../../base/loop/time.js'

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

  /** Calls back once, unless the alarms are cancelled. Maintenance never keeps the process alive. */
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

  /** Returns a function that asks for a callback by some time. Only the earliest of the pending requests has a timer. */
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
