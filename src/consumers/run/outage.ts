// Distinguishes an outage, during which no event can succeed, from events that fail for reasons of their own.
//
// A failure is suspect, meaning a possible sign of an outage, unless enough other events have succeeded since its event
// first failed. Two suspect keys with no success in between start an outage, and any success ends it. `retries.ts` acts
// on the result.

/**
 * If this run has had a success, an outage is announced only once it has this many suspect keys, or has lasted this
 * long.
 */
const ANNOUNCE_AFTER = { keys: 20, ms: 1000 } as const
/**
 * A failing event is itself at fault once, since its first failure, one new event has succeeded for every three waiting
 * keys.
 */
const FAILURES_PER_SUCCESS = 3
/**
 * In a quiet log, each key may be parked before the next one fails, so there are never two suspects at once. After this
 * many keys were parked without a success, the next suspect key starts an outage.
 */
const MAX_PARKED_IN_A_ROW = 2

/** The part of the detector that is saved, so that restarts during an outage use up no attempts. */
export interface OutageRecord {
  readonly isOn: boolean
  readonly firstSuccesses: number
}

export class OutageDetector implements OutageRecord {
  /** Whether there is an outage, so that failed attempts do not count. */
  isOn: boolean
  /**
   * How many events have succeeded at their first attempt. Successful retries are not counted: a service that comes
   * back for a moment produces many, which would make the remaining events look guilty.
   */
  firstSuccesses: number
  /** The time of the first suspect failure since the last success. */
  startedAt = 0
  /** The keys that have failed since the last success, and are not known to be at fault. */
  readonly #suspects = new Set<string>()
  /** The suspects that have been parked since the last success. */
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

  /**
   * Records a failure of unknown cause. `firstSuccesses` is the value that this counter had when the event first
   * failed, and `waiting` is the number of waiting keys that are not parked.
   */
  failed(key: string, firstSuccesses: number, waiting: number, now: number): void {
    // The earlier suspects have all been deleted or parked, so start afresh.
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

  /**
   * Records that a key was parked. `isEvidence` is false if that says nothing about an outage, as in a consumer without
   * retries, which parks every key that fails.
   */
  parked(key: string, isEvidence: boolean): void {
    if (this.#suspects.delete(key) && isEvidence) this.#parked.add(key)
  }

  /** Whether the outage should be announced through `onPaused`. A few consecutive failures among successes are not. */
  isCertain(now: number): boolean {
    const isLong =
      this.#suspects.size >= ANNOUNCE_AFTER.keys || now - this.startedAt >= ANNOUNCE_AFTER.ms
    return this.isOn && (isLong || !this.#hasSucceeded)
  }
}
