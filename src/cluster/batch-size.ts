// How many bytes a node puts or reads in one call: as many as its connection carries in less than a second.

/** Other nodes wait two seconds for the next part of a change, so a call aims at well under that. */
const TARGET_MS = 600
/** No batch is smaller. The time of a call with less than half of this is taken for latency. */
const LEAST_BATCH_BYTES = 16_384
const MAX_GROWTH = 16

export class BatchSize {
  #bytes: number
  readonly #most: number
  /** The times of the last two small calls. Smaller batches would not shorten that part of a call. */
  #latenciesMs = [0, 0]

  constructor(first: number, most: number) {
    this.#bytes = Math.min(first, most)
    this.#most = most
  }

  get bytes(): number {
    return this.#bytes
  }

  /** Notes a call that has carried some bytes. */
  record(bytes: number, ms: number): void {
    if (bytes < LEAST_BATCH_BYTES / 2) {
      this.#latenciesMs = [this.#latenciesMs[1] || ms, ms]
      return
    }
    const latencyMs = Math.min(...this.#latenciesMs)
    const factor = Math.max(TARGET_MS, latencyMs) / Math.max(ms - latencyMs, 1)
    const fitting = bytes * Math.min(factor, MAX_GROWTH)
    this.#set(factor < 1 ? fitting : Math.max(fitting, this.#bytes))
  }

  /** Notes a call that has failed, perhaps because of its size. */
  shrink(): void {
    this.#set(this.#bytes / 2)
  }

  #set(bytes: number): void {
    this.#bytes = Math.floor(Math.min(Math.max(bytes, LEAST_BATCH_BYTES), this.#most))
  }
}
