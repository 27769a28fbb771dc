// Delivers events to a handler in the process that owns the consumer.

import { isRetryLater } from '../../../base/handler-errors.js'
import { answering } from '../../../base/loop/turn-budget.js'
import { isThenable } from '../../../base/thenable.js'
import { syncStore } from '../../../log/close.js'
import { readEvents } from '../../../log/read/by-position.js'
import type { Checkpoint, RecordedEvent } from '../../../types/index.js'
import { savedMessage } from '../encrypted-errors.js'
import { sendNote } from '../ownership/handover.js'
import type { DeliveryStrategy, LogConsumer } from '../run/consumer.js'
import { type FailedAttempt, SLOW_MS } from '../run/retries.js'
import type { HandlerJob, Prepared } from '../run/start.js'
import type { Key } from '../state/key.js'
import type { RunState } from '../state/records.js'
import type { Crashes } from './crashes.js'
import { EventDelivery, type Origin } from './delivery.js'
import { causeOf, deferralOf, FailureReports, textOf } from './failures.js'
import { RunningHandlers } from './running-handlers.js'

const MAX_SLOW_EVENTS = 64

export class HandlerRunner implements DeliveryStrategy {
  readonly handlers: RunningHandlers
  /** The save that the next event waits for. */
  saving: Promise<void> | undefined
  readonly #consumer: LogConsumer
  readonly #job: HandlerJob
  readonly #origin: Origin
  readonly #crashes: Crashes
  readonly #failures: FailureReports
  /** The last events whose handlers were slow and succeeded. They are kept only if another process can take over. */
  readonly #slowEvents: Checkpoint[] | undefined
  readonly #finished: Set<Checkpoint>
  #waitsForTurn = false
  #isStopped = false

  constructor(consumer: LogConsumer, job: HandlerJob, prepared: Prepared) {
    const { origin, crashes, finished } = prepared
    this.#consumer = consumer
    this.#job = job
    this.#origin = origin
    this.#crashes = crashes
    this.#finished = new Set(finished)
    // In a shared directory, a process keeps its consumers however long it blocks.
    const { info, writer, path } = job.context
    this.#slowEvents = info.isNode || (writer.isOverRpc && path === undefined) ? [] : undefined
    if (crashes.isSearching) consumer.alarms.after(crashes.searchMs, () => this.#endSearch())
    this.handlers = new RunningHandlers(job.name)
    this.#failures = new FailureReports(job.name, job.options)
  }

  keep(event: RecordedEvent): RecordedEvent {
    return event
  }

  read(positions: readonly number[]): Promise<(RecordedEvent | undefined)[]> {
    return readEvents(this.#job.context.session, positions)
  }

  runState(isClosed: boolean): RunState {
    return { run: isClosed ? undefined : this.#crashes.marker }
  }

  onParked(event: RecordedEvent, error: Error): void {
    this.#failures.report({ event, attempt: 0, error }, 'park')
  }

  /** Delivers the events that are due, as long as this turn of the event loop has time. */
  run(): void {
    const { retries, onChange, state } = this.#consumer
    const crashes = this.#crashes
    while (!this.#isStopped && !this.#waitsForTurn) {
      if (crashes.isSearching && crashes.isQuiet()) this.#endSearch()
      if (this.saving !== undefined || (crashes.isIsolating && state.schedule.isRunning)) return
      if (answering.isSpentSampled()) {
        this.#waitsForTurn = true
        const resume = (): void => {
          this.#waitsForTurn = false
          onChange()
        }
        state.context.time.during(answering.nextTurn().then(resume))
        return
      }
      const key = retries.take()
      if (key === undefined) return
      this.#handle(key)
    }
  }

  stop(limitMs: number, reason: unknown): Promise<void> {
    this.#isStopped = true
    return this.handlers.drain(limitMs, reason)
  }

  /** A handler that blocks its process loses the consumer. Without this note, every later owner would repeat that event. */
  async handOver(): Promise<void> {
    const { context, name, record } = this.#consumer.state
    const finished = this.#slowEvents
    if (!finished?.length) return
    const send = () => sendNote(context, name, record.since, { finished })
    await syncStore(context).then(send, () => {})
  }

  #endSearch(): void {
    if (!this.#crashes.isSearching) return
    this.#crashes.endSearch()
    this.#afterSaving(() => {})
  }

  /** A save that fails is repeated with the next change, and stops the consumer then if it has to. */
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

  #handle(key: Key): void {
    const event = key.events[0]?.event as RecordedEvent | undefined
    if (event === undefined) {
      this.#job.context.time.during(this.#readAgain(key).catch(this.#consumer.onFailure))
      return
    }
    const crashes = this.#crashes.countOf(event.position)
    const attemptsLeft = this.#job.options.attempts - (key.record?.counted ?? 0)
    const attempt = key.attempts + crashes + 1
    if (this.#finished.size > 0 && this.#finished.delete(event.checkpoint)) {
      this.#succeeded(key, event)
    } else if (crashes > 0 && this.#crashes.isExhausted(event.position, attemptsLeft)) {
      const message = `The process has ended ${crashes} times while the handler had this event, and no other one.`
      this.#fail(key, event, {
        cause: 'crash',
        message,
        error: new Error(message),
        attempts: crashes,
      })
    } else if (this.#crashes.begin(event.position, key.record !== undefined)) {
      this.#afterSaving(() => this.#deliver(key, event, attempt))
    } else {
      this.#deliver(key, event, attempt)
    }
  }

