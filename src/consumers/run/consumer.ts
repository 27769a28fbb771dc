// One run of a consumer, from the moment it gets the name until it closes or loses it. `LogConsumer` connects the
// parts:
//
// - `LogReader` reads the log into the schedule.
// - A `DeliveryStrategy` takes keys from the schedule, and delivers their events.
// - `StartGate` holds them back during a pause, and for the rate limit.
// - `Retries` decides what happens after a success or a failure.
// - `Timers` loads durable timers when they are due.
// - `Autosave` saves the progress.
//
// Whenever one of them has changed something, it calls `onChange()`, which starts whatever work has become possible.

import { consumerClosed, hasCode } from '../../core/errors/errors.js'
import { publishChange } from '../../core/health/telemetry.js'
import { isTemporary } from '../../core/loop/task.js'
import { within } from '../../core/loop/time.js'
import { Waiters } from '../../core/loop/waiters.js'
import { syncStore } from '../../core/sync.js'
import { dataKeys } from '../../personal/hook.js'
import { revealed } from '../encrypted-errors.js'
import { CLOSING_MS } from '../options.js'
import type { ConsumerRequest, OwnerReply, RunningConsumerCalls } from '../ownership/protocol.js'
import { type ParkedSelection, passDeleted, retryParked, skipParked } from '../parked.js'
import { type OwnerProgress, progressOf } from '../progress.js'
import type { PullRecord } from '../state/records.js'
import type { ConsumerState } from '../state/state.js'
import { stepsStarted } from '../step-keys.js'
import { Alarms } from './alarms.js'
import { Autosave } from './autosave.js'
import { LogReader } from './log-reader.js'
import type { DeliveryStrategy } from './parts.js'
import { Retries, type RetryOptions } from './retries.js'
import type { PreparedRun } from './start.js'
import { StartGate } from './start-gate.js'
import { Timers } from './timers.js'
import { writerTime } from './writer-time.js'

/** JavaScript timers do not notice a jump of the clock, so a consumer with waiting events also checks it this often. */
const CLOCK_CHECK_MS = 1000
/** How long `consumers.get()` waits for the run to read the log, so that it counts timers that were just appended. */
const SCHEDULING_MS = 200
const PAUSE_RETRY_MS = 500

