// The retry policy of all consumers: backoff, parking (dead-lettering), and their exceptions during an outage.
//
// The only way to distinguish a long series of bad events from an outage is to try the events behind them. So new
// events are always delivered, and failing ones never hold them up. An outage affects only the events that have failed.
// Their attempts stop counting, so that none is parked, and their retries are throttled, so that the service that is
// down is not flooded.

import { publishChange } from '../../core/health/telemetry.js'
import { backoffMs, jittered } from '../../core/loop/task.js'
import type { ConsumerChange } from '../../types/index.js'
import { withoutPlaintext } from '../encrypted-errors.js'
import { isThrottled, type Key, type KeyRecord, pendingAt } from '../state/key.js'
import type { ConsumerState } from '../state/state.js'
import type { Alarms } from './alarms.js'
import { OutageDetector } from './outage.js'

/** After this long, a running handler counts as slow, and stops holding up other keys. */
export const SLOW_MS = 1000
/**
 * During an outage, the gap between retries is this fraction of its duration so far, up to `maxMs`. A short outage
 * therefore delays them very little.
 */
const THROTTLE = { share: 1 / 1000, maxMs: 100 } as const
/** The longest backoff after a failure that is not the event's fault, unless the configured first delay is longer. */
const BLAMELESS_MS = 1000

export interface RetryOptions {
  readonly attempts: number
  /** Without it, retries are immediate and outages are not detected. Only KurrentDB's groups lack it. */
  readonly retryDelayMs?: readonly [first: number, max: number] | undefined
  readonly onExhausted?: 'park' | 'stop'
}

/**
 * What a failure is blamed on, which decides whether it counts towards the limit of `attempts`.
 *
 * - `unknown`: the event or an outage. During an outage, only an event's first attempt counts.
 * - `event`: the event. It counts like `unknown`, but is no evidence of an outage.
 * - `crash`: the handler crashed the process. It always counts.
 * - `permanent`: the handler ruled out further attempts, as with `PermanentError`.
 * - `worker`: a worker on which everything fails. It does not count.
 * - `undelivered`: the lease expired before a handler started, so it is not an attempt at all.
 */
export type Cause = 'unknown' | 'event' | 'crash' | 'permanent' | 'worker' | 'undelivered'

export interface FailedAttempt {
  readonly cause: Cause
  /** The text to save in the key's record. It is encrypted if the store has encryption. */
  readonly message: string
  /** Set if `message` is encrypted. See `KeyRecord`. */
  readonly summary?: string | undefined
  readonly error: unknown
  /** Set if the failure is the expiry of a lease. */
  readonly isExpiry?: true
  /** Set if `message` is the store's own, and so quotes no data. */
  readonly isOwnMessage?: true | undefined
  /** How many attempts this failure represents, which can be several after crashes. Default: 1. */
  readonly attempts?: number
  /** See `KeyRecord`. */
  readonly failedUpTo?: number | undefined
}

/** When a postponed event is due: at a certain time, or after a delay. */
export interface Deferral {
  readonly retryAt?: number
  readonly retryAfterMs?: number
  /** Describes the store's own error, if that is the reason rather than `RetryLater`. */
  readonly waitsFor?: string
  /** Lets the delay of such a wait grow to this. It is in proportion to the wait so far. */
  readonly longestMs?: number
  /** See `KeyRecord`. */
  readonly failedUpTo?: number | undefined
}

/** What follows a failure. `pause` is a retry that also announces an outage. */
export type FailureAction = 'retry' | 'pause' | 'park' | 'stop'

export class Retries {
  readonly outage: OutageDetector
  readonly #state: ConsumerState
  readonly #options: RetryOptions
  readonly #alarms: Alarms
  readonly #onChange: () => void
  /** Whether the current outage has been announced. Retries are throttled only from then on. */
  #isAnnounced = false
  /** During an outage, no throttled retry (see `isThrottled()`) starts before this time. */
  #nextProbeAt = 0
  /** Whether a waiting key goes next, if one is due. This alternates, so that neither kind of key starves. */
  #prefersWaiting = true
  /** New events go first until this time, so that failing retries take at most half of the handlers' time. */
  #prefersNewUntil = 0
  /** Every event in the window was read at this deletion epoch or a later one. */
  #epoch = 0
  /** Whether the alarm of `watch()` is set. */
  #isWatching = false

