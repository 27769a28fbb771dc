// Reads the log for a running consumer, and adds each event to the schedule, or to the timer queue if the consumer has
// `due`. It pauses while the window is full, or while an urgent save is pending.

import { bucketDurability, confirmingTask, mayConfirmLater } from '../../bucket/store/durability.js'
import { nextTick } from '../../core/loop/platform.js'
import type { Task } from '../../core/loop/task.js'
import { type FollowedBatch, Follower } from '../../core/subscribe/follower.js'
import type { DeliveryDurability, EventType, RecordedEvent } from '../../types/index.js'
import { deliverable, keyOf } from '../state/key.js'
import type { RunParts } from './parts.js'
import { scheduleTimer } from './timers.js'
import { writerTime } from './writer-time.js'

export class LogReader {
  readonly follower: Follower<EventType>
  readonly #consumer: RunParts
  readonly #durability: DeliveryDurability | undefined
  readonly #confirming: Task
  #isLive = false
  #haltReason: string | undefined
  /** The head of the log when the consumer last fell behind. */
  #catchUpTo: number | undefined
  #onRoom: (() => void) | undefined

  constructor(consumer: RunParts, durability: DeliveryDurability | undefined) {
    const { context, record, name } = consumer.state
    this.#durability = durability
    this.#confirming = confirmingTask(`The consumer '${name}'`, () => consumer.onChange())
    // Timers and leased events are read again at delivery, so they need not be decrypted here.
    const decrypt = record.due || record.pull ? false : undefined
    this.follower = new Follower(context.session, record.filters, record.after, undefined, decrypt)
    this.#consumer = consumer
  }

  /** Whether it has reached the end of the log. */
  get isLive(): boolean {
    return this.#isLive && this.follower.isConnected && this.#haltReason === undefined
  }

  /** Why it was halted, or is waiting for the bucket. */
  get problem(): string | undefined {
    return this.#haltReason ?? this.#confirming.status
  }

  /** Stops reading without ending the consumer. */
  halt(reason: string): void {
    this.#haltReason = reason
    this.follower.close()
  }

  close(): void {
    this.follower.close()
    this.#confirming.stop()
  }

  get #hasRoom(): boolean {
    const { schedule, isSaveUrgent } = this.#consumer.state
    return schedule.hasRoom && !isSaveUrgent
  }

  resumeIfRoom(): void {
    if (this.#onRoom === undefined || !this.#hasRoom) return
    this.#onRoom()
    this.#onRoom = undefined
  }

  /** Reads until the follower or the store is closed, and then ends the consumer. */
  async run(): Promise<void> {
    const consumer = this.#consumer
    const { schedule, waiting, record, name, context } = consumer.state
    // Let `consume()` resolve before the handler is first called.
    await new Promise<void>(nextTick)
    if (consumer.timers) await writerTime(consumer.state)
    for (;;) {
      while (!this.#hasRoom) {
        await new Promise<void>((resolve) => {
          this.#onRoom = resolve
          consumer.onChange()
        })
      }
      if (this.#isLive && schedule.windowKeys.size === 0) consumer.retries.noteEpoch()
      const batch = await this.follower.next()
      if (batch === undefined && this.#haltReason !== undefined) return
      const last = batch?.events.at(-1)
      if (last !== undefined && bucketDurability(context).appliesToDelivery(this.#durability)) {
        this.#isLive = false
        await this.#confirming.retry(
          () => bucketDurability(context).confirm(last.position),
          mayConfirmLater,
        )
      }
      if (batch === undefined || consumer.alarms.isCancelled) return void consumer.end()
      const events = deliverable(name, record.filters, batch.events)
      if (waiting.hasEvicted) {
        const adding = this.#addUnlessEvicted(batch, events)
        context.time.during(adding)
        await adding
      } else {
        this.#add(batch, events)
      }
      consumer.onChange()
    }
  }

  /** Adds a batch without the events of evicted keys. Those keys read their events from the log when they continue. */
  #addUnlessEvicted(
    batch: FollowedBatch<EventType>,
    events: readonly RecordedEvent[],
  ): Promise<void> {
    const { waiting, record } = this.#consumer.state
    const keys = events.map((event) => keyOf(record.order, event))
    return waiting.withEvicted(keys, (evicted) => {
      const others = events.filter((_, index) => !evicted.has(keys[index] as string))
      this.#add(batch, others)
    })
  }

  #add({ upTo, live }: FollowedBatch<EventType>, events: readonly RecordedEvent[]): void {
    const { state, delivery, timers } = this.#consumer
    const { schedule, waiting, record, context } = state
    for (const event of events) {
      if (timers === undefined) schedule.add(keyOf(record.order, event), delivery.keep(event))
      else {
        const error = scheduleTimer(state, event)
        if (error !== undefined) delivery.onParked?.(event, error)
      }
    }
    waiting.logReadTo = Math.max(waiting.logReadTo, upTo)
    this.#catchUpTo = live ? undefined : (this.#catchUpTo ?? context.session.native.newest())
    if (timers) timers.isBehind = upTo < (this.#catchUpTo ?? -1)
    this.#isLive = live
  }
}
