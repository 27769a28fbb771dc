// Progress of an export or import.
import { now } from '../../base/platform.js'
import type { Progress } from '../../types/index.js'

const REPORT_MS = 100

export class ProgressReport {
  readonly #listener: ((progress: Progress) => void) | undefined
  #reportedAt = now()
  events = 0
  bytes = 0
  /** The share that is done, as far as it is known. */
  share = 0

  constructor(listener: ((progress: Progress) => void) | undefined) {
    this.#listener = listener
  }

  /** Reports, unless it has less than 100 ms ago. An error of the listener ends the work. */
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
