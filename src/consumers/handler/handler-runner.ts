// Delivers events to a handler in the process that owns the consumer. It takes keys from the schedule, calls the
// handler, and reports each result to the retry policy in `run/retries.ts`.

import { removalsOf } from '../../core/addon/engine.js'
import { isThenable } from '../../core/loop/thenable.js'
import { resultBudget } from '../../core/loop/turn-budget.js'
import { readEvents } from '../../core/read/by-position.js'
import { syncStore } from '../../core/sync.js'
import { impersonalSummary } from '../../personal/read/impersonal.js'
import type { HandlerAttempt, KeyUse } from '../../personal/read/key-use.js'
import type { Checkpoint, RecordedEvent } from '../../types/index.js'
import { savedMessage } from '../encrypted-errors.js'
import type { HandlerJob } from '../job.js'
import { sendNote } from '../ownership/handover.js'
import type { LogConsumer } from '../run/consumer.js'
import type { DeliveryStrategy } from '../run/parts.js'
import { type FailedAttempt, SLOW_MS } from '../run/retries.js'
import type { PreparedRun } from '../run/start.js'
import type { Key } from '../state/key.js'
import type { RunState } from '../state/records.js'
import type { CrashDetector } from './crashes.js'
import { type DeliveryOwner, EventDelivery, trackAttempt } from './delivery.js'
import { causeOf, deferralOf, FailureReports, textOf } from './failures.js'
import { RunningHandlers } from './running-handlers.js'

/** How many slow events are remembered for `handOver()`. */
const MAX_SLOW_EVENTS = 64

export class HandlerRunner implements DeliveryStrategy {
  readonly handlers: RunningHandlers
  /** A save for crash detection that is in progress. No event is delivered until it ends. */
  saving: Promise<void> | undefined
  readonly #consumer: LogConsumer
  readonly #job: HandlerJob
  readonly #origin: DeliveryOwner
  readonly #crashes: CrashDetector
  readonly #failures: FailureReports
  /**
   * The latest events whose handlers were slow but succeeded, for `handOver()`. Undefined if no other process can take
   * the consumer away from this one.
   */
  readonly #slowEvents: Checkpoint[] | undefined
  /** Events that the previous owner finished but could not save. They are not delivered again. */
  readonly #finished: Set<Checkpoint>
  /** The number of deletions, redactions and expiries at the last look, and the end of the log when it last changed. */
  #removals: { readonly count: number; readonly upTo: number }
  #isSearchTimed = false
  #waitsForTurn = false
  #isStopped = false

  constructor(consumer: LogConsumer, job: HandlerJob, prepared: PreparedRun) {
    const { origin, crashes, finished } = prepared
    this.#consumer = consumer
    this.#job = job
    this.#origin = origin
    this.#crashes = crashes
    this.#finished = new Set(finished)
    // In a shared directory, a process never loses its consumers by blocking. On a node or over a network, it can.
    const { access, info, path } = job.context
    this.#slowEvents =
      info.isNode || (access.mode !== 'embedded' && path === undefined) ? [] : undefined
    this.handlers = new RunningHandlers(job.context, job.name)
    this.handlers.abandoned.onEnd = consumer.onChange
    this.#failures = new FailureReports(job)
    this.#removals = { count: removalsOf(job.context.session.native), upTo: -1 }
  }

  keep(event: RecordedEvent): RecordedEvent {
    return event
  }

