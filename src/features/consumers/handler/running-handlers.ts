// Tracks the asynchronous handlers that are still running, so that closing can wait for them or abort them.

import { FOREVER_MS } from '../../../base/loop/alive.js'
import { within } from '../../../base/loop/time.js'
import { clearTimeout, setTimeout } from '../../../base/platform.js'
import { warn } from '../../../base/warnings.js'
import type { EventDelivery } from './delivery.js'

/** A handler that outlasts a whole period of this length probably hangs. */
const HUNG_MS = 15 * 60_000

export class RunningHandlers {
  readonly #consumer: string
  readonly #running = new Set<EventDelivery>()
  #idle: Promise<void> | undefined
  #onIdle: (() => void) | undefined
  readonly #hungMs: number
  /** The handler that was the oldest when the watchdog was set, until it ends. */
  #watched: EventDelivery | undefined
  /** Stays set after the warning, so that it appears once. */
  #watchdog: NodeJS.Timeout | undefined

  constructor(consumer: string, hungMs = HUNG_MS) {
    this.#hungMs = hungMs
    this.#consumer = consumer
  }

  add(delivery: EventDelivery): void {
    this.#running.add(delivery)
    if (this.#watchdog === undefined) this.#watchOldest()
  }

  /** Uses real time, because a test's manual clock may skip days while a handler runs. */
  #watchOldest(): void {
    const [oldest] = this.#running
    this.#watched = oldest
    this.#watchdog = oldest && setTimeout(() => this.#checkWatched(), this.#hungMs).unref()
  }

  #checkWatched(): void {
    if (this.#watched === undefined) this.#watchOldest()
    else
      warn(
        'TETRALOG_LONG_WAIT',
        `The handler of the consumer '${this.#consumer}' has been running for over ${this.#hungMs / 60_000} minutes for the event at position ${this.#watched.position}, and holds up the later events of its key. If it hangs, restart the consumer, and set timeouts on the calls that it makes.`,
      )
  }

  /** Call this when a handler ends. Returns false if `drain()` had already stopped waiting for it. */
  end(delivery: EventDelivery): boolean {
    const wasRunning = this.#running.delete(delivery)
    if (delivery === this.#watched) this.#watched = undefined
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
    const left = [...this.#running]
    this.#running.clear()
    this.#onIdle?.()
    clearTimeout(this.#watchdog)
    for (const delivery of left) delivery.abort(reason)
  }
}
