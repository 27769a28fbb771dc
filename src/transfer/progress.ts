// Progress of an export or import.
import { now } from '../core/loop/platform.js'
import type { Progress } from '../types/index.js'

const REPORT_MS = 100

export class ProgressReport {
  readonly #listener: ((progress: Progress) => void) | undefined
  #reportedAt = now()
  events = 0
  bytes = 0
  /** The fraction that is done, as far as it is known. */
  share = 0

  constructor(listener: ((progress: Progress) => void) | undefined) {
    this.#listener = listener
  }

  /** Calls the listener, at most once in 100 ms. If the listener throws, the transfer fails. */
  step(): void {
    if (this.#listener === undefined || now() - this.#reportedAt < REPORT_MS) return
    this.#reportedAt = now()
    this.#report(Math.min(this.share, 1))
  }

  end(): void {
    this.#report(1)
  }

  #report(share: number): void {
    this.#listener?.({ events: this.events, bytes: this.bytes, share })
  }
}
