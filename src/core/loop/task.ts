// The one kind of background work. A task repeats a step until it is stopped. A step that fails is repeated after a
// backoff, and meanwhile the task's `problem` and a condition say what it is waiting for, and since when.
import { isNativeError } from 'node:util/types'
import { messageOf } from '../errors/describe.js'
import {
  CodedError,
  fromNative,
  hasCode,
  isBucketUnavailable,
  isUnreachable,
} from '../errors/errors.js'
import type { Conditions } from '../health/conditions.js'
import { random, type Weak, weakRef } from './platform.js'
import { systemTime, type Time, type Timer } from './time.js'
import { TIMEOUTS } from './timeouts.js'

const MAX_CAUSES = 8

/** The first and the longest pause after a failure, in milliseconds. */
export type Backoff = readonly [first: number, longest: number]

/** Returns the pause after a number of consecutive failures. It doubles with each. */
export const backoffMs = (failures: number, [first, longest]: Backoff): number =>
  Math.min(first * 2 ** Math.min(Math.max(failures - 1, 0), 64), longest)

/** Shortens a pause by a random amount of up to half, so that many clients do not all retry at once. */
export const jittered = (ms: number): number => ms * (0.5 + random() / 2)

/** Whether an error may go away by itself, or be fixed by an operator while the program keeps running. */
export const isTemporary = (error: unknown): boolean =>
  (error instanceof CodedError && error.retryable) ||
  isUnreachable(error) ||
  isBucketUnavailable(error) ||
  hasCode(error, 'ERR_JOURNAL')

/** A series of consecutive failures: the latest error, the time of the first, and their number. */
export interface Failures {
  readonly error: unknown
  readonly since: number
  readonly failures: number
}

/** What a failing task is waiting for. The error's message follows `text`. It is logged once it has lasted `afterMs`. */
interface Waiting {
  readonly text: string
  readonly afterMs?: number
}

/** For a task for which a short outage is normal. */
export const longWait = (text: string): Waiting => ({ text, afterMs: TIMEOUTS.longWait })

const waitedSince = (time: number): string => `It has waited since ${new Date(time).toISOString()}.`

/**
 * Until its stack is read, an error keeps the receivers of its calls. Those may have events, which keep the files that a
 * compaction has removed.
 */
function releaseFrames(error: unknown): void {
  for (let one = error, depth = 0; isNativeError(one) && depth < MAX_CAUSES; depth++) {
    Reflect.get(one, 'stack')
    // A getter of the program's might throw.
    one = Object.getOwnPropertyDescriptor(one, 'cause')?.value
  }
}

export interface TaskSettings {
  /** The store's clock. Leave it out if the task waits for the world outside, which a fake clock does not move. */
  readonly time?: Time
  /** Marks the task's timers as maintenance: see `Time.after()`. */
  readonly kind?: 'maintenance'
  /** What a sleep keeps alive; by default only the task. With 'nothing', the task is collected with its owner. */
  readonly keeps?: 'process' | 'nothing'
  readonly backoff: Backoff
  /** Whether a backoff lasts its full time even if the task is woken. */
  readonly ignoresWakeUpsInBackoff?: boolean
  readonly waiting?: Waiting
  /** Where the task is listed while it fails. Leave it out if a consumer's `problem` has the task's `status`. */
  readonly listedIn?: Conditions | undefined
  /** Called after each failure. It may return a pause that replaces the backoff, or throw to end the task. */
  onFailure?(problem: Failures): number | undefined | Promise<number | undefined>
}

export class Task {
  /** Why the task is making no progress. */
  problem: Failures | undefined
  readonly #settings: TaskSettings
  readonly #time: Time
  #stop: { readonly reason: unknown } | undefined
  #stopping: AbortController | undefined
  #alarm: { readonly timer: Timer; readonly dueAt: number } | undefined
  #endSleep: ((isEarly: boolean) => void) | undefined
  #isWoken = false
  #ignoresWakeUps = false

  constructor(settings: TaskSettings) {
    this.#settings = settings
    this.#time = settings.time ?? systemTime
  }

  get isStopped(): boolean {
    return this.#stop !== undefined
  }

