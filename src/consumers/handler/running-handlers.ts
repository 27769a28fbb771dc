// Tracks the asynchronous handlers that are still running, so that closing can wait for them or abort them, and so that
// one which hangs is listed as a problem.

import type { StoreContext } from '../../core/context.js'
import { type Conditions, thisProcess } from '../../core/health/conditions.js'
import { FOREVER_MS } from '../../core/loop/alive.js'
import { clearTimeout, setTimeout } from '../../core/loop/platform.js'
import { within } from '../../core/loop/time.js'
import { TIMEOUTS } from '../../core/loop/timeouts.js'
import { AbandonedHandlers } from './abandoned-handlers.js'
import type { EventDelivery } from './delivery.js'

/** A handler's age is counted in ticks, which is cheaper than reading the clock for each event. */
const TICKS_UNTIL_HUNG = 12

export class RunningHandlers {
  /** The handlers that this run, or an earlier one, has stopped waiting for. */
  readonly abandoned: AbandonedHandlers
  readonly #consumer: string
  readonly #conditions: Conditions
  /** The handlers, oldest first, each with the tick at which it began. */
  readonly #running = new Map<EventDelivery, number>()
  #idle: Promise<void> | undefined
  #onIdle: (() => void) | undefined
  #tick = 0
  #watchdog: NodeJS.Timeout | undefined
  /** The handler that is listed as hanging. */
  #hung: EventDelivery | undefined

  constructor(context: StoreContext, consumer: string) {
    this.abandoned = AbandonedHandlers.of(context, consumer)
    this.#consumer = consumer
    this.#conditions = context.session.health.conditions
  }

  add(delivery: EventDelivery): void {
    this.#running.set(delivery, this.#tick)
    if (this.#watchdog === undefined) this.#watch()
  }

  /** Uses real time, because a test's manual clock may skip days while a handler runs. */
  #watch(): void {
    this.#watchdog = setTimeout(() => {
      this.#tick++
      this.#watchdog = undefined
      this.#checkOldest()
      if (this.#running.size > 0) this.#watch()
    }, TIMEOUTS.hungHandler / TICKS_UNTIL_HUNG).unref()
  }

  #checkOldest(): void {
    const [[oldest, since] = [undefined, this.#tick]] = this.#running
    this.#hung = this.#tick - since > TICKS_UNTIL_HUNG ? oldest : undefined
    if (this.#hung === undefined) this.#conditions.end(this)
    else
      this.#conditions.raise(this, {
        code: 'CONSUMER_FAILING',
        name: this.#consumer,
        message: `The handler of the consumer '${this.#consumer}' has been running for over ${TIMEOUTS.hungHandler / 1000} seconds for the event at position ${this.#hung.position}, in the ${thisProcess()}, and holds up the later events of its key. If it hangs, restart the process, and set timeouts on the calls that it makes.`,
      })
  }

  /** Call this when a handler ends. Returns false if `drain()` had already stopped waiting for it. */
  end(delivery: EventDelivery): boolean {
    const wasRunning = this.#running.delete(delivery)
    if (!wasRunning) this.abandoned.end(delivery)
    if (delivery === this.#hung) this.#checkOldest()
    if (this.#running.size === 0) this.#onIdle?.()
    return wasRunning
  }

  /**
   * Waits for the running handlers, and aborts the signals of those that take longer than `limitMs`. The limit uses
   * real time, because a test may never advance its manual clock. Of several calls, the earliest deadline applies.
   */
  async drain(limitMs: number, reason: unknown): Promise<void> {
    // If a handler made this call, it is added to `#running` only once it has returned its promise.
    await undefined
    if (this.#running.size > 0) {
      this.#idle ??= new Promise<void>((resolve) => {
        this.#onIdle = resolve
      })
      await within(Math.min(limitMs, FOREVER_MS), this.#idle, undefined)
    }
    const left = [...this.#running.keys()]
    this.#running.clear()
    this.#checkOldest()
    this.#onIdle?.()
    clearTimeout(this.#watchdog)
    for (const delivery of left) this.abandoned.add(delivery)
    for (const delivery of left) delivery.abort(reason)
  }
}