  constructor(state: ConsumerState, options: RetryOptions, alarms: Alarms, onChange: () => void) {
    this.#state = state
    this.#options = options
    this.#alarms = alarms
    this.#onChange = onChange
    this.outage = new OutageDetector(state.record.outage)
    this.noteEpoch()
  }

  get isPaused(): boolean {
    return this.#isAnnounced && this.outage.isOn && this.#state.waiting.unfinished > 0
  }

  /** Records the current deletion epoch for the events that are read next. Call it only while the window is empty. */
  noteEpoch(): void {
    this.#epoch = this.#state.context.session.native.deletionEpoch
  }

  /** The earliest time at which `take()` can return a waiting key. */
  get nextRetryAt(): number {
    return this.#state.waiting.nextDueAt(this.#nextProbeAt)
  }

  /**
   * Takes the next key to run, if a handler is free. Waiting keys and new ones alternate, unless `prefersNew` is set.
   */
  take(prefersNew = false): Key | undefined {
    const now = this.#alarms.now()
    const prefersWaiting = this.#prefersWaiting && !prefersNew && now >= this.#prefersNewUntil
    const key = this.#state.schedule.take(now, this.#nextProbeAt, prefersWaiting)
    if (key === undefined) return undefined
    key.startedAt ??= now
    // A slow key leaves the window with its event, and `#epoch` then moves on.
    key.readEpoch ??= this.#epoch
    this.#prefersWaiting = key.record === undefined
    if (this.isPaused && key.record !== undefined && isThrottled(key.record))
      this.#nextProbeAt =
        now +
        Math.ceil(Math.min((now - this.outage.startedAt + 1) * THROTTLE.share, THROTTLE.maxMs))
    return key
  }

