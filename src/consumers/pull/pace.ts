// Decides how many events a worker leases ahead: as many as its handlers have lately finished in a few milliseconds. A
// round trip then serves many quick handlers, and slow ones keep no event from other workers.

import type { Lookahead } from './calls.js'

const AHEAD_MS = 20
const MAX_EVENTS = 1024
/** The manual promises that no more than this is delivered after its deletion. */
const MAX_BYTES = 2 << 20
/** The weight of the latest handler in the averages. */
const WEIGHT = 1 / 16
/** What a failure leaves of `#credit`. */
const AFTER_FAILURE = 0.9

export class Pace {
  readonly #concurrency: number
  /** Each success adds an event, so a worker that is new or failing leases little. */
  #credit = 0
  #handlerMs: number | undefined
  #eventBytes = 0

  constructor(concurrency: number) {
    this.#concurrency = concurrency
  }

  get ahead(): Lookahead | undefined {
    const ofKey = Math.min(AHEAD_MS / (this.#handlerMs ?? Infinity), MAX_EVENTS)
    const most = Math.min(this.#credit, MAX_BYTES / this.#eventBytes)
    const events = Math.floor(Math.min(ofKey * this.#concurrency, most))
    return ofKey >= 1 && events > 0 ? { events, ofKey: Math.floor(ofKey) } : undefined
  }

  received(eventBytes: number): void {
    this.#eventBytes = Math.max(eventBytes, this.#eventBytes / 2)
  }

  handled(ms: number, hasSucceeded: boolean): void {
    const before = this.#handlerMs ?? ms
    this.#handlerMs = before + (ms - before) * WEIGHT
    this.#credit = hasSucceeded
      ? Math.min(this.#credit + 1, MAX_EVENTS)
      : this.#credit * AFTER_FAILURE
  }
}