export class LogConsumer<D extends DeliveryStrategy = DeliveryStrategy>
  implements RunningConsumerCalls
{
  readonly state: ConsumerState
  readonly alarms: Alarms
  readonly retries: Retries
  readonly gate: StartGate
  readonly delivery: D
  readonly stopped: Promise<void>
  readonly timers: Timers | undefined
  readonly #reader: LogReader
  readonly #stopStepping: (() => void) | undefined
  readonly #autosave: Autosave
  readonly #wakeBy: (time: number) => void
  /** Calls that wait for a condition, which `#wake()` checks after each change. */
  readonly #waiters = new Waiters<() => boolean>()
  #loading: Promise<void> | undefined
  #isCheckingClock = false
  #ending: Promise<void> | undefined
  #settle!: { resolve(): void; reject(error: unknown): void }

  /** Call this when an event was read, has finished, has failed or has become due. */
  readonly onChange = (): void => {
    this.#wake()
    this.#autosave.changed()
  }

  /** Stops the consumer with an error. */
  readonly onFailure = (error: unknown): void => {
    this.#ending ??= this.#end(CLOSING_MS, { error })
  }

  constructor(
    { state, isPaused }: Pick<PreparedRun, 'state' | 'isPaused'>,
    options: RetryOptions & Pick<PullRecord, 'durability' | 'rateLimit'>,
    createDelivery: (consumer: LogConsumer) => D,
  ) {
    const { context, record, name } = state
    this.state = state
    this.alarms = new Alarms(context.time)
    this.retries = new Retries(state, options, this.alarms, this.onChange)
    this.timers = record.due && new Timers(state, (positions) => this.delivery.read(positions))
    this.gate = new StartGate(this, options.rateLimit, isPaused)
    this.#stopStepping = (record.due ?? options.rateLimit) && context.time.stepThrough?.()
    this.#autosave = new Autosave(this)
    this.#wakeBy = this.alarms.earliest(this.onChange)
    this.#reader = new LogReader(this, options.durability)
    this.delivery = createDelivery(this)
    const { outage } = this.retries
    state.hooks = {
      fields: (checkpoint) => ({
        ...this.delivery.runState(this.#ending !== undefined),
        missed: this.#reader.follower.missed.upTo(checkpoint),
        starts: this.gate.rate?.record(this.#ending !== undefined),
        outage: { isOn: outage.isOn, firstSuccesses: outage.firstSuccesses },
      }),
      openTimers: () => this.timers?.open ?? [],
      // A handler may not have awaited its appends, and the checkpoint must not be saved before they are durable. The
      // receivers of a pull consumer wait for theirs before they settle.
      async sync() {
        if (record.pull !== undefined) return
        await stepsStarted(context)
        await context.order.settled()
        if (context.queue.size > 0) await syncStore(context)
      },
    }
    this.stopped = new Promise((resolve, reject) => {
      this.#settle = { resolve, reject }
    })
    publishChange({ path: context.path, name, change: 'begin', position: this.position })
    this.#reader.run().catch(this.onFailure)
  }

  get position(): number {
    const { schedule, waiting, record } = this.state
    // An idle follower reports non-matching events only after a delay, so take its position directly.
    waiting.logReadTo = Math.max(waiting.logReadTo, this.#reader.follower.position)
    const wholeLog = record.order === 'log' ? waiting.unfinishedInMemory.get('') : undefined
    return Math.min(schedule.checkpoint, (wholeLog?.nextPosition ?? Infinity) - 1)
  }

  problem(): string | undefined {
    return (
      this.#autosave.problem ??
      this.#reader.problem ??
      this.delivery.problem ??
      this.gate.rate?.problem
    )
  }

  get live(): boolean {
    const { schedule, waiting } = this.state
    const isIdle = schedule.isDone(waiting.logReadTo) && schedule.windowKeys.size === 0
    return this.#reader.isLive && isIdle && this.#loading === undefined
  }

  async progress(): Promise<OwnerProgress> {
    const { state } = this
    const { schedule, waiting, context } = state
    if (this.timers)
      await within(SCHEDULING_MS, this.#readTo(context.session.native.newest()), undefined)
    return state.lock.run(() =>
      progressOf(state.timers, context.time.now() + state.clockOffset, {
        position: this.position,
        waiting: waiting.summary('memory'),
        recordOf: (key) => waiting.get(key)?.record,
        missed: {
          events: state.missed + this.#reader.follower.missed.found,
          upTo: waiting.logReadTo,
        },
        started: [...schedule.windowKeys.values()].filter((key) => key.startedAt !== undefined)
          .length,
        unstarted: this.timers?.open.filter(
          ([, position]) => schedule.get(`${position}`)?.startedAt === undefined,
        ),
        paused: this.retries.isPaused,
        workers: this.delivery.workers,
      }),
    )
  }

  upTo(position: number): Promise<void> {
    return this.reach(position, undefined)
  }

  /** `upTo()` for a caller in this process, which can stop waiting. */
  async reach(position: number, signal: AbortSignal | undefined): Promise<void> {
    const { schedule, name } = this.state
    const timers = this.timers
    if (timers) await this.#readTo(position)
    const now = timers ? await writerTime(this.state) : 0
    if (this.#ending !== undefined) throw consumerClosed(name)
    const isDone = (): boolean => schedule.isDone(position) && (timers?.areDoneBy(now) ?? true)
    if (isDone()) return
    const done = this.#until(isDone, signal)
    // A timer is due when the clock says so, even if its alarm has not fired yet.
    if (timers) this.#wake()
    await done
    await this.delivery.saving
  }

  /**
   * Resolves when the log has been read up to a position and the due events are loaded. It resolves earlier if the
   * window is full, the bucket fails or the run ends.
   */
  async catchUp(position: number): Promise<void> {
    await this.#readTo(position)
    await this.loadDue()
  }

  async #readTo(position: number): Promise<void> {
    const { schedule, waiting } = this.state
    const isRead = (): boolean =>
      !schedule.hasRoom ||
      this.#reader.problem !== undefined ||
      (waiting.logReadTo >= position && !this.timers?.isBehind)
    if (this.#ending === undefined && !isRead()) await this.#until(isRead).catch(() => {})
  }

  #until(isDone: () => boolean, signal?: AbortSignal): Promise<void> {
    const done = this.#waiters.add(isDone, signal)
    this.#reader.follower.setUrgent(true)
    return done
  }

  async answer({ to, given, only }: ConsumerRequest): Promise<OwnerReply> {
    return { value: await this[to](given as never, only) }
  }

  retry(key?: string, only?: ParkedSelection): Promise<number> {
    return retryParked(this.state, key, only).finally(this.onChange)
  }

  skip(key: string, only?: ParkedSelection): Promise<boolean> {
    return skipParked(this.state, key, only).finally(this.onChange)
  }

  async readPause(): Promise<void> {
    await this.gate.readPause().then(this.onChange, (error: unknown) => {
      if (isTemporary(error)) this.alarms.after(PAUSE_RETRY_MS, () => void this.readPause())
      else this.onFailure(error)
    })
    if (this.gate.isPaused) await this.delivery.untilQuiet?.()
  }

  reveal(errors: readonly string[]): Promise<readonly string[]> {
    return revealed(dataKeys(this.state.context.session), errors)
  }

  passDeleted(key?: string): Promise<void> {
    return passDeleted(this.state, key).finally(this.onChange)
  }

  async saved(): Promise<void> {
    await this.state.save()
    this.#wake()
  }

  /** Reads no further in the log, and reports `problem` as the reason. */
  stopReading(problem: string): void {
    this.#reader.halt(problem)
    this.#waiters.resolve((isDone) => isDone())
  }

  /** Sets whether an idle consumer keeps the process alive. */
  keepAlive(keepsAlive: boolean): void {
    if (keepsAlive) this.#reader.follower.ref()
    else this.#reader.follower.unref()
    this.alarms.keepAlive(keepsAlive)
  }

  /** Delivers what is due, sets alarms for what is due later, resolves finished waiters, and resumes reading. */
  #wake(): void {
    if (this.#ending !== undefined) return
    const now = this.alarms.now()
    try {
      this.delivery.run()
    } catch (error) {
      this.onFailure(error)
      return
    }
    if (this.state.waiting.size > 0 || this.timers !== undefined) this.#watchDueTimes(now)
    if (this.#waiters.size > 0) {
      this.#waiters.resolve((isDone) => isDone())
      this.#reader.follower.setUrgent(this.#waiters.size > 0)
    }
    this.#reader.resumeIfRoom()
  }

  /**
   * Loads what is due from disk, and sets an alarm for the next due time after `now`. Keys that are already due need no
   * alarm: they are waiting for a free handler, and the end of a handler calls `onChange()`.
   */
  #watchDueTimes(now: number): void {
    void this.loadDue()
    const times = [this.retries.nextRetryAt, this.state.waiting.nextLoadAt, this.timers?.nextLoadAt]
    for (const time of times) if (time !== undefined && time > now) this.#wakeBy(time)
    if (this.#isCheckingClock || this.state.waiting.unfinished + this.state.timers.size === 0)
      return
    this.#isCheckingClock = true
    const check = async (): Promise<void> => {
      if (this.timers) await writerTime(this.state).catch(() => {})
      this.#isCheckingClock = false
      this.#wake()
    }
    this.alarms.after(CLOCK_CHECK_MS, check, 'maintenance')
  }

  /** Loads the next due retries and timers from disk. Returns undefined if there are none. It never rejects. */
  loadDue(): Promise<void> | undefined {
    if (this.#loading !== undefined || this.#ending !== undefined) return this.#loading
    const { waiting, context } = this.state
    const { timers } = this
    const now = this.alarms.now()
    const loads = [
      ...(waiting.nextLoadAt <= now ? [waiting.loadDue(now)] : []),
      ...(timers !== undefined && timers.nextLoadAt <= now ? [timers.loadDue()] : []),
    ]
    if (loads.length === 0) return undefined
    this.#loading = Promise.all(loads).then(() => {
      this.#loading = undefined
      this.onChange()
    }, this.onFailure)
    context.time.during(this.#loading)
    return this.#loading
  }

  /** Ends the run, and resolves once its handlers have ended and its last save is done. */
  async end(limitMs = CLOSING_MS): Promise<void> {
    this.#ending ??= this.#end(limitMs, undefined)
    await this.#ending
  }

  /** Stops delivering events, waits for running handlers, and saves the checkpoint. */
  async #end(limitMs: number, failure: { readonly error: unknown } | undefined): Promise<void> {
    const { state } = this
    const { name, context } = state
    this.#reader.close()
    this.alarms.cancel()
    this.#stopStepping?.()
    await this.delivery.stop(limitMs, consumerClosed(name))
    // Clear the owner, so that the next one need not wait for this one to reconnect.
    state.record = { ...state.record, owner: undefined }
    // After a failed assertion, the state in memory cannot be trusted.
    const saving = hasCode(failure?.error, 'ERR_INTERNAL')
      ? Promise.resolve()
      : state.save('ifMoved')
    // If an error stopped the consumer, report that one rather than a failure of this save.
    const end = await saving.then(
      () => failure,
      async (error: unknown) => {
        if (hasCode(error, 'ERR_CONSUMER_RUNNING')) await this.delivery.handOver?.()
        return failure ?? { error }
      },
    )
    await state.close()
    publishChange({ path: context.path, name, change: 'end', position: this.position, ...end })
    this.#waiters.resolve((isDone) => end === undefined && isDone())
    this.#waiters.reject(() => (end === undefined ? consumerClosed(name) : end.error))
    if (end === undefined) this.#settle.resolve()
    else this.#settle.reject(end.error)
  }
}
