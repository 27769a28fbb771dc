// The retry policy of every consumer: backoff, dead-lettering, and what changes during an outage.
//
// Nobody can tell a long run of bad events from an outage, except by trying the events behind them. So new events are always
// delivered, and failing ones never hold them up. An outage affects only the failed events: their attempts stop counting, so none
// is dead-lettered, and their retries are throttled, so the service that is down gets a few requests instead of all of them.

import { publishChange } from '../../../base/telemetry.js'
import type { ConsumerChange } from '../../../types/index.js'
import { isThrottled, type Key, type KeyRecord, pendingAt } from '../state/key.js'
import type { ConsumerState } from '../state/state.js'
import type { Alarms } from './alarms.js'
import { Outage } from './outage.js'

/** After this long, a running handler stops holding back other keys. */
export const SLOW_MS = 1000
/** During an outage, retries are apart by this share of its duration, up to a limit. So a short one delays them very little. */
const THROTTLE = { share: 1 / 1000, maxMs: 100 } as const
/** The longest delay after a failure that is not the event's fault, unless the first delay is longer. */
const BLAMELESS_MS = 1000

export interface RetryOptions {
  readonly attempts: number
  /** Without it, a retry is immediate, and every attempt counts. */
  readonly retryDelayMs?: readonly [first: number, most: number] | undefined
  readonly onExhausted?: 'park' | 'stop'
}

/**
 * What a failure is blamed on.
 *
 * - `unknown`: the event, or an outage.
 * - `event`: it is no sign of an outage, but does not count during one.
 * - `crash`: it always counts.
 * - `permanent`: no further attempt is made.
 * - `worker`: a worker at which everything fails. It does not count.
 * - `undelivered`: no handler has started, so it is no attempt at all.
 */
export type Cause = 'unknown' | 'event' | 'crash' | 'permanent' | 'worker' | 'undelivered'

export interface FailedAttempt {
  readonly cause: Cause
  readonly message: string
  readonly error: unknown
  readonly isExpiry?: true
  /** The number of attempts that this stands for. Default: 1. */
  readonly attempts?: number
}

/** When a deferred event is due: at a time, or after a delay. */
export interface Deferral {
  readonly retryAt?: number
  readonly retryAfterMs?: number
}

/** What follows a failure. `pause` is a retry that announces an outage. */
export type Outcome = 'retry' | 'pause' | 'park' | 'stop'

export class Retries {
  readonly outage: Outage
  readonly #state: ConsumerState
  readonly #options: RetryOptions
  readonly #alarms: Alarms
  readonly #onChange: () => void
  #isAnnounced = false
  /** During an outage, the time before which no further retry starts. */
  #nextProbeAt = 0
  #prefersWaiting = true
  /** Until then new events go first, so that failing retries take at most half of the handlers' time. */
  #prefersNewUntil = 0
  /** No event in the window was read before this deletion epoch. */
  #epoch = 0
  #isWatching = false

  constructor(state: ConsumerState, options: RetryOptions, alarms: Alarms, onChange: () => void) {
    this.#state = state
    this.#options = options
    this.#alarms = alarms
    this.#onChange = onChange
    this.outage = new Outage(state.record.outage)
    this.noteEpoch()
  }

  get isPaused(): boolean {
    return this.#isAnnounced && this.outage.isOn && this.#state.waiting.unfinished > 0
  }

  /** Call this while the window is empty. */
  noteEpoch(): void {
    this.#epoch = this.#state.context.session.native.deletionEpoch
  }

  /** The time at which `take()` can return the next waiting key. */
  get nextRetryAt(): number {
    return this.#state.waiting.nextDueAt(this.#nextProbeAt)
  }

