// Locks for callers that decide on the same thing. If they all decided at once, all but one would have to retry.

import { aborted, unlessAborted } from '../base/loop/abort.js'
import { systemTime } from '../base/loop/time.js'
import { LOCK, type LockCall } from './calls.js'
import type { Writer } from './writer.js'

/** The longest time for which others wait for a caller. It goes on beside the next one then. */
const HOLD_MS = 1000

/** The locks among the nodes of a cluster. */
export interface NodeLocks {
  isContended(key: string): boolean
  /** Acquires the lock for this node, and returns the function that releases it. */
  take(key: string, signal: AbortSignal | undefined): Promise<() => void>
}

export class DecisionLocks {
  /** The release of the last queued lock, by what is decided on. */
  readonly #ends = new Map<string, Promise<void>>()

  /** Notifies a caller of the writer when it has the lock, which it holds until it replies. On a node, `nodes` makes that fair. */
  async hold(key: string, call: LockCall, nodes?: NodeLocks): Promise<void> {
    const { signal } = call
    const go = () => Promise.race([aborted(signal), call.ask?.('go')])
    const end = await this.begin(key, signal)
    try {
      if (!nodes?.isContended(key) && (await go()) !== 'conflict') return
      if (nodes !== undefined) await nodes.take(key, signal).then((give) => go().finally(give))
    } finally {
      end()
    }
  }

  /** Acquires a lock, and returns the function that releases it. Rejects on an abort. */
  async begin(key: string, signal: AbortSignal | undefined): Promise<() => void> {
    const before = this.#ends.get(key)
    let resolve!: () => void
    const end = new Promise<void>((done) => {
      resolve = done
    })
    this.#ends.set(key, end)
    const finish = (): void => {
      resolve()
      if (this.#ends.get(key) === end) this.#ends.delete(key)
    }
    try {
      await unlessAborted(before, signal)
    } catch (error) {
      // The next one still has to wait for the one before.
      before?.then(finish)
      throw error
    }
    // The machine's time, because a caller that waits for its own lock would stop a test whose time is frozen.
    const timer = systemTime.after(HOLD_MS, finish)
    return () => {
      timer.cancel()
      finish()
    }
  }
}

/** A lock among all processes and nodes of a store. */
export class SharedLock {
  /** Settles with the writer's call. */
  readonly #ended: Promise<void>
  #onGo: (() => void) | undefined
  #reply: ((reply: 'conflict' | undefined) => void) | undefined
  #hasTicket = false

  /** Waits for the lock. */
  static async begin(
    writer: Writer,
    key: string,
    signal: AbortSignal | undefined,
  ): Promise<SharedLock> {
    const lock = new SharedLock(writer, key, signal)
    await lock.#next()
    return lock
  }

  private constructor(writer: Writer, key: string, signal: AbortSignal | undefined) {
    // A call that is retried after it got the lock is answered at once.
    const ask = (): Promise<'conflict' | undefined> | undefined => {
      const onGo = this.#onGo
      this.#onGo = undefined
      if (onGo === undefined) return undefined
      return new Promise((reply) => {
        this.#reply = reply
        onGo()
      })
    }
    // The writer may call back before `#next()` listens.
    this.#ended = Promise.resolve()
      .then(() => writer.call(LOCK, key, { signal, ask }))
      .then(() => signal?.throwIfAborted())
  }

  #next(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#onGo = resolve
      this.#ended.then(resolve, reject)
    })
  }

  /** After a conflict on a node, waits until the other nodes let this caller go first. */
  async queueUp(): Promise<void> {
    if (this.#hasTicket) return
    this.#hasTicket = true
    const next = this.#next()
    this.#reply?.('conflict')
    await next
  }

  end(): void {
    this.#reply?.(undefined)
  }
}
