// A pooled buffer in which a server collects the batches of several short reads, to send them as one byte string.

import { perProcess } from '../../core/loop/platform.js'
import { TurnBudget } from '../../core/loop/turn-budget.js'
import { isLast } from '../../core/read/batch.js'
import { INLINE_RESULT_BYTES } from '../../core/read/session.js'
import { EngineBytes } from './messages.js'
import type { OpenReads } from './open-reads.js'
import { borrow, giveBack } from './spare-buffers.js'

/** Once the buffer has this many bytes, no further read is added. */
const FULL_BYTES = 256 << 10

/** Limits the time that the server spends on grouped reads in one turn of its event loop. */
export const groupBudget = perProcess(() => new TurnBudget(0.75))

export class ResponseBuffer {
  readonly #bytes: Buffer = borrow(FULL_BYTES + INLINE_RESULT_BYTES)
  #length = 0
  #endsRead = false

  get length(): number {
    return this.#length
  }

  get isFull(): boolean {
    return this.#length >= FULL_BYTES
  }

  /** Whether the batch from the latest `addBatch()` was the last of its read. */
  get endsRead(): boolean {
    return this.#endsRead
  }

  /** Reserves bytes for the caller to fill. Returns undefined if they do not fit. */
  reserve(length: number): Buffer | undefined {
    const end = this.#length + length
    if (end > this.#bytes.length) return undefined
    this.#length = end
    return this.#bytes.subarray(end - length, end)
  }

  /** Truncates the buffer to an earlier length. */
  rollBack(length: number): void {
    this.#length = length
  }

  /**
   * Adds the first batch of a read, and returns its length. Returns 0 if the read fails, would block or does not fit,
   * and the client then sends that read separately. With an `id`, the read stays open for further batches.
   */
  addBatch(reads: OpenReads, spec: Uint8Array, id?: number): number {
    this.#endsRead = false
    if (this.isFull) return 0
    const room = this.#bytes.subarray(this.#length, this.#length + INLINE_RESULT_BYTES)
    try {
      const length = reads.firstInto(room, spec, id)
      this.#endsRead = length > 0 && isLast(room)
      this.#length += length
      return length
    } catch {
      return 0
    }
  }

  /** Returns the bytes for a message. The buffer goes back to the pool once the message is encoded. */
  finish(): EngineBytes {
    const [bytes, length] = [this.#bytes, this.#length]
    return new EngineBytes({
      length,
      isLast: true,
      copyTo: (target) => target.set(bytes.subarray(0, length)),
      release: () => giveBack(bytes),
    })
  }
}