  async #readAgain(key: Key): Promise<void> {
    const { state, onChange } = this.#consumer
    const { events, readTo } = await state.readAgain(key)
    if (this.#isStopped) return
    if (state.schedule.load(key, events, readTo)) this.#handle(key)
    onChange()
  }

  #deliver(key: Key, event: RecordedEvent, attempt: number): void {
    const delivery = new EventDelivery(this.#origin, event, attempt)
    let result: unknown
    try {
      result = delivery.handTo(this.#job.handler)
    } catch (error) {
      this.#threw(key, event, error)
      return
    }
    if (isThenable(result)) this.#await(result, key, event, delivery)
    else this.#succeeded(key, event)
  }

  #await(
    result: PromiseLike<unknown>,
    key: Key,
    event: RecordedEvent,
    delivery: EventDelivery,
  ): void {
    this.handlers.add(delivery)
    // A manual clock waits for a handler that ends in this turn. Nobody knows how long others take.
    this.#job.context.time.during(Promise.resolve())
    this.#consumer.retries.watch()
    const end = (settle: () => void): void => {
      // If nobody waits for the handler any longer, its event is delivered again.
      if (!this.handlers.end(delivery)) return
      settle()
      this.#consumer.onChange()
    }
    Promise.resolve(result).then(
      () => end(() => this.#succeeded(key, event)),
      (error: unknown) => end(() => this.#threw(key, event, error)),
    )
  }

  #succeeded(key: Key, event: RecordedEvent): void {
    const slow = this.#slowEvents
    if (slow !== undefined && this.#consumer.alarms.now() - (key.startedAt ?? 0) >= SLOW_MS) {
      if (slow.push(event.checkpoint) > MAX_SLOW_EVENTS) slow.shift()
    }
    this.#crashes.end(event.position, true)
    this.#consumer.retries.succeeded(key)
  }

  #threw(key: Key, event: RecordedEvent, error: unknown): void {
    if (isRetryLater(error)) {
      this.#crashes.end(event.position, false)
      this.#consumer.retries.defer(key, deferralOf(error))
    } else {
      const message = savedMessage(event, textOf(error))
      this.#fail(key, event, { cause: causeOf(error), message, error })
    }
  }

  #fail(key: Key, event: RecordedEvent, failure: FailedAttempt): void {
    const { error, attempts = 1 } = failure
    const attempt = key.attempts + attempts
    const outcome = this.#consumer.retries.failed(key, failure)
    this.#crashes.end(event.position, outcome === 'park' || outcome === 'stop')
    this.#failures.report({ event, attempt, error }, outcome)
    if (outcome === 'stop') this.#consumer.onFailure(error)
  }
}
