// Delivers events to a consumer's handler, and retries failures.

import { inspect } from 'node:util'
import { isNativeError } from 'node:util/types'
import { hasCode } from '../../base/errors.js'
import { systemTime } from '../../base/loop/time.js'
import { answering } from '../../base/loop/turn-budget.js'
import { queueMicrotask } from '../../base/platform.js'
import { publishChange } from '../../base/telemetry.js'
import { isThenable } from '../../base/thenable.js'
import { warn } from '../../base/warnings.js'
import { asStored } from '../../log/read/event.js'
import type { CheckedFilter } from '../../log/read/filter.js'
import { LogQuery } from '../../log/read/query.js'
import type {
  Checkpoint,
  ConsumerChange,
  Delivery,
  Failure,
  RecordedEvent,
} from '../../types/index.js'
import type { Crashes } from './crashes.js'
import { EventDelivery, type Origin } from './delivery.js'
import { filtersOf, type Key } from './key.js'
import type { CheckedConsumerOptions } from './options.js'
import { Outage, pauseAfter } from './outage.js'
import type { Schedule } from './schedule.js'
import type { Timers } from './timers.js'

/** A key whose event was begun this long ago is set aside. */
const SLOW_MS = 1000
/** Events of a key that are read again at once. */
const READ_AGAIN = 64
const MOST_SLOW_EVENTS = 64

export type Handler = (event: RecordedEvent, delivery: Delivery) => unknown
type EventKey = Key<RecordedEvent>

/** What event handling needs from its consumer. */
export interface HandlingDependencies {
  readonly origin: Origin
  readonly filters: readonly CheckedFilter[]
  readonly handler: Handler
  readonly options: CheckedConsumerOptions
  readonly schedule: Schedule<RecordedEvent>
  readonly timers: Timers
  readonly crashes: Crashes<RecordedEvent>
  /** Events that an earlier owner has done, although the record says otherwise. */
  readonly finished: readonly Checkpoint[]
  /** Saves everything that has changed by now. */
  readonly saveNow: () => Promise<void>
  /** Called when something was done, has failed or is due. The consumer then calls `run`. */
  readonly onChange: () => void
  /** Called with what stops the consumer. */
  readonly onFailure: (error: unknown) => void
}

/** A single attempt during an outage. */
interface Probe {
  readonly key: EventKey | undefined
  readonly begunAt: number
  /** Number of these attempts in this outage, with the one that comes next. */
  readonly count: number
  /** Whether the next one is due. */
  isDue: boolean
}

export class Handling {
  /** The last events whose handlers took long and succeeded, if another process can take the consumer. */
  readonly slowEvents: Checkpoint[] = []
  /** The save that the next event waits for. */
  saving: Promise<void> | undefined
  readonly #dependencies: HandlingDependencies
  readonly #outage = new Outage()
  /** Undefined while there is no outage. */
  #probe: Probe | undefined
  /** Keys that have failed while nothing has succeeded. They get another chance after the next success. */
  readonly #alone = new Set<EventKey>()
  /** Handlers that have not ended, and what they were given. */
  readonly #running = new Map<EventKey, EventDelivery>()
  /** Undefined unless the run before has crashed. */
  readonly #crashes: Crashes<RecordedEvent> | undefined
  readonly #finished: Set<Checkpoint>
  readonly #hasRivals: boolean
  /** No event in memory was read before this number of deletions was known. */
  #epoch = 0
  #isWatching = false
  #waitsForTurn = false
  #isStopped = false
  #hasWarned = false
  #onIdle: (() => void) | undefined

  constructor(dependencies: HandlingDependencies) {
    const { origin, crashes, timers } = dependencies
    this.#dependencies = dependencies
    this.#finished = new Set(dependencies.finished)
    // In a shared directory, a process keeps its consumers however long it blocks.
    const { info, writer, path } = origin.open
    this.#hasRivals = info.isNode || (writer.isOverRpc && path === undefined)
    this.noteEpoch()
    if (crashes.searchMs !== undefined) {
      this.#crashes = crashes
      timers.after(crashes.searchMs, () => this.#endSearch())
    }
    const [, longest] = dependencies.options.retryDelayMs
    for (const key of dependencies.schedule.keys) {
      if (key.failedInOutage) this.#alone.add(key)
      if (key.state !== 'resting') continue
      this.#wakeLater(key, Math.min(Math.max(key.dueAt - dependencies.timers.now(), 0), longest))
    }
  }

  /** Whether nothing succeeds any more. */
  get isPaused(): boolean {
    return this.#outage.isOn
  }

  /** Says that no event is in memory, so that later ones have all deletions so far. */
  noteEpoch(): void {
    this.#epoch = this.#dependencies.origin.open.session.native.deletionEpoch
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
      const key = this.#next()
      if (key === undefined) return
      this.#handle(key)
    }
  }

