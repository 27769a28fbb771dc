// Reports the progress of a projection while it catches up.
import { now } from '../../core/loop/platform.js'
import type { ProjectOptions } from '../../types/index.js'

const PROGRESS_MS = 100

export type OnProgress = NonNullable<ProjectOptions['onProgress']>

/** Reports how far a projection has come towards the head that the log had when it started. */
export class CatchUpProgress {
  readonly #head: number
  readonly #onProgress: OnProgress
  #events = 0
  #reportedAt = now()
  #isDone = false

  constructor(head: number, onProgress: OnProgress) {
    this.#head = head
    this.#onProgress = onProgress
  }

  report(events: number, upTo: number): void {
    if (this.#isDone) return
    this.#events += events
    this.#isDone = upTo >= this.#head
    const time = now()
    if (!this.#isDone && time - this.#reportedAt < PROGRESS_MS) return
    this.#reportedAt = time
    const share = this.#isDone ? 1 : (upTo + 1) / (this.#head + 1)
    this.#onProgress({ events: this.#events, share })
  }
}
