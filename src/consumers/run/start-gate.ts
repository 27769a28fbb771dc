// Decides whether a consumer may start another event now. A pause and the rate limit both leave events in the schedule,
// so waiting for them uses no attempt and no lease.

import { Mutex } from '../../core/loop/mutex.js'
import type { RateLimit } from '../../types/index.js'
import type { Key } from '../state/key.js'
import { readPausedAt } from '../state/records.js'
import type { RunParts } from './parts.js'
import { RateLimiter } from './rate-limiter.js'

export class StartGate {
  /** Whether an operator has paused the consumer. */
  isPaused: boolean
  /** Whether events may have waited here for any length of time, so that their copies in memory can be outdated. */
  mayHaveHeld: boolean
  readonly rate: RateLimiter | undefined
  readonly #consumer: RunParts
  /** Keeps an older value from replacing a newer one. */
  readonly #reading = new Mutex()

  constructor(consumer: RunParts, rateLimit: RateLimit | undefined, isPaused: boolean) {
    this.#consumer = consumer
    this.isPaused = isPaused
    this.mayHaveHeld = isPaused || rateLimit !== undefined
    this.rate = rateLimit && new RateLimiter(consumer, rateLimit)
  }

  /** Like `Retries.take()`. The caller must tell `rate` when the key's event starts. */
  take(prefersNew?: boolean): Key | undefined {
    const { rate } = this
    const { retries, state, alarms } = this.#consumer
    if (this.isPaused) return undefined
    if (rate === undefined) return retries.take(prefersNew)
    if (!state.schedule.mayHaveReady && retries.nextRetryAt > alarms.now()) return undefined
    const key = rate.admits() ? retries.take(prefersNew) : undefined
    if (key !== undefined) rate.took(key)
    return key
  }

  readPause(): Promise<void> {
    const { context, name } = this.#consumer.state
    return this.#reading.run(async () => {
      this.isPaused = (await readPausedAt(context.state, name)) !== undefined
      this.mayHaveHeld ||= this.isPaused
    })
  }
}
