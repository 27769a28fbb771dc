// Durable timers. If a consumer has the option `due`, the events that it reads go into a queue on disk instead of the
// window. They enter the schedule when they are due, and are then handled like any other event.

import { publishChange } from '../../core/health/telemetry.js'
import { SIZES } from '../../core/sizes.js'
import type { RecordedEvent } from '../../types/index.js'
import { type CheckedDue, dueTimeOf } from '../due.js'
import { shortened } from '../handler/failures.js'
import type { DueEntry } from '../state/due-queue.js'
import { type Positioned, pendingAt } from '../state/key.js'
import type { ConsumerState } from '../state/state.js'
import { writerTime } from './writer-time.js'

/** Adds an event to the timer queue. If it has no valid due time, this parks it instead, and returns the error. */
export function scheduleTimer(
  { context, name, record, schedule, timers, waiting }: ConsumerState,
  event: RecordedEvent,
): Error | undefined {
  const { position } = event
  if (schedule.knowsTimer(position)) return undefined
  const dueAt = dueTimeOf(record.due as CheckedDue, event, context.session.conversions)
  if (typeof dueAt === 'number') return void timers.push([dueAt, position])
  const key = String(position)
  const now = context.time.now()
  const error = new Error(dueAt)
  waiting.add(key, {
    ...pendingAt(position),
    error: shortened(dueAt),
    failedAt: now,
    parkedAt: now,
  })
  publishChange({ path: context.path, name, change: 'park', position, key, error })
  return error
}

export class Timers {
  /** True while the consumer is catching up. No timer is loaded then, because an unread event may be due earlier. */
  isBehind = true
  readonly #state: ConsumerState
  readonly #read: (positions: readonly number[]) => Promise<(Positioned | undefined)[]>
  /** How many due timers the schedule may hold. */
  readonly #limit: number
  /** The due timers whose events are being read. */
  #loading: DueEntry[] = []

  constructor(
    state: ConsumerState,
    read: (positions: readonly number[]) => Promise<(Positioned | undefined)[]>,
  ) {
    const { concurrency, window } = state.schedule.limits
    this.#state = state
    this.#read = read
    this.#limit = Math.max(Math.min(2 * concurrency, window), SIZES.dueTimers)
  }

  /** The timers that have left the queue, and are neither finished nor waiting for a retry. */
  get open(): DueEntry[] {
    return [...this.#loading, ...this.#state.schedule.openTimers]
  }

  /**
   * When `loadDue()` next has work, on this process's clock. It is Infinity while catching up, or while the schedule is
   * too full.
   */
  get nextLoadAt(): number {
    const { schedule, timers } = this.#state
    const hasRoom = schedule.windowKeys.size <= this.#limit / 2
    return hasRoom && !this.isBehind ? timers.nextDueAt - this.#state.clockOffset : Infinity
  }

  /** Whether every timer that is due by `time` is finished or has become a waiting key. */
  areDoneBy(time: number): boolean {
    if (this.#state.timers.nextDueAt <= time || this.#loading.length > 0) return false
    for (const { timerDueAt = 0 } of this.#state.schedule.windowKeys.values())
      if (timerDueAt <= time) return false
    return true
  }

  /** Moves the next due timers into the schedule. A timer whose event was deleted or has expired is dropped. */
  async loadDue(): Promise<void> {
    const state = this.#state
    const { schedule, timers, waiting, lock } = state
    const now = await writerTime(state)
    const entries = this.#loading
    await lock.run(() => timers.takeDue(now, entries, this.#limit - schedule.windowKeys.size))
    const positions = entries.map(([, position]) => position)
    const epoch = state.context.session.native.deletionEpoch
    const events = await this.#read(positions)
    const hidden = positions.filter((_, index) => events[index] === undefined)
    await Promise.all(hidden.map((position) => state.countIfExpired(position)))
    // Version 0.2.0 may have saved a timer both in the queue and as a waiting key. It must not be added twice.
    await waiting.withEvicted(positions.map(String), (evicted) => {
      for (const [index, [dueAt, position]] of entries.entries()) {
        const event = events[index]
        if (event !== undefined && !evicted.has(String(position)))
          schedule.addTimer(event, dueAt, epoch)
      }
      this.#loading = []
    })
  }
}