  /** Aborted when the task is stopped. It is created on demand, because a signal for each task slows down opening. */
  get signal(): AbortSignal {
    this.#stopping ??= new AbortController()
    if (this.#stop) this.#stopping.abort(this.#stop.reason)
    return this.#stopping.signal
  }

  /** Says what the task is waiting for, and since when, unless it is making progress. */
  get status(): string | undefined {
    const { problem } = this
    const text = this.#settings.waiting?.text
    return problem && `${text} ${messageOf(problem.error)} ${waitedSince(problem.since)}`
  }

  /**
   * Repeats a step, first after `ms`, until the task is stopped. The step returns how long to sleep: 0 for not at all,
   * and Infinity until `wake()`. A fake clock waits for a running step, so such a step should not call `sleep()`.
   */
  async run(step: () => Promise<number>, ms = 0): Promise<void> {
    for (;;) {
      if (ms > 0) await this.sleep(ms)
      if (this.isStopped) return
      this.#isWoken = false
      try {
        const work = step()
        this.#time.during(work)
        ms = await work
        this.succeeded()
      } catch (error) {
        ms = 0
        await this.backOff(error)
      }
    }
  }

  /** Repeats work until it succeeds. Rejects with an error that is not temporary, or with any once the task is stopped. */
  async retry<T>(work: () => Promise<T>, mayRetry = isTemporary): Promise<T> {
    for (;;) {
      try {
        const result = await work()
        this.succeeded()
        return result
      } catch (error) {
        if (mayRetry(error)) await this.backOff(error)
        if (mayRetry(error) && !this.isStopped) continue
        this.#settings.listedIn?.end(this)
        throw error
      }
    }
  }

  /** Ends a series of failures. */
  succeeded(): void {
    if (this.problem === undefined) return
    this.problem = undefined
    this.#settings.listedIn?.end(this)
  }

  /** Records a failure, lists it, and returns the backoff. */
  failed(thrown: unknown): number {
    const [error, at] = [fromNative(thrown), this.#time.now()]
    const { since = at, failures = 0 } = this.problem ?? {}
    releaseFrames(error)
    this.problem = { error, since, failures: failures + 1 }
    const { listedIn, waiting: { afterMs = 0 } = {} } = this.#settings
    if (listedIn !== undefined && !this.isStopped) {
      const problem = { code: 'TASK_FAILING', message: this.status as string } as const
      // The task's clock may be a fake one, so it decides whether the time has passed.
      listedIn.raise(this, problem, at - since >= afterMs ? 0 : afterMs)
    }
    return backoffMs(failures + 1, this.#settings.backoff)
  }

  /** Records a failure, and sleeps until the next attempt. A failure after `stop()` is ignored. */
  async backOff(error: unknown): Promise<void> {
    if (this.isStopped) return
    // A wake-up from before the failure is dropped, or a step that wakes its own task would never pause.
    this.#isWoken = false
    this.#ignoresWakeUps = this.#settings.ignoresWakeUpsInBackoff === true
    const usualMs = this.failed(error)
    await this.sleep((await this.#settings.onFailure?.(this.problem as Failures)) ?? usualMs)
    this.#ignoresWakeUps = false
  }

  /** Resolves with false after the time, or with true once the task is woken or stopped. Sleeps must not overlap. */
  sleep(ms: number): Promise<boolean> {
    return new Promise((resolve) => {
      this.#endSleep = resolve
      if (this.#isWoken || this.isStopped) this.#ring()
      else this.#setAlarm(ms)
    })
  }

  /** Ends the current sleep, or else the next one of this step, within `ms` at the latest. */
  wake(ms = 0): void {
    if (this.#ignoresWakeUps) return
    if (ms > 0) this.#setAlarm(ms)
    else this.#ring()
  }

  stop(reason?: unknown): void {
    this.#stop ??= { reason }
    this.#settings.listedIn?.end(this)
    this.#stopping?.abort(reason)
    this.#ring()
  }

  #setAlarm(ms: number): void {
    const dueAt = this.#time.now() + ms
    if (this.isStopped || dueAt >= (this.#alarm?.dueAt ?? Number.POSITIVE_INFINITY)) return
    const { keeps, kind } = this.#settings
    this.#alarm?.timer.cancel()
    const task = keeps === 'nothing' ? weakRef(this) : { deref: () => this }
    this.#alarm = { timer: this.#time.after(ms, Task.#ringer(task), kind), dueAt }
    if (keeps !== 'process') this.#alarm.timer.unref()
  }

  /** This is static so that the callback cannot capture the task. */
  static #ringer(weak: Weak<Task>): () => void {
    return () => {
      const task = weak.deref()
      if (task === undefined) return
      // A fake clock must not fire its next timer before the task has resumed.
      task.#time.during(Promise.resolve())
      task.#ring(false)
    }
  }

  #ring(isEarly = true): void {
    this.#alarm?.timer.cancel()
    this.#isWoken = this.#endSleep === undefined
    this.#endSleep?.(isEarly)
    this.#alarm = this.#endSleep = undefined
  }
}
