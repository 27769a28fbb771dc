// Turns of the callers that decide on the same thing. If they all decided at once, all but one would have to do it again.

import { aborted, unlessAborted } from '../base/loop/abort.js'
import { systemTime } from '../base/loop/time.js'
import { LOCK, type LockCall } from './calls.js'
import type { Writer } from './writer.js'

/** The longest time for which others wait for a caller. It goes on beside the next one then. */
const HOLD_MS = 1000

/** The turns of the nodes of a cluster. */
export interface NodeLocks {
  isContended(key: string): boolean
  /** Waits for the turn of this node, and returns the function that ends it. */
  take(key: string, signal: AbortSignal | undefined): Promise<() => void>
}

export class DecisionLocks {
  /** The end of the last turn, by what is decided on. */
  readonly #ends = new Map<string, Promise<void>>()

  /** Tells a caller of the writer when it is its turn, which lasts until it replies. On a node, `nodes` makes that fair. */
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

  /** Waits for a turn, and gives the function that ends it. Rejects on an abort. */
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
    // The machine's time, because a caller that waits for its own turn would stop a test whose time stands still.
    const timer = systemTime.after(HOLD_MS, finish)
    return () => {
      timer.cancel()
      finish()
    }
  }
}

/** A turn among all processes and nodes of a store. */
export class SharedLock {
  /** Settles with the writer's call. */
  readonly #ended: Promise<void>
  #onGo: (() => void) | undefined
  #reply: ((reply: 'conflict' | undefined) => void) | undefined
  #hasTicket = false

  /** Waits for the turn. */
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
    // A call that is repeated after its turn has begun is answered at once.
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
