// The option `rateLimit`, as a sliding window over the times at which attempts started.
//
// The window is saved in the consumer's record, so that the next run continues it. A crash must not lose any start, and a
// save before each would be slow. So the limiter saves a *reservation*: a number of starts, and the time by which they will
// have happened. A run that finds one counts it as used at that time.

import { messageOf } from '../../core/errors/describe.js'
import type { RateLimit } from '../../types/index.js'
import type { Key } from '../state/key.js'
import type { SavedStarts } from '../state/records.js'
import type { RunParts } from './parts.js'

/** Starts within this share of the window are counted together, at the time of the last. That bounds the record's size. */
const MERGED_SHARE = 1 / 100
/** A reservation has at most this share of the limit, which is what a crash can waste. */
const RESERVED_SHARE = 1 / 10
/** How long a reservation lasts. It gets longer if saving it takes most of that time. */
const RESERVED_MS = { least: 1000, most: 60_000 } as const
const RETRY_MS = 100

export class RateLimiter {
  /** The save of a reservation that is under way. It never rejects. */
  reserving: Promise<void> | undefined
  /** Set while reservations cannot be saved. */
  problem: string | undefined
  readonly #consumer: RunParts
  readonly #limit: RateLimit
  readonly #wakeBy: (time: number) => void
  /** The saved times are those of the writer's clock, because the next run may be on another machine. */
  readonly #clockOffset: number
  /** The starts within the window, oldest first, and their total. */
  readonly #starts: [at: number, count: number][]
  #count = 0
  /** When the last entry of `#starts` was begun. */
  #mergesSince = -Infinity
  /** The keys that were taken, and are not yet known to have started. Each counts as if it started now. */
  readonly #taken = new Set<Key>()
  #reserved = { size: 0, left: 0, until: 0 }
  #reservedMs: number = RESERVED_MS.least
  #hasFailed = false

  constructor(consumer: RunParts, limit: RateLimit) {
    const { clockOffset, record } = consumer.state
    this.#consumer = consumer
    this.#limit = limit
    this.#wakeBy = consumer.alarms.earliest(() => consumer.onChange())
    this.#clockOffset = clockOffset
    this.#starts = (record.starts ?? []).map(([at, count]) => [at - clockOffset, count])
    for (const [, count] of this.#starts) this.#count += count
  }

  /** Whether another attempt may start now. If not, the consumer's `onChange()` is called when that may have changed. */
  admits(): boolean {
    if (this.reserving !== undefined || this.#hasFailed) return false
    const now = this.#consumer.alarms.now()
    const room = this.#roomAt(now)
    const { left, until } = this.#reserved
    const [oldest] = this.#starts
    if (room > 0 && left > 0 && now <= until) return true
    if (room > 0) this.#reserve(room, now)
    else if (oldest !== undefined) this.#wakeBy(oldest[0] + this.#limit.windowMs)
    return false
  }

  took(key: Key): void {
    this.#taken.add(key)
    this.#reserved.left--
  }

  /**
   * Counts a key that the previous run has taken. Its worker may start it only now, however long ago that was, so it takes
   * the place of the newest saved start.
   */
  inherited(key: Key): void {
    const newest = this.#starts.findLast(([, count]) => count > 0)
    this.#taken.add(key)
    if (newest === undefined) return
    newest[1]--
    this.#count--
  }

  /** Undoes `took()`. Otherwise each look at a key that has to wait would cost a new reservation. */
  putBack(key: Key): void {
    if (this.#taken.delete(key)) this.#reserved.left++
  }

  /** Call this when a key's attempt starts, or as soon as possible afterwards. Further calls do nothing. */
  started(key: Key): void {
    if (!this.#taken.delete(key)) return
    const now = this.#consumer.alarms.now()
    const last = this.#starts.at(-1)
    this.#count++
    if (last !== undefined && now - this.#mergesSince < this.#limit.windowMs * MERGED_SHARE) {
      last[0] = Math.max(last[0], now)
      last[1]++
    } else {
      this.#starts.push([now, 1])
      this.#mergesSince = now
    }
  }

  /** Returns what to save. It includes every start that can happen before the next save. */
  record(isClosed: boolean): SavedStarts {
    const now = this.#consumer.alarms.now()
    const { left, until } = this.#reserved
    this.#forgetUnstarted()
    const open = this.#taken.size + (isClosed || now > until ? 0 : left)
    const all = open === 0 ? this.#starts : [...this.#starts, [Math.max(until, now), open] as const]
    return all.map(([at, count]) => [at + this.#clockOffset, count])
  }

  #roomAt(now: number): number {
    const { max, windowMs } = this.#limit
    const starts = this.#starts
    // Only a clock that was set back leaves starts this far ahead.
    if ((starts[0]?.[0] ?? now) > now + RESERVED_MS.most)
      for (const entry of starts) entry[0] = Math.min(entry[0], now)
    while ((starts[0]?.[0] ?? Infinity) + windowMs <= now) this.#count -= starts.shift()?.[1] ?? 0
    if (this.#count + this.#taken.size >= max) this.#forgetUnstarted()
    return max - this.#count - this.#taken.size
  }

  /** A key may go back to the schedule without an attempt, as when its event was deleted. */
  #forgetUnstarted(): void {
    for (const key of this.#taken) if (key.state !== 'running') this.#taken.delete(key)
  }

  /** Reserves more than was used of the last reservation, so that a busy consumer needs few saves and an idle one wastes little. */
  #reserve(room: number, now: number): void {
    const { state, alarms, onChange, onFailure } = this.#consumer
    const used = this.#reserved.size - this.#reserved.left
    const size = Math.min(4 * used || 1, Math.ceil(this.#limit.max * RESERVED_SHARE), room)
    this.#reserved = { size, left: size, until: now + this.#reservedMs }
    const onSaved = (): void => {
      const { least, most } = RESERVED_MS
      this.problem = undefined
      this.#reservedMs = Math.min(Math.max(4 * (alarms.now() - now), least), most)
    }
    const onError = (error: unknown): void => {
      this.#reserved = { size: 0, left: 0, until: 0 }
      this.#hasFailed = true
      this.problem = `The consumer '${state.name}' starts no event, because it cannot save the state of its rate limit. It keeps trying: ${messageOf(error)}`
      if ((error as { retryable?: boolean }).retryable !== true) onFailure(error)
      alarms.after(RETRY_MS, () => {
        this.#hasFailed = false
        onChange()
      })
    }
    this.reserving = state
      .save('always')
      .then(onSaved, onError)
      .then(() => {
        this.reserving = undefined
        onChange()
      })
    state.context.time.during(this.reserving)
  }
}