  /**
   * Checks periodically for slow handlers, and moves their keys out of the window. It stops when no candidates remain.
   */
  watch(afterMs = SLOW_MS): void {
    if (this.#isWatching) return
    this.#isWatching = true
    this.#alarms.after(afterMs, () => {
      this.#isWatching = false
      const now = this.#alarms.now()
      const oldest = this.#state.schedule.setAsideSlow(now - SLOW_MS)
      if (oldest !== undefined) this.watch(Math.max(oldest + SLOW_MS - now, 100))
      this.#onChange()
    })
  }

  succeeded(key: Key): void {
    const { schedule, waiting } = this.#state
    waiting.noteSuccess()
    if (key.record?.wait !== undefined) waiting.wake()
    this.outage.succeeded(key.attempts === 0)
    schedule.done(key)
    if (this.#isAnnounced) this.#publish('resume', { position: schedule.checkpoint })
    this.#isAnnounced = false
    this.#nextProbeAt = 0
  }

  /** Postpones a running key's next event without using an attempt. */
  defer(key: Key, deferral: Deferral): void {
    if (deferral.waitsFor === undefined) this.#retryLater(key, deferral)
    else this.#waitForStore(key, deferral.waitsFor, deferral)
  }

  /** Even a timer becomes a waiting key, because the key's record says why it waits. */
  #waitForStore(
    key: Key,
    reason: string,
    { retryAfterMs = 0, longestMs = 0, failedUpTo }: Deferral,
  ): void {
    const now = this.#preferNew(key)
    const since = key.record?.wait?.since ?? now
    const grown = jittered(Math.min(2 * (now - since), longestMs))
    const dueAt = now + Math.ceil(Math.max(retryAfterMs, grown, 1))
    this.#postpone(key, {
      dueAt,
      isDeferred: undefined,
      wait: { ...key.record?.wait, reason, since },
      failedUpTo,
    })
  }

  #postpone(key: Key, when: Pick<KeyRecord, 'dueAt' | 'isDeferred' | 'wait' | 'failedUpTo'>): void {
    const before = key.record ?? pendingAt(key.nextPosition)
    const noFailure = { error: '', errorSummary: undefined, failedAt: undefined }
    this.#state.schedule.postpone(key, { ...before, ...noFailure, ...when })
  }

  #retryLater(key: Key, { retryAt, retryAfterMs = 0, failedUpTo }: Deferral): void {
    const { schedule, timers, clockOffset, record } = this.#state
    const isTimer = record.due !== undefined && key.attempts === 0 && failedUpTo === undefined
    const now = this.#preferNew(key) + (isTimer ? clockOffset : 0)
    const dueAt = Math.max(Math.ceil(retryAt ?? now + retryAfterMs), now + 1)
    if (isTimer) {
      // A timer without failed attempts or appends needs no record, so it simply goes back into the timer queue.
      timers.push([dueAt, key.nextPosition])
      schedule.done(key)
    } else {
      this.#postpone(key, { dueAt, isDeferred: true, wait: undefined, failedUpTo })
    }
  }

  /**
   * Records a failed attempt at a running key's next event. The key then waits for a retry or is parked, unless the
   * outcome is `stop`, in which case the caller must stop the consumer.
   */
  failed(key: Key, failure: FailedAttempt): FailureAction {
    const { cause, message, summary, error, isExpiry, isOwnMessage, attempts = 1 } = failure
    const { schedule, waiting } = this.#state
    const { retryDelayMs, onExhausted } = this.#options
    const { outage } = this
    const now = this.#preferNew(key)
    const before = key.record ?? pendingAt(key.nextPosition)
    const {
      position,
      successes = waiting.successes,
      firstSuccesses = outage.firstSuccesses,
    } = before
    const mayBeOutage = cause === 'unknown' && retryDelayMs !== undefined
    if (mayBeOutage) outage.failed(key.name, firstSuccesses, waiting.unfinished, now)
    const isExcused = outage.isOn && (cause === 'unknown' || cause === 'event')
    const isBlameless = cause === 'worker' || cause === 'undelivered'
    // A first attempt counts even during an outage, so that a series of bad events gets no extra attempts.
    const counts = !isBlameless && (!isExcused || before.attempts === 0)
    const { context, record: consumer } = this.#state
    const record: KeyRecord = {
      position,
      dueAt: 0,
      attempts: before.attempts + (cause === 'undelivered' ? 0 : attempts),
      counted: before.counted + (counts ? attempts : 0),
      failedAt: now,
      error:
        isExpiry || isOwnMessage
          ? message
          : withoutPlaintext(context.session, consumer.filters, message),
      errorSummary: summary,
      isExpiry,
      isOwnMessage,
      errorEpoch: key.readEpoch ?? 0,
      successes,
      firstSuccesses,
      isAlone: mayBeOutage && successes === waiting.successes && !before.hadSecondChance,
      hadSecondChance: before.hadSecondChance,
      failedUpTo: failure.failedUpTo ?? before.failedUpTo,
      backfill: before.backfill,
      finished: before.finished,
    }
    const isExhausted = !isBlameless && !isExcused && record.counted >= this.#options.attempts
    if (cause !== 'permanent' && !isExhausted) {
      const [first, max] = retryDelayMs ?? [0, 0]
      const longest = isBlameless ? Math.min(Math.max(first, BLAMELESS_MS), max) : max
      const dueAt = now + Math.ceil(jittered(backoffMs(record.attempts, [first, longest])))
      schedule.postpone(key, { ...record, dueAt }, retryDelayMs === undefined)
      if (this.#isAnnounced || !outage.isCertain(now)) return 'retry'
      this.#isAnnounced = true
      this.#publish('pause', { position, error })
      return 'pause'
    }
    if (onExhausted === 'stop') {
      // Reset the counts, so that the next run of this consumer has all its attempts again.
      schedule.postpone(key, { ...record, attempts: 0, counted: 0 })
      return 'stop'
    }
    schedule.postpone(key, { ...record, parkedAt: now })
    outage.parked(key.name, mayBeOutage && this.#options.attempts > 1)
    this.#publish('park', { position, key: key.name, error })
    return 'park'
  }

  /**
   * Makes a new event go next, because its result says more about an outage than a retry's. Returns the current time.
   */
  #preferNew({ startedAt }: Key): number {
    const now = this.#alarms.now()
    this.#prefersWaiting = false
    this.#prefersNewUntil = now + Math.min(now - (startedAt ?? now), SLOW_MS)
    return now
  }

  #publish(
    change: ConsumerChange['change'],
    more: Pick<ConsumerChange, 'position' | 'key' | 'error'>,
  ): void {
    const { context, name } = this.#state
    publishChange({ path: context.path, name, change, ...more })
  }
}