  /** Hands out no more events, and waits for the handlers that run. After a time it aborts their signals. */
  async stop(limitMs: number, reason: unknown): Promise<void> {
    this.#isStopped = true
    // A handler that has called this counts as running once it gives a promise.
    await undefined
    if (this.#running.size > 0) await this.#idle(limitMs)
    const left = [...this.#running.values()]
    this.#running.clear()
    for (const delivery of left) {
      delivery.abort(reason)
      if (delivery.hasClosed) warnOfOwnClose(this.#dependencies.origin.name, delivery.position)
    }
  }

  /** The deliveries whose handlers have not ended. */
  get running(): readonly EventDelivery[] {
    return [...this.#running.values()]
  }

  /** Resolves when no handler is running, or after a time, which is the machine's: a test may not move its own. */
  #idle(limitMs: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = systemTime.after(limitMs, resolve)
      this.#onIdle = () => {
        timer.cancel()
        resolve()
      }
    })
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

  #next(): EventKey | undefined {
    const { schedule, timers } = this.#dependencies
    const probe = this.#probe
    if (probe === undefined) return schedule.take()
    const isBusy = probe.key?.state === 'running' && timers.now() - probe.begunAt < SLOW_MS
    if (!probe.isDue || isBusy) return undefined
    // Keys that have not been tried alternate with those that have failed.
    const key = schedule.take(probe.count % 2 === 1)
    if (key !== undefined) this.#probeLater(key, probe.count + 1)
    return key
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
    this.#failedAlone(key, this.#noteFailure(key, event, error))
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
    this.#running.set(key, delivery)
    // It may end in this turn. Nobody knows how long others take.
    this.#dependencies.timers.during(Promise.resolve())
    this.#watch(SLOW_MS)
    const end = (settle: () => void): void => {
      // Once nobody waits for it any longer, its event comes again.
      if (!this.#running.delete(key)) return
      settle()
      if (this.#running.size === 0) this.#onIdle?.()
      this.#dependencies.onChange()
    }
    Promise.resolve(result).then(
      () => end(() => this.#succeeded(key, event)),
      (error: unknown) => end(() => this.#failed(key, event, error)),
    )
  }

  /** Reads the next events of a key that was set aside. */
  async #readAgain(key: EventKey): Promise<void> {
    const { origin, filters, options, schedule, onChange, onFailure } = this.#dependencies
    const { seen } = key
    try {
      key.readEpoch = origin.open.session.native.deletionEpoch
      const own = filtersOf(filters, options.order, key.name)
      const window = { after: key.position - 1, limit: READ_AGAIN }
      const found = await new LogQuery(origin.open.session, own, window).toArray()
      if (this.#isStopped) return
      // Later ones come from the log.
      const events = found.filter((event) => event.position <= seen)
      const isAll = events.length < READ_AGAIN
      const readTo = isAll ? seen : (events.at(-1)?.position ?? seen)
      if (schedule.load(key, key.openOf(events), readTo)) this.#handle(key)
      onChange()
    } catch (error) {
      onFailure(error)
    }
  }

  /** Sets keys aside that take long, and checks again after a time. */
  #watch(afterMs: number): void {
    if (this.#isWatching) return
    this.#isWatching = true
    const { schedule, timers, onChange } = this.#dependencies
    timers.after(afterMs, () => {
      this.#isWatching = false
      const now = timers.now()
      const oldest = schedule.setAside(now - SLOW_MS)
      if (oldest !== undefined) this.#watch(Math.max(oldest + SLOW_MS - now, 100))
      onChange()
    })
  }

  #succeeded(key: EventKey, event: RecordedEvent): void {
    const { schedule, timers } = this.#dependencies
    if (this.#hasRivals && timers.now() - (key.begunAt ?? 0) >= SLOW_MS) {
      if (this.slowEvents.push(event.checkpoint) > MOST_SLOW_EVENTS) this.slowEvents.shift()
    }
    this.#crashes?.end()
    schedule.done(key)
    this.#outage.succeeded()
    if (this.#probe !== undefined) this.#publish('resume', { position: schedule.checkpoint })
    this.#probe = undefined
    if (this.#alone.size === 0) return
    for (const other of this.#alone) {
      other.failedInOutage = false
      if (other.state !== 'parked') continue
      this.#dependencies.schedule.resume(other)
      other.retriedAfterOutage = true
    }
    this.#alone.clear()
  }

  #noteFailure(key: EventKey, event: RecordedEvent, error: unknown): Failure {
    key.attempts++
    key.error = textOf(error)
    key.errorEpoch = key.readEpoch ?? this.#epoch
    key.failedAt = this.#dependencies.timers.now()
    const failure: Failure = { event, attempt: key.attempts, error }
    this.#warn(failure, key.error)
    return failure
  }

  #failed(key: EventKey, event: RecordedEvent, error: unknown): void {
    const failure = this.#noteFailure(key, event, error)
    this.#crashes?.end()
    // An erased subject stays so, however many events fail because of it.
    const mayBeOutage = !(
      hasCode(error, 'ERR_KEY') && (error as { reason?: unknown }).reason === 'erased'
    )
    if (mayBeOutage && key.attempts === 1 && !key.retriedAfterOutage) {
      key.failedInOutage = true
      this.#alone.add(key)
    }
    if (mayBeOutage) this.#outage.failed(key.name)
    this.#watch(SLOW_MS)
    if (this.#outage.isOn) this.#failedInOutage(key, failure)
    else this.#failedAlone(key, failure)
  }

  /** Warns once of a handler that fails, if the program does not listen. */
  #warn({ event, error }: Failure, text: string): void {
    const { origin, options } = this.#dependencies
    if (this.#hasWarned || options.onRetry !== undefined) return
    this.#hasWarned = true
    warn(
      'TETRALOG_HANDLER_FAILED',
      `The handler of the consumer '${origin.name}' has failed with the event at position ${event.position}: ${text}\n` +
        'This warning appears once. The option onRetry is called for each failure, and store.consumers.get() says what is unfinished.',
      isNativeError(error) ? (error.stack ?? '') : '',
    )
  }

  /** Makes the key ready again. The attempt does not count. */
  #failedInOutage(key: EventKey, failure: Failure): void {
    const { schedule, options } = this.#dependencies
    schedule.rest(key)
    schedule.wake(key)
    if (this.#probe === undefined) {
      this.#probeLater(undefined, 1)
      this.#publish('pause', { position: failure.event.position, error: failure.error })
      notify(options.onPaused, failure)
    }
    notify(options.onRetry, failure)
  }

  #failedAlone(key: EventKey, failure: Failure): void {
    const { schedule, options, timers, onFailure } = this.#dependencies
    key.countedAttempts++
    if (key.countedAttempts < options.attempts) {
      const pauseMs = pauseAfter(key.countedAttempts, options.retryDelayMs)
      key.dueAt = timers.now() + pauseMs
      schedule.rest(key)
      this.#wakeLater(key, pauseMs)
      notify(options.onRetry, failure)
    } else if (options.onExhausted === 'stop') {
      // The next consumer of this name makes all attempts again.
      key.countedAttempts = 0
      schedule.rest(key)
      onFailure(failure.error)
    } else {
      schedule.park(key, timers.now())
      this.#outage.gaveUp(key.name)
      const { event, error } = failure
      this.#publish('park', { position: event.position, key: key.name, error })
      notify(options.onParked, failure)
    }
  }

  #publish(
    change: ConsumerChange['change'],
    more: Pick<ConsumerChange, 'position' | 'key' | 'error'>,
  ): void {
    const { open, name } = this.#dependencies.origin
    publishChange({ path: open.path, name, change, ...more })
  }

  #wakeLater(key: EventKey, afterMs: number): void {
    this.#dependencies.timers.after(afterMs, () => {
      this.#dependencies.schedule.wake(key)
      this.#dependencies.onChange()
    })
  }

  /** Lets the next single attempt come after a pause. `key` is the one that is tried now. */
  #probeLater(key: EventKey | undefined, count: number): void {
    const { timers, options, onChange } = this.#dependencies
    const probe: Probe = { key, begunAt: timers.now(), count, isDue: false }
    this.#probe = probe
    timers.after(pauseAfter(count, options.retryDelayMs), () => {
      probe.isDue = true
      if (this.#probe === probe) onChange()
    })
  }
}

/** Warns of a handler that probably waits for what waits for it. */
function warnOfOwnClose(consumer: string, position: number): void {
  warn(
    'TETRALOG_CLOSED_BY_HANDLER',
    `A handler of the consumer '${consumer}' has closed it, or the store, and did not end in time, so the event at position ${position} comes again. The store waits for handlers when it closes: do not await that within one.`,
  )
}

/** Returns the message of what a handler has thrown, cut to a length that every record can have. */
function textOf(error: unknown): string {
  const message = isNativeError(error) ? error.message : inspect(error, { depth: 0 })
  return message.slice(0, 1000).toWellFormed()
}

/** Calls a listener. What it throws is not the consumer's failure, so it comes out as an unhandled rejection. */
function notify(listener: ((failure: Failure) => void) | undefined, failure: Failure): void {
  try {
    listener?.({ ...failure, event: asStored(failure.event) })
  } catch (error) {
    queueMicrotask(() => {
      throw error
    })
  }
}