  read(positions: readonly number[]): Promise<(RecordedEvent | undefined)[]> {
    return readEvents(this.#job.context.session, positions)
  }

  get problem(): string | undefined {
    return this.handlers.abandoned.problem(this.#job.options.maxHandlers)
  }

  runState(isClosed: boolean): RunState {
    return { run: isClosed ? undefined : this.#crashes.marker }
  }

  onParked(event: RecordedEvent, error: Error): void {
    this.#failures.report({ event, attempt: 0, error }, 'park')
  }

  /** Delivers the events that are due. When this turn of the event loop has used its time, it continues in the next. */
  run(): void {
    const { gate, onChange, state } = this.#consumer
    const crashes = this.#crashes
    while (!this.#isStopped && !this.#waitsForTurn) {
      if (crashes.isSearching && crashes.isQuiet()) this.#endSearch()
      if (this.saving !== undefined || (crashes.isIsolating && state.schedule.isRunning)) return
      if (resultBudget.isSpentSampled()) {
        this.#waitsForTurn = true
        const resume = (): void => {
          this.#waitsForTurn = false
          onChange()
        }
        state.context.time.during(resultBudget.nextTurn().then(resume))
        return
      }
      const running = state.schedule.running + this.handlers.abandoned.size
      const key = running < this.#job.options.maxHandlers ? gate.take() : undefined
      if (key === undefined) return
      this.#handle(key)
    }
  }

  stop(limitMs: number, reason: unknown): Promise<void> {
    this.#isStopped = true
    this.handlers.abandoned.onEnd = undefined
    return this.handlers.drain(limitMs, reason)
  }

  /**
   * Tells the next owner which slow events succeeded. A handler that blocks its process for long makes it lose the
   * consumer before it can save. Without this note, each later owner would repeat that event, and lose the consumer
   * too.
   */
  async handOver(): Promise<void> {
    const { context, name, record } = this.#consumer.state
    const finished = this.#slowEvents
    if (!finished?.length) return
    const send = () => sendNote(context, name, record.since, { finished })
    await syncStore(context).then(send, () => {})
  }

  /** The time of a search begins with its first event, which a pause or a rate limit may hold back for longer. */
  #timeSearch(): void {
    this.#isSearchTimed = true
    this.#consumer.alarms.after(this.#crashes.searchMs, () => this.#endSearch())
  }

  #endSearch(): void {
    if (!this.#crashes.isSearching) return
    this.#crashes.endSearch()
    this.#afterSaving(() => {})
  }

  /** Saves, and then calls `next` even if the save failed. The next autosave retries, and handles a lasting error. */
  #afterSaving(next: () => void): void {
    const { state, onChange } = this.#consumer
    const resume = (): void => {
      if (this.saving === saving) this.saving = undefined
      if (this.#isStopped) return
      next()
      onChange()
    }
    const saving = state.save('ifMoved').then(resume, resume)
    this.saving = saving
    state.context.time.during(saving)
  }

  /** Starts the next event of a key that was taken from the schedule. */
  #handle(key: Key): void {
    const event = key.events[0]?.event as RecordedEvent | undefined
    if (event === undefined) {
      // This is a waiting key whose events are not in memory.
      this.#job.context.time.during(this.#readBacklog(key).catch(this.#consumer.onFailure))
    } else if (this.#mayBeOutdated(event))
      this.#job.context.time.during(this.#readAgain(key, event).catch(this.#consumer.onFailure))
    else this.#start(key, event)
  }

  /** Whether an event may have been deleted, redacted or expired while it waited for a pause or the rate limit. */
  #mayBeOutdated({ position }: RecordedEvent): boolean {
    if (!this.#consumer.gate.mayHaveHeld) return false
    const { session } = this.#job.context
    session.native.catchUpNow()
    const count = removalsOf(session.native)
    if (count !== this.#removals.count) this.#removals = { count, upTo: session.native.newest() }
    return position <= this.#removals.upTo
  }

  async #readAgain(key: Key, { position }: RecordedEvent): Promise<void> {
    const { state, onChange } = this.#consumer
    const [event] = await this.read([position])
    if (event === undefined && !this.#isStopped) await state.countIfExpired(position)
    if (this.#isStopped) return
    if (event === undefined) state.schedule.done(key)
    else this.#start(key, event)
    onChange()
  }

  #start(key: Key, event: RecordedEvent): void {
    if (this.#crashes.isSearching && !this.#isSearchTimed) this.#timeSearch()
    const crashes = this.#crashes.countOf(event.position)
    const attemptsLeft = this.#job.options.attempts - (key.record?.counted ?? 0)
    const attempt = key.attempts + crashes + 1
    if (this.#finished.size > 0 && this.#finished.delete(event.checkpoint)) {
      this.#succeeded(key, event)
    } else if (crashes > 0 && this.#crashes.isExhausted(event.position, attemptsLeft)) {
      const message = `The process ended ${crashes} times while it was handling only this event.`
      this.#fail(key, event, {
        cause: 'crash',
        message,
        error: new Error(message),
        isOwnMessage: true,
        attempts: crashes,
      })
    } else if (this.#crashes.begin(event.position, key.record !== undefined)) {
      this.#afterSaving(() => this.#deliver(key, event, attempt))
    } else {
      this.#deliver(key, event, attempt)
    }
  }

  /** Reads a waiting key's events from the log, and then handles the first of them. */
  async #readBacklog(key: Key): Promise<void> {
    const { state, onChange } = this.#consumer
    const { events, loadedTo } = await state.readBacklog(key)
    if (this.#isStopped) return
    if (state.schedule.load(key, events, loadedTo)) this.#handle(key)
    onChange()
  }

  #deliver(key: Key, event: RecordedEvent, attempt: number): void {
    const { gate, state } = this.#consumer
    // The consumer may have been paused while the event was read, or its position saved.
    if (gate.isPaused) {
      this.#crashes.end(event.position, false)
      key.startedAt = undefined
      state.schedule.release(key)
      return
    }
    gate.rate?.started(key)
    const delivery = new EventDelivery(this.#origin, event, attempt, key.record?.failedUpTo)
    const tracked = trackAttempt(this.#job.context, event)
    let result: unknown
    try {
      result = delivery.handTo(this.#job.handler, tracked)
    } catch (error) {
      if (tracked === undefined && !delivery.hasUncertainAppends) {
        this.#threw(key, event, delivery, error)
        return
      }
      // The handler counts as running until its appends have settled, and its message is encrypted.
      result = Promise.reject(error)
    }
    if (isThenable(result)) this.#await(result, key, event, delivery, tracked)
    else {
      tracked?.end()
      this.#succeeded(key, event)
    }
  }

  #await(
    result: PromiseLike<unknown>,
    key: Key,
    event: RecordedEvent,
    delivery: EventDelivery,
    tracked: HandlerAttempt | undefined,
  ): void {
    this.handlers.add(delivery)
    // Make a test's manual clock wait for handlers that end in this turn. It cannot wait for those that take longer.
    this.#job.context.time.during(Promise.resolve())
    this.#consumer.retries.watch()
    const end = (settle: () => void): void => {
      tracked?.end()
      // The consumer has closed without waiting for this handler, so the result is ignored and the event is
      // redelivered.
      if (!this.handlers.end(delivery)) return
      settle()
      this.#consumer.onChange()
    }
    const onError = (error: unknown): Promise<void> | void => {
      tracked?.end()
      if (!delivery.hasUncertainAppends) return fail(error)
      const locating = delivery.locateAppends().then(() => fail(error))
      this.#job.context.time.during(locating)
      return locating
    }
    const fail = (error: unknown): Promise<void> | void => {
      if (tracked === undefined || deferralOf(error, event, this.#job.context.session))
        return end(() => this.#threw(key, event, delivery, error))
      const failing = savedMessage(tracked, event, textOf(error)).then((message) =>
        end(() => this.#threw(key, event, delivery, error, message, tracked.use)),
      )
      this.#job.context.time.during(failing)
      return failing
    }
    Promise.resolve(result)
      .then(() => end(() => this.#succeeded(key, event)), onError)
      .catch(this.#consumer.onFailure)
  }

  #succeeded(key: Key, event: RecordedEvent): void {
    const slow = this.#slowEvents
    if (slow !== undefined && this.#consumer.alarms.now() - (key.startedAt ?? 0) >= SLOW_MS) {
      if (slow.push(event.checkpoint) > MAX_SLOW_EVENTS) slow.shift()
    }
    this.#crashes.end(event.position, true)
    this.#consumer.retries.succeeded(key)
  }

  #threw(
    key: Key,
    event: RecordedEvent,
    { appendedUpTo: failedUpTo }: EventDelivery,
    error: unknown,
    encrypted?: string,
    use?: KeyUse,
  ): void {
    const deferral = deferralOf(error, event, this.#job.context.session)
    if (deferral !== undefined) {
      this.#failures.deferred({ event, attempt: key.attempts + 1, error })
      this.#crashes.end(event.position, false)
      this.#consumer.retries.defer(key, { ...deferral, failedUpTo })
    } else if (this.#failures.skips(event, error)) {
      this.#consumer.state.countSkipped()
      this.#succeeded(key, event)
    } else {
      const message = encrypted ?? textOf(error)
      const summary = encrypted && impersonalSummary(error)
      this.#fail(
        key,
        event,
        { cause: causeOf(error, event), message, summary, error, failedUpTo },
        use,
      )
    }
  }

  /** Applies the retry policy to a failed attempt, and reports the outcome to the program. */
  #fail(key: Key, event: RecordedEvent, failure: FailedAttempt, use?: KeyUse): void {
    const { error, attempts = 1 } = failure
    const attempt = key.attempts + attempts
    const outcome = this.#consumer.retries.failed(key, failure)
    this.#crashes.end(event.position, outcome === 'park' || outcome === 'stop')
    this.#failures.report({ event, attempt, error }, outcome, use)
    if (outcome === 'stop') this.#consumer.onFailure(error)
  }
}