  /** Takes the next key to run. Waiting keys and new ones alternate, unless `prefersNew`. */
  take(prefersNew = false): Key | undefined {
    const now = this.#alarms.now()
    const prefersWaiting = this.#prefersWaiting && !prefersNew && now >= this.#prefersNewUntil
    const key = this.#state.schedule.take(now, this.#nextProbeAt, prefersWaiting)
    if (key === undefined) return undefined
    key.startedAt ??= now
    this.#prefersWaiting = key.record === undefined
    if (this.isPaused && key.record !== undefined && isThrottled(key.record))
      this.#nextProbeAt =
        now +
        Math.ceil(Math.min((now - this.outage.startedAt + 1) * THROTTLE.share, THROTTLE.maxMs))
    return key
  }

  /** Starts to look for slow handlers, until none is running. */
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
    this.outage.succeeded(key.attempts === 0)
    schedule.done(key)
    if (this.#isAnnounced) this.#publish('resume', { position: schedule.checkpoint })
    this.#isAnnounced = false
    this.#nextProbeAt = 0
  }

  /** Delivers the event again at a time that the handler chose. This is no attempt. */
  defer(key: Key, { retryAt, retryAfterMs = 0 }: Deferral): void {
    const { schedule, timers, clockOffset, record } = this.#state
    const isTimer = record.due !== undefined && key.attempts === 0
    const now = this.#preferNew(key) + (isTimer ? clockOffset : 0)
    const dueAt = Math.max(Math.ceil(retryAt ?? now + retryAfterMs), now + 1)
    if (isTimer) {
      // It has no attempts to remember, so it is simply scheduled again.
      timers.push([dueAt, key.nextPosition])
      schedule.done(key)
    } else {
      schedule.postpone(key, {
        ...(key.record ?? pendingAt(key.nextPosition)),
        dueAt,
        isDeferred: true,
        error: '',
        failedAt: undefined,
      })
    }
  }

  failed(key: Key, { cause, message, error, isExpiry, attempts = 1 }: FailedAttempt): Outcome {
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
    // A first attempt counts even in an outage, so that bad events in a row get no more attempts than a single one.
    const counts = !isBlameless && (!isExcused || before.attempts === 0)
    const record: KeyRecord = {
      position,
      dueAt: 0,
      attempts: before.attempts + (cause === 'undelivered' ? 0 : attempts),
      counted: before.counted + (counts ? attempts : 0),
      failedAt: now,
      error: message,
      isExpiry,
      errorEpoch: key.readEpoch ?? this.#epoch,
      successes,
      firstSuccesses,
      isAlone: mayBeOutage && successes === waiting.successes && !before.hadSecondChance,
      hadSecondChance: before.hadSecondChance,
      backfill: before.backfill,
    }
    const isExhausted = !isBlameless && !isExcused && record.counted >= this.#options.attempts
    if (cause !== 'permanent' && !isExhausted) {
      const [first, most] = retryDelayMs ?? [0, 0]
      const dueAt =
        now +
        backoff(
          record.attempts,
          first,
          isBlameless ? Math.min(Math.max(first, BLAMELESS_MS), most) : most,
        )
      schedule.postpone(key, { ...record, dueAt }, retryDelayMs === undefined)
      if (this.#isAnnounced || !outage.isCertain(now)) return 'retry'
      this.#isAnnounced = true
      this.#publish('pause', { position, error })
      return 'pause'
    }
    if (onExhausted === 'stop') {
      // The next consumer of this name makes all attempts again.
      schedule.postpone(key, { ...record, attempts: 0, counted: 0 })
      return 'stop'
    }
    schedule.postpone(key, { ...record, parkedAt: now })
    outage.parked(key.name, mayBeOutage && this.#options.attempts > 1)
    this.#publish('park', { position, key: key.name, error })
    return 'park'
  }

  /** Lets a new event go next, because that says more about an outage than a retry does. Returns the present time. */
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

/** Returns the delay after a number of failures. It doubles, and has jitter so that not all retries come at once. */
function backoff(failures: number, first: number, most: number): number {
  const longest = Math.min(first * 2 ** Math.min(Math.max(failures - 1, 0), 64), most)
  return Math.ceil(longest * (0.5 + Math.random() / 2))
}
