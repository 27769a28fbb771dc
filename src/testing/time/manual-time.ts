// A fake clock for in-memory stores, which only a test advances. Advancing it fires the due timers in order, and waits
// for the stores to become idle between them, so that a test sees what would have happened in real time.

import { NativeTime } from '../../core/addon/binding.js'
import { describe } from '../../core/errors/describe.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { dateNow, now, setImmediate } from '../../core/loop/platform.js'
import type { Time, Timer } from '../../core/loop/time.js'
import { resultBudget } from '../../core/loop/turn-budget.js'
import { refuseExtraArguments, strictMethods } from '../../core/validate/arity.js'
import { isDateValue, MAX_MS, nsOfMs } from '../../core/validate/clock.js'
import { integer } from '../../core/validate/options.js'
import type { ManualTime } from '../../types/index.js'

interface PendingTimer {
  readonly dueAt: number
  readonly callback: () => void
  readonly kind: 'maintenance' | undefined
}

/** The stores count as idle after this many turns of the event loop without work. */
const IDLE_TURNS = 5
/** The longest real time to wait for idleness. A program that appends continuously never becomes idle. */
const TIMEOUT_MS = 5000
/**
 * The same before a maintenance timer, on which no result of a program depends. It applies only once the clock has reached
 * its target, because pending work may set timers that are due before that.
 */
const MAINTENANCE_TIMEOUT_MS = 100

/** The implementation behind a `ManualTime`, which stores use as their `Time`. */
export class SimulatedTime implements Time {
  /** The engine's clock, from which events get their recorded times and clocks. It never goes back. */
  readonly native = new NativeTime()
  /** The time that the test has advanced to. */
  #target: number
  /** The time that the stores see. While advancing, it is the due time of the last timer that fired. */
  #now: number
  #isCalling = false
  /** The pending timers, in the order in which they were set. */
  readonly #timers = new Set<PendingTimer>()
  /** The number of operations that the stores have in progress. */
  #pendingWork = 0
  #advancing: Promise<void> | undefined
  /**
   * The number of consumers with timers. Their handlers append events whose times set further timers, so while there
   * are any, the clock stops at each due time instead of jumping to the target.
   */
  #stepwiseUsers = 0

  constructor(startMs: number) {
    this.#target = startMs
    this.#now = startMs
    this.native.set(startMs)
  }

  now(): number {
    return this.#now
  }

  get target(): number {
    return this.#target
  }

  /** The time that programs see: the target, or the timer's due time inside a callback and while stepping. */
  get shown(): number {
    return this.#isCalling || this.#stepwiseUsers > 0 ? this.#now : this.#target
  }

  after(ms: number, callback: () => void, kind?: 'maintenance'): Timer {
    const timer = { dueAt: this.#now + ms, callback, kind }
    this.#timers.add(timer)
    // Only the test can make the timer fire, so there is no reason to keep the process alive.
    return { cancel: () => void this.#timers.delete(timer), ref() {}, unref() {} }
  }

  during(work: Promise<unknown>): void {
    this.begin()
    const end = (): void => this.end()
    work.then(end, end)
  }

  stepThrough(): () => void {
    this.#stepwiseUsers++
    return () => void this.#stepwiseUsers--
  }

  begin(): void {
    this.#pendingWork++
  }

  end(): void {
    this.#pendingWork--
  }

  /**
   * Moves the target, and fires the timers that become due, in order. Each waits until the work before it is done.
   * While the stores are idle and no consumer has timers, they fire synchronously. Resolves when all work is done.
   */
  advance(ms: number): Promise<void> {
    this.#target += ms
    if (this.#stepwiseUsers === 0) {
      while (this.#pendingWork === 0 && this.#callNext());
      this.native.set(this.#target)
    }
    this.#advancing ??= this.#runToTarget()
    return this.#advancing
  }

  async #runToTarget(): Promise<void> {
    do await this.#untilIdle()
    while (this.#callNext())
    this.#advancing = undefined
  }

  /** Resolves when the stores are idle, or after the timeout. */
  async #untilIdle(): Promise<void> {
    const startedAt = now()
    for (let turns = 0; turns < IDLE_TURNS; turns++) {
      await new Promise<void>((resolve) => setImmediate(resolve))
      const isMaintaining = this.#now === this.#target && this.#next()?.kind === 'maintenance'
      const timeoutMs = isMaintaining ? MAINTENANCE_TIMEOUT_MS : TIMEOUT_MS
      if (now() - startedAt > timeoutMs) return
      if (this.#pendingWork > 0 || resultBudget.isAwaited) turns = -1
    }
  }

  /** Fires the next due timer. Returns false if there is none. */
  #callNext(): boolean {
    const next = this.#next()
    const isDueEarlier = next !== undefined && next.kind === undefined
    this.#now = isDueEarlier ? Math.max(next.dueAt, this.#now) : this.#target
    if (this.#advancing !== undefined)
      this.native.set(Math.floor(this.#stepwiseUsers > 0 ? this.#now : this.#target))
    if (next === undefined) return false
    this.#timers.delete(next)
    this.#isCalling = true
    try {
      next.callback()
    } finally {
      this.#isCalling = false
    }
    return true
  }

  /** Returns the earliest due timer. Maintenance timers come last. */
  #next(): PendingTimer | undefined {
    let first: PendingTimer | undefined
    for (const timer of this.#timers) {
      if (timer.dueAt > this.#target) continue
      if (first === undefined || isBefore(timer, first)) first = timer
    }
    return first
  }
}

function isBefore(one: PendingTimer, other: PendingTimer): boolean {
  return one.kind === other.kind ? one.dueAt < other.dueAt : one.kind === undefined
}

const simulatedTimes = new WeakMap<object, SimulatedTime>()

/**
 * Creates a fake clock for in-memory stores, so that a test does not have to wait for real time to pass. Pass it to
 * `Store.memory()` as the option `time`. It controls the times of events, retry delays, timers and the ages that retention
 * rules use. It starts at `start`, or at the current time, and moves only when you call `advance()`.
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
  const simulated = new SimulatedTime(startMs)
  const time: ManualTime = strictMethods({
    get now() {
      return new Date(simulated.shown)
    },
    advance(ms: number) {
      return simulated.advance(integer(ms, 'ms', 0, MAX_MS - simulated.target))
    },
  })
  simulatedTimes.set(time, simulated)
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

/** Returns the implementation behind a result of {@link manualTime}, and throws for any other value. */
export function simulatedTimeOf(value: unknown, argument: string): SimulatedTime {
  const simulated =
    typeof value === 'object' && value !== null ? simulatedTimes.get(value) : undefined
  if (simulated !== undefined) return simulated
  throw invalidArgument(argument, `must be made by manualTime(), not ${describe(value)}`)
}
