// The client's side of deduplication: numbers the calls that have to take effect once.
import { dateNow } from '../base/platform.js'
import type { RetryHeader } from '../log/writer.js'

export class RetryHeaders {
  /** Made with the first call, because Web Crypto takes a moment to load. */
  #client: string | undefined
  #sequence = 0
  #time = 0
  /** Whether an earlier call may still be in flight, although its caller has had an error. */
  #hasOrphan = false

  next(runsBeside: boolean): RetryHeader {
    this.#time = Math.max(this.#time, dateNow())
    const time = this.#time
    if (runsBeside) return { client: crypto.randomUUID(), sequence: 0, attempt: 0, time }
    this.#client ??= crypto.randomUUID()
    // The writer records a retry before it runs it, which shuts the orphan out.
    const attempt = this.#hasOrphan ? 1 : 0
    return { client: this.#client, sequence: this.#sequence++, attempt, time }
  }

  /** Notes how a call has ended. */
  settle({ client }: RetryHeader, outcome: 'done' | 'refused' | 'unknown'): void {
    if (client === this.#client && outcome !== 'refused') this.#hasOrphan = outcome === 'unknown'
  }

  /** Returns a header that a writer takes whose horizon is ahead of this machine's clock. */
  after(horizon: number, header: RetryHeader): RetryHeader {
    this.#time = Math.max(this.#time, horizon + 1)
    return { ...header, time: this.#time }
  }
}
