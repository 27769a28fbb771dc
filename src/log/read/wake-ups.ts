// Wakes the followers that wait when there are events for them. The engine knows what each of them wants, and checks new events
// once for all. So those that nothing concerns cost little, however many there are.

import { FOREVER_MS } from '../../base/loop/alive.js'
import { clearInterval, setInterval, setTimeout } from '../../base/platform.js'
import type { NativeRead, NativeStore } from '../../native/binding.js'

/** A follower that waits. */
export interface Waiter {
  /** Its own number, from `newId`. */
  readonly id: number
  /** Nothing is there for it up to this position. */
  readonly position: number
  /** The position from which on it is woken although nothing is there for it. */
  readonly notifyAt: number
  /** Whether it has to be woken at once then. */
  readonly isUrgent: boolean
  /**
   * Ends the wait. `upTo` is a position up to which nothing is there for it. After that is something, or not. `read`
   * may have it already.
   */
  wake(upTo: number, hasEvents: boolean, read?: NativeRead): void
}

export interface WakeUps {
  newId(): number
  /** Nothing is there up to this position for those who wait. */
  readonly upTo: number
  /**
   * Lets a follower wait for what a packed read describes. Returns the position up to which nothing is there for it, or NaN if
   * it has to read, and does not wait.
   */
  wait(one: Waiter, spec: Uint8Array): number
  /** Ends a follower's wait without a word. */
  stop(one: Waiter): void
  /** Keeps the process alive until `release`, for one of those who wait. */
  keepProcessAlive(): void
  release(): void
  /** Says that events may have been published. `isElsewhere` says that another process or thread did it. */
  notify(isElsewhere: boolean): void
  /** Wakes a follower that waits, if its position has moved as far as it wants to know: at once, or soon. */
  updatePosition(one: Waiter): void
}

/** Time within which followers learn that nothing but their position has moved. To wake them for each append costs more. */
const IDLE_MS = 10

export class AddonWakeUps implements WakeUps {
  readonly #native: NativeStore
  readonly #waiting = new Map<number, Waiter>()
  readonly #urgent = new Set<Waiter>()
  #lastId = 0
  /** Number of those who wait and keep the process alive. */
  #alive = 0
  // Node.js holds its timers, so a follower that waits is not collected although the program may hold nothing of it.
  #timer: NodeJS.Timeout | undefined
  #upTo = -1
  /** The lowest `notifyAt` of those who wait. */
  #notifyAt = Number.POSITIVE_INFINITY
  #isWakingSoon = false
  /** Whether the engine will say when another process has published. It needs to be asked each time. */
  #isWatching = false
  /** Whether another thread is checking new events, and whether there are further ones since it began. */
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

  wait(one: Waiter, spec: Uint8Array): number {
    const upTo = this.#native.waitForEvents(one.id, spec)
    if (Number.isNaN(upTo)) return upTo
    if (this.#waiting.size === 0) {
      this.#upTo = upTo
      this.#timer = setInterval(() => this.#watch(), FOREVER_MS).unref()
    }
    this.#waiting.set(one.id, one)
    this.#notifyAt = Math.min(this.#notifyAt, one.notifyAt)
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
    if (woken === null) void this.#lookElsewhere()
    else this.#wake(woken)
  }

  async #lookElsewhere(): Promise<void> {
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
      for (const one of this.#urgent) this.#wakeIfDue(one)
      this.#wakeSoon()
    }
    this.#watch()
  }

  updatePosition(one: Waiter): void {
    if (one.isUrgent) {
      this.#urgent.add(one)
      this.#wakeIfDue(one)
    } else {
      this.#urgent.delete(one)
      if (one.position >= one.notifyAt) this.#wakeSoon()
    }
  }

  #wakeIfDue(one: Waiter): void {
    const { position } = one
    if (position < one.notifyAt || !this.#waiting.has(one.id)) return
    this.stop(one)
    one.wake(position, false)
  }

  #wakeSoon(): void {
    if (this.#isWakingSoon) return
    this.#isWakingSoon = true
    setTimeout(() => {
      this.#isWakingSoon = false
      this.#notifyAt = Number.POSITIVE_INFINITY
      for (const one of [...this.#waiting.values()]) {
        this.#wakeIfDue(one)
        if (this.#waiting.has(one.id)) this.#notifyAt = Math.min(this.#notifyAt, one.notifyAt)
      }
    }, IDLE_MS).unref()
  }

  #remove(id: number): Waiter | undefined {
    const one = this.#waiting.get(id)
    this.#waiting.delete(id)
    if (this.#waiting.size === 0) {
      clearInterval(this.#timer)
      this.#timer = undefined
    }
    return one
  }

  /** Listens to other processes while somebody waits. */
  #watch(): void {
    if (this.#isWatching || this.#waiting.size === 0) return
    this.#isWatching = true
    this.#native.watch()
  }
}
