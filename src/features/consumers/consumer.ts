// A running consumer: takes events from the log, and tracks up to where they are done.

import { consumerClosed, hasCode } from '../../base/errors.js'
import { nextTick } from '../../base/platform.js'
import { rejectTraced } from '../../base/rejection.js'
import { publishChange } from '../../base/telemetry.js'
import { syncStore } from '../../log/close.js'
import { Follower } from '../../log/subscribe/follower.js'
import type { EventType, RecordedEvent } from '../../types/index.js'
import type { Saved } from './calls.js'
import { ConsumerCheckpoint } from './checkpoint.js'
import { type EventDelivery, presentDelivery } from './delivery.js'
import { withoutDeleted } from './erasure.js'
import { Handling, type HandlingDependencies } from './handling.js'
import { sendNote } from './handover.js'
import { isSelected, type Key, keyOf, OpenKeys, type ParkedSelection } from './key.js'
import { warnOfLongWait } from './long-wait.js'
import type { Progress, RunningConsumerCalls } from './owners.js'
import type { ConsumerRecord } from './records.js'
import { Timers } from './timers.js'

export const CLOSING_MS = 5000

export interface ConsumerDependencies
  extends Pick<
    HandlingDependencies,
    'origin' | 'filters' | 'handler' | 'options' | 'schedule' | 'crashes' | 'finished'
  > {
  readonly record: ConsumerRecord
  /** Rejects with ERR_CONSUMER_RUNNING if the name has gone to another process. */
  readonly save: (saved: Saved) => Promise<void>
}

/** Somebody who waits until everything up to a position is done. */
interface Waiter {
  readonly position: number
  resolve(value?: PromiseLike<never>): void
}

export class LogConsumer implements RunningConsumerCalls {
  readonly stopped: Promise<void>
  readonly #dependencies: ConsumerDependencies
  readonly #timers: Timers
  readonly #checkpoint: ConsumerCheckpoint<RecordedEvent>
  readonly #handling: Handling
  readonly #follower: Follower<EventType>
  #isLive = false
  #waiters: Waiter[] = []
  /** Lets more events be taken from the log. */
  #onRoom: (() => void) | undefined
  #ending: Promise<void> | undefined
  #settle!: { resolve(): void; reject(error: unknown): void }

  readonly #onChange = (): void => {
    const { schedule } = this.#dependencies
    this.#handling.run()
    this.#checkpoint.changed()
    if (this.#waiters.length > 0) this.#settleWaiters()
    if (this.#onRoom === undefined || !schedule.hasRoom) return
    this.#onRoom()
    this.#onRoom = undefined
  }

  readonly #onFailure = (error: unknown): void => {
    this.#ending ??= this.#end(CLOSING_MS, { error })
  }

