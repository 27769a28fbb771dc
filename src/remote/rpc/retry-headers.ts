// The client's side of deduplication. It numbers the calls that must take effect only once.

import type { RetryHeader } from '../../core/calls/writer.js'
import { dateNow, randomUUID } from '../../core/loop/platform.js'

export class RetryHeaders {
  /** The client's id. It is created on first use, because Web Crypto is slow to load. */
  #client: string | undefined
  #sequence = 0
  #time = 0
  /** Whether an earlier call may still be in flight, although its caller has already received an error. */
  #hasOrphan = false

  next(runsBeside: boolean): RetryHeader {
    this.#time = Math.max(this.#time, dateNow())
    const time = this.#time
    if (runsBeside) return { client: randomUUID(), sequence: 0, attempt: 0, time }
    this.#client ??= randomUUID()
    // Send the call as a retry. The writer records a retry before running it, which fences off the earlier call.
    const attempt = this.#hasOrphan ? 1 : 0
    return { client: this.#client, sequence: this.#sequence++, attempt, time }
  }

  /** Records how a call ended. */
  settle({ client }: RetryHeader, outcome: 'done' | 'refused' | 'unknown'): void {
    if (client === this.#client && outcome !== 'refused') this.#hasOrphan = outcome === 'unknown'
  }

  /** Returns the header with a time after the writer's horizon, for when this machine's clock is behind that. */
  after(horizon: number, header: RetryHeader): RetryHeader {
    this.#time = Math.max(this.#time, horizon + 1)
    return { ...header, time: this.#time }
  }
}
