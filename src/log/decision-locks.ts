// Serialises commands that decide on the same entity or query. If they ran concurrently, all but one would have to
// retry.

import { offAbort, onAbort } from '../base/loop/abort.js'
import { systemTime, type Timer } from '../base/loop/time.js'
import { now } from '../base/platform.js'
import { Queue } from '../base/queue.js'

/** How long a holder may keep others waiting. After that the next caller gets the lock, and the two run concurrently. */
const HOLD_MS = 1000

export type Release = () => void

/** A command that asks for a lock. */
export interface Claim {
  /** Its place in the order of calls. */
  readonly ticket: number
}

interface Waiter {
  readonly claim: Claim | undefined
  /** Undefined once it has given up. */
  proceed: ((release: Release) => void) | undefined
}

interface Lock {
  /** The current holder's release function, which also identifies that holder. */
  release: Release | undefined
  heldSince: number
  /** The callers that wait, in order. */
  waiting: Queue<Waiter> | undefined
  /** Commands that have had the lock and need it again, by their tickets. They go first. */
  returning: Waiter[] | undefined
  /** Releases the lock after HOLD_MS. It runs only while another caller waits. */
  timer: Timer | undefined
}

/** Returns the caller whose turn is next, and drops those before it that have given up. */
function nextOf(lock: Lock): Waiter | undefined {
  for (;;) {
    const next = lock.returning?.[0] ?? lock.waiting?.first
    if (next === undefined || next.proceed !== undefined) return next
    shift(lock)
  }
}

const shift = (lock: Lock): Waiter | undefined => lock.returning?.shift() ?? lock.waiting?.shift()

export class DecisionLocks {
  /** The number of tickets that commands have taken. */
  tickets = 0
  /** Keyed by the entity or query that is decided on. */
  readonly #locks = new Map<string, Lock>()

  isHeld(key: string): boolean {
    return this.#locks.has(key)
  }

  /** Acquires a lock, synchronously if it is free. Fails if the signal is aborted. */
  acquire(
    key: string,
    signal: AbortSignal | undefined,
    claim?: Claim,
    isReturning = false,
  ): Release | Promise<Release> {
    signal?.throwIfAborted()
    const lock = this.#locks.get(key)
    if (lock !== undefined) return this.#wait(lock, signal, claim, isReturning)
    const free: Lock = {
      release: undefined,
      heldSince: 0,
      waiting: undefined,
      returning: undefined,
      timer: undefined,
    }
    this.#locks.set(key, free)
    return this.#grant(key, free)
  }

  /** Returns the command that is next, if the holder with this release function still has the lock. */
  nextClaim(key: string, release: Release): Claim | undefined {
    const lock = this.#locks.get(key)
    return lock?.release === release ? nextOf(lock)?.claim : undefined
  }

  /** Lets that command in beside the holder. It gets the holder's release function. */
  admitNext(key: string): void {
    const lock = this.#locks.get(key) as Lock
    shift(lock)?.proceed?.(lock.release as Release)
  }

  #wait(
    lock: Lock,
    signal: AbortSignal | undefined,
    claim: Claim | undefined,
    isReturning: boolean,
  ): Promise<Release> {
    return new Promise((resolve, reject) => {
      const waiter: Waiter = { claim, proceed: resolve }
      if (signal !== undefined) {
        const giveUp = (): void => {
          waiter.proceed = undefined
          reject(signal.reason)
        }
        onAbort(signal, giveUp)
        waiter.proceed = (release) => {
          offAbort(signal, giveUp)
          resolve(release)
        }
      }
      lock.waiting ??= new Queue()
      lock.returning ??= []
      const isEarlier = (other: Waiter): boolean =>
        (other.claim?.ticket ?? 0) < (claim?.ticket ?? 0)
      if (isReturning) lock.returning.splice(lock.returning.findLastIndex(isEarlier) + 1, 0, waiter)
      else lock.waiting.push(waiter)
      this.#limitHolder(lock)
    })
  }

  #grant(key: string, lock: Lock): Release {
    const release = (): void => {
      if (lock.release !== release) return
      lock.timer?.cancel()
      lock.timer = undefined
      lock.release = undefined
      if (nextOf(lock) === undefined) this.#locks.delete(key)
      else shift(lock)?.proceed?.(this.#grant(key, lock))
    }
    lock.release = release
    lock.heldSince = now()
    if (nextOf(lock) !== undefined) this.#limitHolder(lock)
    return release
  }

  #limitHolder(lock: Lock): void {
    if (lock.timer !== undefined) return
    // Uses real time. With a frozen fake clock, a caller that waits for its own lock would otherwise hang the test.
    const leftMs = Math.max(lock.heldSince + HOLD_MS - now(), 0)
    lock.timer = systemTime.after(leftMs, lock.release as Release)
  }
}
