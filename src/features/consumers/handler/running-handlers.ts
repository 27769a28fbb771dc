// The handlers of a consumer that have not ended.

import { FOREVER_MS } from '../../../base/loop/alive.js'
import { type Time, type Timer, within } from '../../../base/loop/time.js'
import { warn } from '../../../base/warnings.js'
import { type EventDelivery, presentDelivery } from './delivery.js'

const LONG_WAIT_MS = 10_000
/** The warning of a long wait comes once in a process. */
let hasWarnedOfLongWait = false

export class RunningHandlers {
  readonly #consumer: string
  readonly #running = new Set<EventDelivery>()
  #onIdle: (() => void) | undefined

  constructor(consumer: string) {
    this.#consumer = consumer
  }

  add(delivery: EventDelivery): void {
    this.#running.add(delivery)
  }

  /** Notes that a handler has ended. Returns false if nobody waits for it any longer. */
  end(delivery: EventDelivery): boolean {
    const wasRunning = this.#running.delete(delivery)
    if (this.#running.size === 0) this.#onIdle?.()
    return wasRunning
  }

  /**
   * Warns if a handler that `upTo()` waits for still runs after a long time, unless the timer is cancelled. The handler may have
   * made that call itself, and then neither ends. Nobody can know that for certain, so the call is not rejected.
   */
  warnOfLongWait(upTo: number, time: Time): Timer {
    const awaited = [...this.#running].filter(({ position }) => position <= upTo)
    const timer = time.after(LONG_WAIT_MS, () => {
      const slow = awaited.find((delivery) => this.#running.has(delivery))
      if (slow === undefined || hasWarnedOfLongWait) return
      hasWarnedOfLongWait = true
      warn(
        'TETRALOG_LONG_WAIT',
        `upTo() of the consumer '${this.#consumer}' has waited 10 seconds for the handler of the event at position ${slow.position}. If this handler awaits upTo() itself, neither ends.`,
      )
    })
    timer.unref()
    return timer
  }

  /** Waits for the handlers. After a time, which is the machine's because a test may not move its own, it aborts their signals. */
  async drain(limitMs: number, reason: unknown): Promise<void> {
    const caller = presentDelivery()
    // A handler that has called this counts as running once it returns a promise.
    await undefined
    if (this.#running.size > 0) {
      const idle = new Promise<void>((resolve) => {
        this.#onIdle = resolve
      })
      await within(Math.min(limitMs, FOREVER_MS), idle, undefined)
    }
    const left = [...this.#running]
    this.#running.clear()
    for (const delivery of left) {
      delivery.abort(reason)
      if (delivery === caller) warnOfOwnClose(this.#consumer, delivery.position)
    }
  }
}

/** Warns of a handler that probably waits for what waits for it. */
function warnOfOwnClose(consumer: string, position: number): void {
  warn(
    'TETRALOG_CLOSED_BY_HANDLER',
    `A handler of the consumer '${consumer}' has closed it, or the store, and did not end in time, so the event at position ${position} comes again. The store waits for handlers when it closes: do not await that within one.`,
  )
}
