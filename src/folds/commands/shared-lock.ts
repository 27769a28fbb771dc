// Extends the lock of `execute()` to all processes and nodes of a store. The writer keeps the lock, and a command
// requests it only under contention.

import type { NodeLocks } from '../../cluster/interface/node.js'
import type { Writer } from '../../core/calls/writer.js'
import { perStore } from '../../core/context.js'
import { aborted, unlessAborted } from '../../core/loop/abort.js'
import type { LockCall } from './calls.js'
import { JOIN_LOCK, LOCK } from './calls.js'
import { type Contention, contention, markOf } from './contention.js'
import { DecisionLocks, type Turn } from './decision-locks.js'

/** The writer's side of the lock. */
export class SharedLocks {
  readonly #locks = new DecisionLocks()
  readonly #contention: Contention

  constructor(contention: Contention) {
    this.#contention = contention
  }

  /**
   * Acquires the lock, calls the caller back, and holds the lock until the caller replies. On a node, `nodes` extends
   * the lock to the other nodes.
   */
  async hold(key: string, call: LockCall, nodes?: NodeLocks): Promise<void> {
    const { signal } = call
    const decide = () => Promise.race([aborted(signal), call.ask?.('go')])
    const unmark = this.#contention.set(markOf(key))
    let turn: Turn | undefined
    let returnTicket: (() => void) | undefined
    try {
      turn = await this.#locks.acquire(key, signal)
      if (nodes?.isContended(key)) returnTicket = await nodes.take(key, signal)
      if ((await decide()) !== 'conflict' || nodes === undefined) return
      returnTicket ??= await nodes.take(key, signal)
      await decide()
    } finally {
      returnTicket?.()
      turn?.leave()
      unmark()
    }
  }

  /**
   * Like `hold()`, but returns at once if the lock is free. Otherwise callers that take the lock only because the key
   * is marked as contended would keep it marked for ever.
   */
  async join(key: string, call: LockCall, nodes?: NodeLocks): Promise<void> {
    if (this.#locks.isHeld(key) || nodes?.isContended(key)) await this.hold(key, call, nodes)
  }
}

/** One command's side of its lock, or of its several locks (lock-group.ts). */
export type CommandLock = Pick<
  SharedLock,
  'isRequested' | 'take' | 'join' | 'afterConflict' | 'release'
>

/** One command's side of the lock. */
export class SharedLock {
  /** Whether the command has asked for the lock. */
  isRequested = false
  readonly #writer: Writer
  readonly #key: string
  readonly #signal: AbortSignal | undefined
  /** Settles when the lock call to the writer ends. */
  #ended: Promise<void> | undefined
  #onGo: (() => void) | undefined
  /** Replies to the writer's callback. It is set once the command has the lock. */
  #reply: ((reply: 'conflict' | undefined) => void) | undefined
  #hasTicket = false

  constructor(writer: Writer, key: string, signal: AbortSignal | undefined) {
    this.#writer = writer
    this.#key = key
    this.#signal = signal
  }

  /** Waits for the lock. */
  take(): Promise<void> {
    return this.#request(LOCK)
  }

  /** Waits for the lock if another caller holds it. */
  join(): Promise<void> {
    return this.#request(JOIN_LOCK)
  }

  /** Waits until this command has priority over competing ones. */
  async afterConflict(isOnNode: boolean): Promise<void> {
    if (isOnNode) return this.#takeTicket()
    // The lock that this command holds may be about to expire. Request it again before releasing it, so the key stays
    // marked.
    const releaseHeld = this.#reply
    this.#reply = undefined
    const taking = this.take()
    releaseHeld?.(undefined)
    return taking
  }

  /** Acquires the cluster-wide ticket, which is the only lock that commands on other nodes wait for. */
  async #takeTicket(): Promise<void> {
    if (this.#hasTicket) return
    this.#hasTicket = true
    if (this.#reply === undefined) await this.take()
    const next = this.#next()
    this.#reply?.('conflict')
    await next
  }

  release(): void {
    this.#reply?.(undefined)
  }

  #request(declared: typeof LOCK): Promise<void> {
    const signal = this.#signal
    this.isRequested = true
    // If RPC repeats the call after the lock was granted, reply immediately.
    const ask = (): Promise<'conflict' | undefined> | undefined => {
      const onGo = this.#onGo
      this.#onGo = undefined
      if (onGo === undefined || signal?.aborted) return undefined
      return new Promise((reply) => {
        this.#reply = reply
        onGo()
      })
    }
    // Deferred, because the writer could otherwise call back before `#next()` is listening.
    const ended = Promise.resolve()
      .then(() => this.#writer.call(declared, this.#key, { signal, ask }))
      .then(() => {
        signal?.throwIfAborted()
        if (this.#ended !== ended) return
        // The lock is lost if the connection was cut, so the next conflict asks for it again.
        this.#reply = undefined
        this.#hasTicket = false
      })
    this.#ended = ended
    return this.#next()
  }

  #next(): Promise<void> {
    const granted = new Promise<void>((resolve, reject) => {
      this.#onGo = resolve
      this.#ended?.then(resolve, reject)
    })
    // An aborted call ends only when the writer has replied, and the writer may be unreachable.
    return Promise.resolve(unlessAborted(granted, this.#signal))
  }
}

export const sharedLocks = perStore((context) => new SharedLocks(contention(context)))
