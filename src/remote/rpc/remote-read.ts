// A read from a server. If the server loses it, as in a reconnection, it resumes after the last batch received.

import type { EngineRead } from '../../core/addon/binding.js'
import { fromData } from '../../core/errors/error-data.js'
import { closed, hasCode } from '../../core/errors/errors.js'
import { perProcess, wait } from '../../core/loop/platform.js'
import { isLast, readUpTo } from '../../core/read/batch.js'
import { continued, isFollowing, orderOf } from '../../core/read/spec.js'
import type { RpcClient } from './client.js'
import { GroupedReads } from './grouped-reads.js'
import { NOT_OPEN } from './reading-calls.js'

const OVERLOADED_MS = 500

const ids = perProcess(() => ({ last: 0 }))

export const newReadId = (): number => ++ids.last

/** The first batch of a read if it arrived with a wake-up, or else the group through which to request it. */
type FirstBatch = Uint8Array | GroupedReads

export class RemoteRead implements EngineRead {
  readonly #rpc: RpcClient
  readonly #id = newReadId()
  readonly #refuseOtherLog: () => void
  /** The spec for the remainder of the read, or undefined if this kind of read cannot be resumed. */
  #rest: Uint8Array | undefined
  #first: FirstBatch | undefined
  /** Whether the server has yet to catch up for this read. */
  #isCurrent: boolean
  #isOpen = false
  #isCancelled = false
  #stop: AbortController | undefined

  constructor(rpc: RpcClient, spec: Uint8Array, first?: FirstBatch, isCurrent = false) {
    this.#rpc = rpc
    this.#isCurrent = isCurrent
    this.#refuseOtherLog = rpc.pinLog(isFollowing(spec))
    this.#rest = new Uint8Array(spec)
    this.#first = first
  }

  async next(): Promise<Uint8Array | null> {
    const first = this.#first instanceof GroupedReads ? this.#askIn(this.#first) : this.#first
    this.#first = undefined
    const bytes =
      (first && (await first)) ?? (await this.#ask().catch((error) => this.#askAgain(error)))
    this.#isCurrent = false
    if (bytes === null || isLast(bytes)) this.#isOpen = false
    else if (this.#rest !== undefined) {
      const order = orderOf(this.#rest)
      this.#rest = order && continued(this.#rest, readUpTo(bytes, order))
    }
    return bytes
  }

  #askIn(group: GroupedReads): Promise<Uint8Array | undefined> | undefined {
    return group.first(this.#id, this.#rest as Uint8Array)?.then((bytes) => {
      this.#isOpen = bytes !== undefined && !isLast(bytes)
      if (this.#isCancelled) this.cancel()
      return bytes
    })
  }

  /** Lets a follower retry until the server has memory for a large batch. Other errors are rethrown. */
  async #askAgain(error: unknown): Promise<Uint8Array | null> {
    const rest = this.#rest
    if (!hasCode(error, 'ERR_OVERLOADED') || rest === undefined || !isFollowing(rest)) throw error
    this.#isOpen = false
    await wait(OVERLOADED_MS)
    return this.#ask().catch((next) => this.#askAgain(next))
  }

  async #ask(): Promise<Uint8Array | null> {
    const rest = this.#rest
    this.#refuseOtherLog()
    // Followers wait indefinitely for an unavailable server.
    const call =
      rest !== undefined && isFollowing(rest) ? { hasNoTimeout: true, signal: this.#signal() } : {}
    if (this.#isOpen) {
      const bytes = await this.#rpc.call({ name: 'next' }, this.#id, call)
      if (bytes !== NOT_OPEN) return bytes as Uint8Array | null
    }
    if (this.#isCancelled) throw closed()
    if (rest === undefined) {
      const message =
        'The connection was lost in the middle of a list, or of a read by clock: read it again.'
      throw fromData({ ...this.#rpc.silence, message })
    }
    this.#isOpen = true
    return (await this.#rpc.call({ name: 'read' }, [this.#id, rest], {
      ...call,
      isCurrent: this.#isCurrent,
    })) as Uint8Array | null
  }

  #signal(): AbortSignal {
    this.#stop ??= new AbortController()
    return this.#stop.signal
  }

  count(): Promise<number> {
    return this.#rpc.call({ name: 'count' }, this.#rest, {
      signal: this.#signal(),
      isCurrent: this.#isCurrent,
    }) as Promise<number>
  }

  explain(): Promise<string> {
    return this.#rpc.call({ name: 'explain' }, this.#rest, {
      signal: this.#signal(),
      isCurrent: this.#isCurrent,
    }) as Promise<string>
  }

  /** Does nothing, because batches from a server always include the previous links. */
  wantPreviousLinks(): void {}

  cancel(): void {
    this.#isCancelled = true
    this.#stop?.abort()
    if (this.#isOpen) this.#rpc.sendOneWay('end', this.#id)
    this.#isOpen = false
  }
}
