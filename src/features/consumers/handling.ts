// Delivers events to a handler in the process that owns the consumer.

import { answering } from '../../base/loop/turn-budget.js'
import { isThenable } from '../../base/thenable.js'
import { syncStore } from '../../log/close.js'
import type { Checkpoint, RecordedEvent } from '../../types/index.js'
import type { ConsumerHooks, Delivering } from './consumer.js'
import type { Crashes } from './crashes.js'
import { EventDelivery } from './delivery.js'
import { causeOf, FailureReports, textOf } from './failures.js'
import { sendNote } from './handover.js'
import type { Key } from './key.js'
import type { RunState } from './records.js'
import { type Cause, Retries, SLOW_MS } from './retries.js'
import { RunningHandlers } from './running-handlers.js'
import type { HandlerJob, Prepared } from './start.js'

const MOST_SLOW_EVENTS = 64

type EventKey = Key<RecordedEvent>
type HandlingDependencies = Prepared<RecordedEvent> &
  ConsumerHooks &
  Pick<HandlerJob, 'handler' | 'options'>

export class Handling implements Delivering<RecordedEvent> {
  readonly retries: Retries<RecordedEvent>
  readonly handlers: RunningHandlers
  /** The save that the next event waits for. */
  saving: Promise<void> | undefined
  readonly #dependencies: HandlingDependencies
  readonly #failures: FailureReports
  /** The last events whose handlers took long and succeeded, if another process can take the consumer. */
  readonly #slowEvents: Checkpoint[] = []
  /** Undefined unless the run before has crashed. */
  readonly #crashes: Crashes<RecordedEvent> | undefined
  readonly #finished: Set<Checkpoint>
  readonly #hasRivals: boolean
  #waitsForTurn = false
  #isStopped = false