  constructor(dependencies: ConsumerDependencies) {
    const { origin, filters, record, schedule, save } = dependencies
    const { session, time } = origin.open
    this.#dependencies = dependencies
    this.#timers = new Timers(time)
    this.#follower = new Follower(session, filters, record.after)
    this.#checkpoint = new ConsumerCheckpoint({
      open: origin.open,
      name: origin.name,
      record,
      schedule,
      save,
      marker: () => dependencies.crashes.marker,
      missed: this.#follower.missed,
      fail: this.#onFailure,
    })
    this.#handling = new Handling({
      ...dependencies,
      timers: this.#timers,
      saveNow: () => this.#checkpoint.save(),
      onChange: this.#onChange,
      onFailure: this.#onFailure,
    })
    this.stopped = new Promise((resolve, reject) => {
      this.#settle = { resolve, reject }
    })
    publishChange({
      path: origin.open.path,
      name: this.name,
      change: 'begin',
      position: this.position,
    })
    void this.#takeEvents()
  }

  get name(): string {
    return this.#dependencies.origin.name
  }

  get position(): number {
    const { schedule } = this.#dependencies
    // A follower that waits reports other events only some time after it has passed them.
    schedule.passed(this.#follower.position)
    return schedule.checkpoint
  }

  get live(): boolean {
    return this.#isLive && this.#dependencies.schedule.isIdle && this.#follower.isConnected
  }

  progress(): Progress {
    const open = new OpenKeys()
    for (const key of this.#dependencies.schedule.keys) {
      const position = key.events[0]?.event.position ?? key.position
      if (key.isAside || key.begunAt !== undefined) open.add({ ...key.record, position })
    }
    const { position } = this
    const { first, unfinished, parked, error } = open
    const done = Math.min(position, first - 1)
    return {
      position,
      done,
      missed: this.#checkpoint.missed,
      unfinished,
      parked,
      error,
      paused: this.#handling.isPaused,
    }
  }

  async upTo(upTo: number): Promise<void> {
    const { origin, schedule } = this.#dependencies
    if (this.#ending !== undefined) throw consumerClosed(this.name)
    if (schedule.isDone(upTo)) return
    const warning = warnOfLongWait(this.name, upTo, this.#handling, origin.open.time)
    try {
      await new Promise<void>((resolve) => {
        this.#waiters.push({ position: upTo, resolve })
        this.#follower.hurry(true)
      })
    } finally {
      warning.cancel()
    }
    await this.#handling.saving
  }

  #settleWaiters(): void {
    this.#waiters = this.#waiters.filter((waiter) => {
      const isDone = this.#dependencies.schedule.isDone(waiter.position)
      if (isDone) waiter.resolve()
      return !isDone
    })
    this.#follower.hurry(this.#waiters.length > 0)
  }

  /** Says whether waiting keeps the process alive. */
  keepAlive(keepsAlive: boolean): void {
    if (keepsAlive) this.#follower.ref()
    else this.#follower.unref()
    this.#timers.keepAlive(keepsAlive)
  }

  /** Takes up parked keys again, one or all. Returns their number. */
  async retry(name?: string, only?: ParkedSelection): Promise<number> {
    const { schedule } = this.#dependencies
    const isMeant = (key: Key<RecordedEvent>): boolean =>
      (name === undefined || key.name === name) && isSelected(key, only)
    const keys = [...schedule.keys].filter((key) => key.state === 'parked' && isMeant(key))
    for (const key of keys) schedule.resume(key)
    await this.saved()
    this.#onChange()
    return keys.length
  }

  /** Saves a key anew, because its events were deleted or redacted. A parked one goes on if its event is gone. */
  async passDeleted(name: string): Promise<void> {
    const { schedule, origin, record } = this.#dependencies
    const key = schedule.get(name)
    const left = key && (await withoutDeleted(origin.open, record, name, key.record))
    if (key?.state === 'parked' && left?.position !== key.position) schedule.resume(key)
    else if (key !== undefined) schedule.changedAgain([key])
    await this.saved()
    this.#onChange()
  }

  /** Gives up the event that a parked key has failed with. Returns whether there is one. */
  async skip(name: string, only?: ParkedSelection): Promise<boolean> {
    const { schedule } = this.#dependencies
    const key = schedule.get(name)
    const isDue = key?.state === 'parked' && isSelected(key, only)
    if (isDue) schedule.resume(key, true)
    // Also if it is not due: an earlier attempt of the call may not be saved yet.
    await this.saved()
    this.#onChange()
    return isDue
  }

  /** Resolves when the state log has everything that has changed by now. */
  async saved(): Promise<number> {
    const time = this.#timers.now()
    await this.#checkpoint.save()
    return time
  }

  get isCalledByHandler(): boolean {
    return this.#callingHandler() !== undefined
  }

  /** Closes the consumer. Resolves when it has ended, and so after the handler that has called, if one has. */
  async end(limitMs = CLOSING_MS): Promise<void> {
    const within = this.#callingHandler()
    if (within !== undefined) within.hasClosed = true
    this.#ending ??= this.#end(limitMs, undefined)
    await this.#ending
  }

  /** Returns what a handler of this consumer got, if it has made the present call before its first `await`. */
  #callingHandler(): EventDelivery | undefined {
    const within = presentDelivery()
    return within?.isFor(this.#dependencies.origin) ? within : undefined
  }

  async #takeEvents(): Promise<void> {
    const { schedule, options } = this.#dependencies
    // The caller of consume() has the consumer before its handler is called.
    await new Promise<void>(nextTick)
    try {
      for (;;) {
        while (!schedule.hasRoom) await this.#room()
        if (this.#isLive && schedule.isIdle) this.#handling.noteEpoch()
        const batch = await this.#follower.next()
        if (this.#ending !== undefined) return
        if (batch === undefined) return void this.end()
        for (const event of batch.events) schedule.add(keyOf(options.order, event), event)
        schedule.passed(batch.upTo)
        this.#isLive = batch.live
        this.#checkpoint.noteRead(batch)
        this.#onChange()
      }
    } catch (error) {
      this.#onFailure(error)
    }
  }

  #room(): Promise<void> {
    return new Promise((resolve) => {
      this.#onRoom = resolve
    })
  }

  /** A handler that blocks its process loses the consumer. Without this note each next owner would do the same. */
  async #handOver(): Promise<void> {
    const {
      origin: { open, name },
      record,
    } = this.#dependencies
    const finished = this.#handling.slowEvents
    if (finished.length === 0) return
    const isSynced = await syncStore(open).then(
      () => true,
      () => false,
    )
    if (isSynced) await sendNote(open, name, record.since, { finished })
  }

  /** Stops delivering events, waits for running handlers, and saves the checkpoint. */
  async #end(limitMs: number, failure: { readonly error: unknown } | undefined): Promise<void> {
    const closed = consumerClosed(this.name)
    this.#follower.close()
    this.#timers.cancel()
    await this.#handling.stop(limitMs, closed)
    // The error that stopped the consumer says more than those that follow from it.
    const end = await this.#checkpoint.close().then(
      () => failure,
      async (error: unknown) => {
        if (hasCode(error, 'ERR_CONSUMER_RUNNING')) await this.#handOver()
        return failure ?? { error }
      },
    )
    const { path } = this.#dependencies.origin.open
    const { name, position } = this
    publishChange({ path, name, change: 'end', position, ...end })
    for (const { resolve } of this.#waiters) {
      rejectTraced(resolve, end === undefined ? consumerClosed(this.name) : end.error)
    }
    this.#waiters = []
    if (end === undefined) this.#settle.resolve()
    else this.#settle.reject(end.error)
  }
}
