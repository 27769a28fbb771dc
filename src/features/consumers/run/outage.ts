// Tells an outage, in which no event can succeed, from events that fail for reasons of their own.

/** After successes, an outage is announced once this many keys have failed in a row, or nothing has succeeded for this long. */
const ANNOUNCE_AFTER = { keys: 20, ms: 1000 } as const
/** A failed event is held to be at fault once one new event has succeeded for every three waiting keys. */
const FAILURES_PER_SUCCESS = 3
/** In a quiet log, each key may use up its attempts before the next one fails. After this many, the next is an outage. */
const MAX_PARKED_IN_A_ROW = 2

/** What one run passes on to the next, so that restarts during an outage use up no attempts. */
export interface OutageRecord {
  readonly isOn: boolean
  readonly firstSuccesses: number
}

export class Outage implements OutageRecord {
  /** Whether attempts have stopped counting. It starts with two suspect keys, and ends with a success. */
  isOn: boolean
  /** How many events have succeeded at their first attempt. Successful retries prove nothing, because they follow every outage. */
  firstSuccesses: number
  /** The time of the first suspect failure since the last success. */
  startedAt = 0
  /** The keys that have failed since the last success, and are not known to be at fault. */
  readonly #suspects = new Set<string>()
  /** Those of them that have been parked. */
  readonly #parked = new Set<string>()
  #hasSucceeded = false

  constructor(saved: OutageRecord | undefined) {
    this.isOn = saved?.isOn ?? false
    this.firstSuccesses = saved?.firstSuccesses ?? 0
  }

  succeeded(isFirstAttempt: boolean): void {
    if (isFirstAttempt) this.firstSuccesses++
    this.#hasSucceeded = true
    this.isOn = false
    if (this.#suspects.size > 0) this.#suspects.clear()
    if (this.#parked.size > 0) this.#parked.clear()
  }

  /** `firstSuccesses` is that count at the event's first failure, and `waiting` the number of keys that wait for a retry. */
  failed(key: string, firstSuccesses: number, waiting: number, now: number): void {
    // The earlier suspects have been deleted or parked.
    if (waiting === 0) {
      this.isOn = false
      this.#suspects.clear()
    }
    const since = this.firstSuccesses - firstSuccesses
    if (since > 0 && since * FAILURES_PER_SUCCESS >= waiting) return
    if (this.#suspects.size === 0) this.startedAt = now
    if (this.#suspects.size < ANNOUNCE_AFTER.keys) this.#suspects.add(key)
    this.isOn ||=
      this.#suspects.size > 1 ||
      (this.#parked.size >= MAX_PARKED_IN_A_ROW && !this.#parked.has(key))
  }

  /** A consumer that makes no retries at all expects one key after the other to be parked, so then `isEvidence` is false. */
  parked(key: string, isEvidence: boolean): void {
    if (this.#suspects.delete(key) && isEvidence) this.#parked.add(key)
  }

  /** Whether it is worth announcing. A few failures in a row among successes are not. */
  isCertain(now: number): boolean {
    const isLong =
      this.#suspects.size >= ANNOUNCE_AFTER.keys || now - this.startedAt >= ANNOUNCE_AFTER.ms
    return this.isOn && (isLong || !this.#hasSucceeded)
  }
}
