// A fake clock for in-memory stores, which only a test advances.

import { describe } from '../base/describe.js'
import { invalidArgument } from '../base/errors.js'
import type { Time, Timer } from '../base/loop/time.js'
import { answering } from '../base/loop/turn-budget.js'
import { dateNow, now, setImmediate } from '../base/platform.js'
import { refuseExtraArguments, strictMethods } from '../base/validate/arity.js'
import { isDateValue, MAX_MS, nsOfMs } from '../base/validate/clock.js'
import { integer } from '../base/validate/options.js'
import type { ManualTime } from '../types/index.js'
import { NativeTime } from './binding.js'

interface Alarm {
  readonly dueAt: number
  readonly callback: () => void
  readonly kind: 'maintenance' | undefined
}

/** Turns of the event loop without work after which the stores are at rest. */
const CALM_TURNS = 5
/** Real milliseconds after which a program that never rests, as one that appends all the time, is not waited for. */
const TIMEOUT_MS = 5000
/** The same before maintenance, on which no outcome of a program depends. */
const MAINTENANCE_TIMEOUT_MS = 100

/** The internals of a manual time that stores use. */
export class MovedTime implements Time {
  /** The same time for the engine, which assigns events their recorded times and clocks. It never goes back. */
  readonly native = new NativeTime()
  /** The time that the test has set. */
  #set: number
  /** The time of what stores do. During a step it is that of the last callback, until everything that was due is done. */
  #now: number
  #isCalling = false
  /** In the order in which they were set. */
  readonly #alarms = new Set<Alarm>()
  /** Number of things that the stores are doing. */
  #working = 0
  #arriving: Promise<void> | undefined
  /** The number of consumers with timers. Their handlers append events whose times set further timers. */
  #steppers = 0

  constructor(startMs: number) {
    this.#set = startMs
    this.#now = startMs
    this.native.set(startMs)
  }

  now(): number {
    return this.#now
  }

  get target(): number {
    return this.#set
  }

  /** The time as programs see it: that which was set, or in a callback the one at which it was due. */
  get shown(): number {
    return this.#isCalling || this.#steppers > 0 ? this.#now : this.#set
  }

  after(ms: number, callback: () => void, kind?: 'maintenance'): Timer {
    const alarm = { dueAt: this.#now + ms, callback, kind }
    this.#alarms.add(alarm)
    // Only the test can end the waiting, so there is nothing to keep the process alive for.
    return { cancel: () => void this.#alarms.delete(alarm), ref() {}, unref() {} }
  }

  during(work: Promise<unknown>): void {
    this.begin()
    const end = (): void => this.end()
    work.then(end, end)
  }

  stepThrough(): () => void {
    this.#steppers++
    return () => void this.#steppers--
  }

  begin(): void {
    this.#working++
  }

  end(): void {
    this.#working--
  }

  /**
   * Calls back what falls due in a step, in order, each when the stores have done what came before. As long as they have
   * nothing to wait for, and no timers, that happens before this returns. The promise resolves when all is done.
   */
  advance(ms: number): Promise<void> {
    this.#set += ms
    if (this.#steppers === 0) {
      while (this.#working === 0 && this.#callNext());
      this.native.set(this.#set)
    }
    this.#arriving ??= this.#arrive()
    return this.#arriving
  }

  async #arrive(): Promise<void> {
    do await this.#calm()
    while (this.#callNext())
    this.#arriving = undefined
  }

  /** Resolves when the stores are at rest, or seem never to be. */
  async #calm(): Promise<void> {
    const startedAt = now()
    for (let turns = 0; turns < CALM_TURNS; turns++) {
      await new Promise<void>((resolve) => setImmediate(resolve))
      const timeoutMs = this.#next()?.kind === 'maintenance' ? MAINTENANCE_TIMEOUT_MS : TIMEOUT_MS
      if (now() - startedAt > timeoutMs) return
      if (this.#working > 0 || answering.isAwaited) turns = -1
    }
  }

  /** Calls back what is due next. Returns false if there is nothing. */
  #callNext(): boolean {
    const next = this.#next()
    const isDueEarlier = next !== undefined && next.kind === undefined
    this.#now = isDueEarlier ? Math.max(next.dueAt, this.#now) : this.#set
    if (this.#arriving !== undefined)
      this.native.set(Math.floor(this.#steppers > 0 ? this.#now : this.#set))
    if (next === undefined) return false
    this.#alarms.delete(next)
    this.#isCalling = true
    try {
      next.callback()
    } finally {
      this.#isCalling = false
    }
    return true
  }

  /** Returns the first alarm that is due. Those for maintenance come last. */
  #next(): Alarm | undefined {
    let first: Alarm | undefined
    for (const alarm of this.#alarms) {
      if (alarm.dueAt > this.#set) continue
      if (first === undefined || isBefore(alarm, first)) first = alarm
    }
    return first
  }
}

function isBefore(one: Alarm, other: Alarm): boolean {
  return one.kind === other.kind ? one.dueAt < other.dueAt : one.kind === undefined
}

const movedTimes = new WeakMap<object, MovedTime>()

/**
 * Makes a time for stores in memory, which only the test moves: the times of events, delays of retries, ages. It begins
 * at `start`, or at the present time.
 *
 * @example
 * ```ts
 * import { manualTime, Store } from 'tetralog'
 *
 * const time = manualTime(new Date('2026-01-01'))
 * const store = await Store.memory({ time })
 * await time.advance(60_000)
 * await store.append({ entity: 'order:1', fact: 'placed' })
 * console.log((await store.latest('order:1'))?.recordedAt.toISOString()) // 2026-01-01T00:01:00.000Z
 * await store.close()
 * ```
 * @throws {TetralogError} ERR_INVALID_ARGUMENT if the date is invalid or lies outside 1970 to 2554.
 */
export function manualTime(start?: Date): ManualTime
export function manualTime(...args: [Date?]): ManualTime {
  refuseExtraArguments('manualTime', args, 1)
  const [start] = args
  const startMs = start === undefined ? dateNow() : msOf(start)
  const moved = new MovedTime(startMs)
  const time: ManualTime = Object.freeze(
    strictMethods({
      get now() {
        return new Date(moved.shown)
      },
      advance(ms: number) {
        return moved.advance(integer(ms, 'ms', 0, MAX_MS - moved.target))
      },
    }),
  )
  movedTimes.set(time, moved)
  return time
}

function msOf(start: unknown): number {
  if (!isDateValue(start)) {
    throw invalidArgument('start', `must be a Date, not ${describe(start)}`)
  }
  const ms = Date.prototype.getTime.call(start)
  nsOfMs(ms, 'start', 'date')
  return ms
}

/** Returns the internals of a time that {@link manualTime} made. */
export function movedTime(value: unknown, argument: string): MovedTime {
  const moved = typeof value === 'object' && value !== null ? movedTimes.get(value) : undefined
  if (moved !== undefined) return moved
  throw invalidArgument(argument, `must be made by manualTime(), not ${describe(value)}`)
}
