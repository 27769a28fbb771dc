// Lets subscriptions that need the same read share it. Those with the same filters and position wait as one follower,
// and get the bytes of one batch, from which each decodes its own events.
//
// Nothing is kept for a subscription that is not waiting, so a slow one delays no other and holds no memory: it later
// reads by itself. Reads are shared only within a session, and each limited token has its own. See
// docs/internals/subscribe.md.

import type { EngineRead } from '../addon/binding.js'
import { removalsOf } from '../addon/engine.js'
import { setImmediate } from '../loop/platform.js'
import { resultBudget } from '../loop/turn-budget.js'
import { Cursor } from '../read/cursor.js'
import type { ReadTurns } from '../read/read-turns.js'
import type { Session } from '../read/session.js'
import type { Waiter } from '../read/wake-ups.js'
import { type PackedBatch, packedBatchOf } from './delivered-batches.js'

export interface Sharer extends Pick<Waiter, 'position' | 'notifyAt' | 'wake'> {
  /** The turns that its own reads take. */
  readonly turns: ReadTurns | undefined
  /** Packs its next read. Nothing matches between its position and `upTo`. */
  specAfter(upTo: number): Uint8Array
  /** Ends its wait with a batch, which begins after `upTo`. */
  take(upTo: number, batch: PackedBatch): void
}

/** The number of followers that get a batch between two checks of the event loop's budget. */
const SHARERS_AT_ONCE = 32

/** The reads that have not begun, and can therefore be joined, by their key. */
const joinable = new WeakMap<Session, Map<string, SharedRead>>()

const newMap = () => new Map<string, SharedRead>()

export class SharedRead implements Waiter {
  readonly id: number
  readonly notifyAt: number
  readonly isUrgent = false
  readonly #session: Session
  readonly #key: string
  readonly #joinable: Map<string, SharedRead>
  readonly #sharers = new Set<Sharer>()
  #position: number
  /** Whether it is registered with the session's wake-ups. */
  #isWaiting = false
  #cursor: Cursor<PackedBatch> | undefined
  #turns: ReadTurns | undefined

  /**
   * Makes a follower wait for the read that `key` identifies. Returns undefined if the follower should read by itself.
   * `isLive` is false if it is known to have more to read, and `isInStep` says that it has shared its last batch.
   */
  static join(
    session: Session,
    key: string,
    sharer: Sharer,
    isLive: boolean,
    isInStep: boolean,
  ): SharedRead | undefined {
    const all = joinable.getOrInsertComputed(session, newMap)
    let read = all.get(key)
    if (read === undefined) {
      read = new SharedRead(session, all, key, sharer)
      if (!(isLive && read.#wait(sharer))) {
        if (!isInStep) return undefined
        // There are events already. The others that got the last batch have until the next turn to ask for them too.
        setImmediate(read.#readGathered)
      }
      all.set(key, read)
    }
    read.#sharers.add(sharer)
    return read
  }

  private constructor(session: Session, all: Map<string, SharedRead>, key: string, first: Sharer) {
    this.id = session.wakeUps.newId()
    this.notifyAt = first.notifyAt
    this.#session = session
    this.#key = key
    this.#joinable = all
    this.#position = first.position
  }

  /** Its followers have no undelivered match up to this position. */
  get position(): number {
    return this.#isWaiting ? Math.max(this.#position, this.#session.wakeUps.upTo) : this.#position
  }

  #wait(first: Sharer): boolean {
    const { wakeUps } = this.#session
    const upTo = wakeUps.wait(this, first.specAfter(this.#position))
    if (Number.isNaN(upTo)) return false
    this.#position = Math.max(this.#position, upTo)
    this.#isWaiting = true
    wakeUps.updatePosition(this)
    return true
  }

  /** Ends a follower's wait without waking it. */
  leave(sharer: Sharer): void {
    this.#sharers.delete(sharer)
    if (this.#sharers.size > 0) return
    if (this.#isWaiting) this.#session.wakeUps.stop(this)
    this.#close()
    this.#cursor?.cancel()
  }

  #close(): void {
    this.#isWaiting = false
    if (this.#joinable.get(this.#key) === this) this.#joinable.delete(this.#key)
  }

  readonly #readGathered = (): void => this.wake(this.#position, true)

  wake(upTo: number, hasEvents: boolean, read?: EngineRead): void {
    this.#position = Math.max(this.#position, upTo)
    this.#close()
    if (hasEvents && this.#sharers.size > 1) void this.#share(read)
    else for (const sharer of this.#sharers) sharer.wake(this.#position, hasEvents, read)
  }

  async #share(read: EngineRead | undefined): Promise<void> {
    // Those that get no batch read by themselves, so each handles its own error.
    await this.#read(read)
      .then((current) => this.#deliver(current))
      .catch(() => {})
    for (const sharer of this.#sharers) sharer.wake(this.#position, true)
  }

  async #deliver(current: () => PackedBatch | undefined): Promise<void> {
    const sharers = this.#sharers
    for (let batch = current(); batch !== undefined; batch = current()) {
      let left = SHARERS_AT_ONCE
      for (const sharer of sharers) {
        sharer.take(this.#position, batch)
        sharers.delete(sharer)
        if (--left === 0) break
      }
      if (sharers.size === 0) return
      // Waiting lets these subscribers run, so that their work counts against the budget.
      await (resultBudget.isSpent() ? resultBudget.nextTurn(this.#turns) : undefined)
    }
  }

  /** Resolves with a function that returns the batch, for as long as another read would have the same events. */
  async #read(read: EngineRead | undefined): Promise<() => PackedBatch | undefined> {
    const session = this.#session
    const sharers = [...this.#sharers]
    const first = sharers[0] as Sharer
    // The spec is copied, because its buffer is reused.
    const spec = new Uint8Array(first.specAfter(this.#position))
    const { turns } = first
    // A read for several tokens must not wait for the other work of one of them.
    if (sharers.every((one) => one.turns === turns)) this.#turns = turns
    const { source, hasCold, native } = session
    const before = removalsOf(native)
    this.#cursor = new Cursor({
      session,
      limit: undefined,
      signal: undefined,
      turns: this.#turns,
      spec: () => spec,
      decode(bytes, own) {
        const items = () => [packedBatchOf(bytes, own, hasCold)]
        return { count: 1, last: true, head: Number.NaN, items }
      },
    })
    if (read !== undefined) this.#cursor.adopt(read)
    const [batch] = (await this.#cursor.pull()) ?? []
    this.#cursor.cancel()
    // After a compaction, the batch would keep replaced files that its followers have already released. Its memory is
    // gone if the program has transferred that of another short read.
    return () =>
      session.source === source && removalsOf(native) === before && batch?.bytes.length
        ? batch
        : undefined
  }
}
