// Wakes waiting followers when there are events for them. The engine has each follower's filter, and checks new events
// once for all of them. Followers that nothing matches therefore cost little, however many there are.

import type { EngineRead, NativeStore } from '../addon/binding.js'
import { FOREVER_MS } from '../loop/alive.js'
import { clearInterval, setInterval, setTimeout } from '../loop/platform.js'

/** A follower that is waiting for new events. */
export interface Waiter {
  /** The follower's id, from `newId()`. */
  readonly id: number
  /** The follower has no undelivered matches up to this position. */
  readonly position: number
  /** Once the log reaches this position, the follower is woken even without a match, so that it can report progress. */
  readonly notifyAt: number
  /** Whether that wake-up must be immediate, rather than within IDLE_MS. */
  readonly isUrgent: boolean
  /**
   * Ends the wait. Nothing matches up to `upTo`, and `hasEvents` says whether something does after it. `read` is set if
   * a read of those events has already been started.
   */
  wake(upTo: number, hasEvents: boolean, read?: EngineRead): void
}

export interface WakeUps {
  newId(): number
  /** No waiting follower has a match up to this position. */
  readonly upTo: number
  /**
   * Registers a follower to wait for the events that a spec describes. Returns the position up to which nothing
   * matches. Returns NaN, without registering it, if the follower has to read first.
   */
  wait(waiter: Waiter, spec: Uint8Array): number
  /** Ends a follower's wait without waking it. */
  stop(waiter: Waiter): void
  /** Keeps the process alive on behalf of one waiting follower, until `release()`. */
  keepProcessAlive(): void
  release(): void
  /** Reports that events may have been published. `isElsewhere` means that another process or thread published them. */
  notify(isElsewhere: boolean): void
  /**
   * Wakes a waiting follower if its position has reached `notifyAt`: immediately if it is urgent, and otherwise soon.
   */
  updatePosition(waiter: Waiter): void
}

/**
 * The maximum delay before a follower learns that only its position has moved. Waking it for every append would cost
 * more.
 */
const IDLE_MS = 10

export class AddonWakeUps implements WakeUps {
  readonly #native: NativeStore
  readonly #waiting = new Map<number, Waiter>()
  readonly #urgent = new Set<Waiter>()
  #lastId = 0
  /** The number of waiting followers that keep the process alive. */
  #alive = 0
  // Node.js keeps a reference to each timer, so this one prevents waiting followers from being garbage-collected even
  // if the program has no reference to them.
  #timer: NodeJS.Timeout | undefined
  #upTo = -1
  /** The lowest `notifyAt` of the waiting followers. */
  #notifyAt = Number.POSITIVE_INFINITY
  #isWakingSoon = false
  /**
   * Whether the engine will report the next publication by another process. The watch must be renewed after each
   * report.
   */
  #isWatching = false
  /** Whether a pool thread is checking new events, and whether more have arrived since it started. */
  #isPolling = false
  #hasMore = false

  constructor(native: NativeStore) {
    this.#native = native
  }

  newId(): number {
    return ++this.#lastId
  }

  get upTo(): number {
    return this.#upTo
  }

  wait(waiter: Waiter, spec: Uint8Array): number {
    const upTo = this.#native.waitForEvents(waiter.id, spec)
    if (Number.isNaN(upTo)) return upTo
    if (this.#waiting.size === 0) {
      this.#upTo = upTo
      this.#timer = setInterval(() => this.#watch(), FOREVER_MS)
      // Followers whose shared read is running are not in `#waiting`, but still keep the process alive.
      if (this.#alive === 0) this.#timer.unref()
    }
    this.#waiting.set(waiter.id, waiter)
    this.#notifyAt = Math.min(this.#notifyAt, waiter.notifyAt)
    this.#watch()
    return upTo
  }

  stop({ id }: Waiter): void {
    if (this.#waiting.has(id)) this.#native.stopWaiting(id)
    this.#remove(id)
  }

  keepProcessAlive(): void {
    if (this.#alive++ === 0) this.#timer?.ref()
  }

  release(): void {
    if (--this.#alive === 0) this.#timer?.unref()
  }

  notify(isElsewhere: boolean): void {
    if (isElsewhere) this.#isWatching = false
    if (this.#waiting.size === 0) return
    this.#hasMore = true
    if (this.#isPolling) return
    const woken = this.#native.wokenNow()
    if (woken === null) void this.#checkInPool()
    else this.#wake(woken)
  }

  async #checkInPool(): Promise<void> {
    this.#isPolling = true
    try {
      while (this.#hasMore && this.#waiting.size > 0) {
        this.#hasMore = false
        this.#wake(await this.#native.woken())
      }
    } catch {
      // The store was closed, which has ended every wait.
    } finally {
      this.#isPolling = false
    }
  }

  #wake(woken: number | readonly number[]): void {
    const before = this.#upTo
    const [upTo = before, ...ids] = typeof woken === 'number' ? [woken] : woken
    this.#upTo = upTo
    for (const id of ids) this.#remove(id)?.wake(before, true)
    if (upTo >= this.#notifyAt) {
      for (const waiter of this.#urgent) this.#wakeIfDue(waiter)
      this.#wakeSoon()
    }
    this.#watch()
  }

  updatePosition(waiter: Waiter): void {
    if (waiter.isUrgent) {
      this.#urgent.add(waiter)
      this.#wakeIfDue(waiter)
    } else {
      this.#urgent.delete(waiter)
      if (waiter.position >= waiter.notifyAt) this.#wakeSoon()
    }
  }

  #wakeIfDue(waiter: Waiter): void {
    const { position } = waiter
    if (position < waiter.notifyAt || !this.#waiting.has(waiter.id)) return
    this.stop(waiter)
    waiter.wake(position, false)
  }

  #wakeSoon(): void {
    if (this.#isWakingSoon) return
    this.#isWakingSoon = true
    setTimeout(() => {
      this.#isWakingSoon = false
      this.#notifyAt = Number.POSITIVE_INFINITY
      for (const waiter of [...this.#waiting.values()]) {
        this.#wakeIfDue(waiter)
        if (this.#waiting.has(waiter.id)) this.#notifyAt = Math.min(this.#notifyAt, waiter.notifyAt)
      }
    }, IDLE_MS).unref()
  }

  #remove(id: number): Waiter | undefined {
    const waiter = this.#waiting.get(id)
    this.#waiting.delete(id)
    if (this.#waiting.size === 0) {
      clearInterval(this.#timer)
      this.#timer = undefined
    }
    return waiter
  }

  /** Watches for other processes' writes while any follower waits. */
  #watch(): void {
    if (this.#isWatching || this.#waiting.size === 0) return
    this.#isWatching = true
    this.#native.watch()
  }
}