  constructor(dependencies: HandlingDependencies) {
    const { origin, options, crashes, timers } = dependencies
    this.#dependencies = dependencies
    this.#finished = new Set(dependencies.finished)
    // In a shared directory, a process keeps its consumers however long it blocks.
    const { info, writer, path } = origin.open
    this.#hasRivals = info.isNode || (writer.isOverRpc && path === undefined)
    if (crashes.searchMs !== undefined) {
      this.#crashes = crashes
      timers.after(crashes.searchMs, () => this.#endSearch())
    }
    this.retries = new Retries(dependencies)
    this.handlers = new RunningHandlers(origin.name)
    this.#failures = new FailureReports(origin.name, options)
  }

  keep(event: RecordedEvent): RecordedEvent {
    return event
  }

  runState(isClosed: boolean): RunState {
    return { run: isClosed ? undefined : this.#dependencies.crashes.marker }
  }

  /** Delivers the events that are due, as long as this turn of the event loop has time. */
  run(): void {
    while (!this.#isStopped && !this.#waitsForTurn) {
      if (this.#crashes !== undefined && this.#isHeldBack(this.#crashes)) return
      if (answering.isSpentSampled()) {
        this.#waitsForTurn = true
        const goOn = (): void => {
          this.#waitsForTurn = false
          this.#dependencies.onChange()
        }
        this.#dependencies.timers.during(answering.nextTurn().then(goOn))
        return
      }
      const key = this.retries.next()
      if (key === undefined) return
      this.#handle(key)
    }
  }

  stop(limitMs: number, reason: unknown): Promise<void> {
    this.#isStopped = true
    return this.handlers.drain(limitMs, reason)
  }

  /** A handler that blocks its process loses the consumer. Without this note each next owner would do the same. */
  async handOver(): Promise<void> {
    const { origin, record } = this.#dependencies
    const finished = this.#slowEvents
    if (finished.length === 0) return
    const isSynced = await syncStore(origin.open).then(
      () => true,
      () => false,
    )
    if (isSynced) await sendNote(origin.open, origin.name, record.since, { finished })
  }

  #isHeldBack(crashes: Crashes<RecordedEvent>): boolean {
    if (crashes.isSearching && crashes.hasPassed) this.#endSearch()
    return this.saving !== undefined || crashes.mustWait
  }

  #endSearch(): void {
    if (!this.#crashes?.isSearching) return
    this.#crashes.endSearch()
    this.#afterSaving(() => {})
  }

  /** A save that fails is repeated with the next change, and stops the consumer then if it has to. */
  #afterSaving(next: () => void): void {
    const { saveNow, timers, onChange } = this.#dependencies
    const goOn = (): void => {
      if (this.saving === saving) this.saving = undefined
      if (this.#isStopped) return
      next()
      onChange()
    }
    const saving = saveNow().then(goOn, goOn)
    this.saving = saving
    timers.during(saving)
  }

  #handle(key: EventKey): void {
    const { timers } = this.#dependencies
    const event = key.events[0]?.event
    if (event === undefined) {
      timers.during(this.#readAgain(key))
      return
    }
    key.begunAt ??= timers.now()
    if (this.#finished.size > 0 && this.#finished.delete(event.checkpoint))
      this.#succeeded(key, event)
    else if (this.#crashes === undefined) this.#deliver(key, event, key.attempts + 1)
    else this.#handleAfterCrash(this.#crashes, key, event)
  }

  #handleAfterCrash(crashes: Crashes<RecordedEvent>, key: EventKey, event: RecordedEvent): void {
    const { options } = this.#dependencies
    const { position } = event
    const count = crashes.countOf(position)
    if (!crashes.isExhausted(position, options.attempts - key.countedAttempts)) {
      const deliver = (): void => this.#deliver(key, event, key.attempts + count + 1)
      if (crashes.begin(position)) this.#afterSaving(deliver)
      else deliver()
      return
    }
    crashes.forget(position)
    key.attempts += count - 1
    key.countedAttempts += count - 1
    const error = new Error(
      `The process has ended ${count} times while the handler had this event, and no other one.`,
    )
    this.#failed(key, event, error, 'crash')
  }

  #deliver(key: EventKey, event: RecordedEvent, attempt: number): void {
    const { origin, handler } = this.#dependencies
    const delivery = new EventDelivery(origin, event, attempt)
    let result: unknown
    try {
      result = delivery.handTo(handler)
    } catch (error) {
      this.#failed(key, event, error)
      return
    }
    if (isThenable(result)) this.#await(result, key, event, delivery)
    else this.#succeeded(key, event)
  }

  #await(
    result: PromiseLike<unknown>,
    key: EventKey,
    event: RecordedEvent,
    delivery: EventDelivery,
  ): void {
    this.handlers.add(delivery)
    // It may end in this turn. Nobody knows how long others take.
    this.#dependencies.timers.during(Promise.resolve())
    this.retries.watch()
    const end = (settle: () => void): void => {
      // Once nobody waits for it any longer, its event comes again.
      if (!this.handlers.end(delivery)) return
      settle()
      this.#dependencies.onChange()
    }
    Promise.resolve(result).then(
      () => end(() => this.#succeeded(key, event)),
      (error: unknown) => end(() => this.#failed(key, event, error)),
    )
  }

  async #readAgain(key: EventKey): Promise<void> {
    const { schedule, onChange, onFailure } = this.#dependencies
    try {
      const { events, readTo } = await this.retries.readAgain(key)
      if (this.#isStopped) return
      if (schedule.load(key, events, readTo)) this.#handle(key)
      onChange()
    } catch (error) {
      onFailure(error)
    }
  }

  #succeeded(key: EventKey, event: RecordedEvent): void {
    if (this.#hasRivals && this.#dependencies.timers.now() - (key.begunAt ?? 0) >= SLOW_MS) {
      if (this.#slowEvents.push(event.checkpoint) > MOST_SLOW_EVENTS) this.#slowEvents.shift()
    }
    this.#crashes?.end()
    this.retries.succeeded(key)
  }

  #failed(
    key: EventKey,
    event: RecordedEvent,
    error: unknown,
    cause: Cause = causeOf(error),
  ): void {
    const { position } = event
    this.#crashes?.end()
    const outcome = this.retries.failed(key, { position, cause, message: textOf(error), error })
    this.#failures.report({ event, attempt: key.attempts, error }, outcome)
    if (outcome === 'stop') this.#dependencies.onFailure(error)
  }
}
