// Serialises commands that decide on the same entity or query. If they ran concurrently, all but one would have to
// retry.

import { offAbort, onAbort } from '../base/loop/abort.js'
import { systemTime, type Timer } from '../base/loop/time.js'
import { now } from '../base/platform.js'

/** How long a holder may keep others waiting. After that the next caller gets the lock, and the two run concurrently. */
const HOLD_MS = 1000

export type Release = () => void

interface Lock {
  /** The current holder's release function, which also identifies that holder. */
  release: Release | undefined
  heldSince: number
  /** The callers that wait, in order. */
  waiting: Set<() => void> | undefined
  /** Releases the lock after HOLD_MS. It runs only while another caller waits. */
  timer: Timer | undefined
}

export class DecisionLocks {
  /** Keyed by the entity or query that is decided on. */
  readonly #locks = new Map<string, Lock>()

  isHeld(key: string): boolean {
    return this.#locks.has(key)
  }

  /** Acquires a lock, synchronously if it is free. Fails if the signal is aborted. */
  acquire(key: string, signal: AbortSignal | undefined): Release | Promise<Release> {
    signal?.throwIfAborted()
    const lock = this.#locks.get(key)
    if (lock !== undefined) return this.#wait(key, lock, signal)
    const free: Lock = { release: undefined, heldSince: 0, waiting: undefined, timer: undefined }
    this.#locks.set(key, free)
    return this.#grant(key, free)
  }

  #wait(key: string, lock: Lock, signal: AbortSignal | undefined): Promise<Release> {
    return new Promise((resolve, reject) => {
      const proceed = (): void => {
        offAbort(signal, giveUp)
        resolve(this.#grant(key, lock))
      }
      const giveUp = (): void => {
        lock.waiting?.delete(proceed)
        reject(signal?.reason)
      }
      onAbort(signal, giveUp)
      lock.waiting ??= new Set()
      lock.waiting.add(proceed)
      this.#limitHolder(lock)
    })
  }

  #grant(key: string, lock: Lock): Release {
    const release = (): void => {
      if (lock.release !== release) return
      lock.timer?.cancel()
      lock.timer = undefined
      lock.release = undefined
      const next = lock.waiting?.values().next().value
      if (next === undefined) return void this.#locks.delete(key)
      lock.waiting?.delete(next)
      next()
    }
    lock.release = release
    lock.heldSince = now()
    if (lock.waiting?.size) this.#limitHolder(lock)
    return release
  }

  #limitHolder(lock: Lock): void {
    // Uses real time. With a frozen fake clock, a caller that waits for its own lock would otherwise hang the test.
    const leftMs = Math.max(lock.heldSince + HOLD_MS - now(), 0)
    lock.timer ??= systemTime.after(leftMs, lock.release as Release)
  }
}
