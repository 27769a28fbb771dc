// Adapts the size of journal calls to the measured throughput, so that each call takes less than a second.

/** Other nodes wait only two seconds for the next part of a change, so a call must stay well below that. */
const TARGET_MS = 600
/** The smallest batch. Calls with less than half of this are used to measure latency instead of throughput. */
const MIN_BATCH_BYTES = 16_384
const MAX_GROWTH = 16

export class BatchSize {
  #bytes: number
  readonly #maxBytes: number
  /** The durations of the last two small calls. Latency is subtracted, because smaller batches would not reduce it. */
  #latenciesMs = [0, 0]

  constructor(initialBytes: number, maxBytes: number) {
    this.#bytes = Math.min(initialBytes, maxBytes)
    this.#maxBytes = maxBytes
  }

  get bytes(): number {
    return this.#bytes
  }

  /** Adjusts the size after a call that transferred `bytes` in `ms`. */
  record(bytes: number, ms: number): void {
    if (bytes < MIN_BATCH_BYTES / 2) {
      this.#latenciesMs = [this.#latenciesMs[1] || ms, ms]
      return
    }
    const latencyMs = Math.min(...this.#latenciesMs)
    const factor = Math.max(TARGET_MS, latencyMs) / Math.max(ms - latencyMs, 1)
    const fitting = bytes * Math.min(factor, MAX_GROWTH)
    this.#set(factor < 1 ? fitting : Math.max(fitting, this.#bytes))
  }

  /** Halves the size after a failed call, which may have been too large. */
  shrink(): void {
    this.#set(this.#bytes / 2)
  }

  #set(bytes: number): void {
    this.#bytes = Math.floor(Math.min(Math.max(bytes, MIN_BATCH_BYTES), this.#maxBytes))
  }
}
