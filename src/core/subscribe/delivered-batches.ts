// Tracks the batches that a follower has delivered, so that their events can be detached from files that a compaction
// replaces.
//
// This is needed even if the program keeps no events. When V8 optimises a `for await` loop, it leaves an event in the
// loop's frame and never clears it. That event would keep all replaced files open for as long as the loop runs.

import type { Bytes } from '../../types/index.js'
import { type Weak, weakRef } from '../loop/platform.js'
import { resultBudget } from '../loop/turn-budget.js'
import type { EnvelopeReader } from '../read/batch.js'
import {
  type BatchPart,
  type BatchSource,
  batchOf,
  decodeParts,
  type EventBatch,
  type Gap,
  positionsIn,
} from '../read/batch.js'
import type { Convert } from '../read/known-conversions.js'
import type { Texts } from '../read/texts.js'

/**
 * If more batches than this are alive, the program is collecting events on purpose. Copying them would double their
 * memory.
 */
const MAX_DETACHED = 8
const MIN_PRUNE_SIZE = 64

/**
 * The source of one delivered batch. It refers to the batch's bytes only if it must, because anything reachable from a
 * `WeakRef` survives until a full garbage collection.
 */
class DetachableSource implements BatchSource {
  readonly texts: Texts
  readonly upcast: Convert | undefined
  readonly envelopes: EnvelopeReader | undefined
  copies: ReadonlyMap<number, EventBatch> | undefined
  #source: BatchSource | undefined
  readonly #positions: Iterable<number>
  /** The packed batch. It is kept only if reading its events again might need the bucket. */
  #bytes: Uint8Array | undefined

  constructor(source: BatchSource, positions: Iterable<number>, bytes: Uint8Array | undefined) {
    this.texts = source.texts
    this.upcast = source.upcast
    this.envelopes = source.envelopes
    this.#source = source
    this.#positions = positions
    this.#bytes = bytes
  }

  /** A batch calls this method and the next two only until `copies` is set, so `#source` is still defined. */
  text(position: number, serial: number, reference: number): string {
    return (this.#source as BatchSource).text(position, serial, reference)
  }

  previousLinks(positions: Float64Array): Bytes {
    return (this.#source as BatchSource).previousLinks(positions)
  }

  event(position: number): Uint8Array {
    return (this.#source as BatchSource).event(position)
  }

  /** Copies the batch's events out of the old files, and releases those files. */
  async detach(): Promise<void> {
    const source = this.#source
    if (source === undefined) return
    const copies = new Map<number, EventBatch>()
    const whole = this.#bytes?.length ? batchOf(this.#bytes, source) : undefined
    for (const position of this.#positions) {
      if (resultBudget.isSpent()) await resultBudget.nextTurn()
      const batch = whole?.hasMemory ? whole : batchOf(source.event(position), source)
      copies.set(position, batch.alone(batch.row(batch === whole ? copies.size : 0)))
    }
    this.copies = copies
    this.#source = this.#bytes = undefined
  }
}

/** A batch of the engine, before a follower decodes its events. Several followers may share it. */
export interface PackedBatch {
  readonly bytes: Uint8Array
  readonly source: BatchSource
  readonly parts: readonly BatchPart[]
  readonly gaps: readonly Gap[]
  /** Set if its events keep files open. */
  readonly detachable: Weak<DetachableSource> | undefined
}

export function packedBatchOf(
  bytes: Uint8Array,
  source: BatchSource,
  mayBeCold: boolean,
): PackedBatch {
  const { parts, gaps } = decodeParts(bytes)
  const positions = positionsIn(bytes)
  const own = positions && new DetachableSource(source, positions, mayBeCold ? bytes : undefined)
  return { bytes, source: own ?? source, parts, gaps, detachable: own && weakRef(own) }
}

const alive = (all: readonly Weak<DetachableSource>[]): Weak<DetachableSource>[] =>
  all.filter((weak) => weak.deref() !== undefined)

export class DeliveredBatches {
  #current: Weak<DetachableSource>[] = []
  /** The batches that were read from files that have since been replaced. */
  #outdated: Weak<DetachableSource>[] = []
  #pruneAt = MIN_PRUNE_SIZE

  add({ detachable }: PackedBatch): void {
    if (detachable === undefined || this.#current.push(detachable) < this.#pruneAt) return
    this.#current = alive(this.#current)
    this.#pruneAt = MIN_PRUNE_SIZE + 2 * this.#current.length
  }

  /** Marks all batches so far as outdated, because a compaction has replaced their files. */
  outdate(): void {
    this.#outdated = this.#outdated.concat(this.#current)
    this.#current = []
  }

  /**
   * Detaches the outdated batches. Resolves with false if it should be retried: either a batch could not be copied, or
   * too many batches are alive, which a garbage collection may change.
   */
  async detach(): Promise<boolean> {
    this.#outdated = alive(this.#outdated)
    if (this.#outdated.length > MAX_DETACHED) return false
    // A batch that cannot be copied keeps its files. If the cause is damage, it is reported when a field is read.
    for (const weak of this.#outdated.splice(0))
      await weak
        .deref()
        ?.detach()
        .catch(() => this.#outdated.push(weak))
    return this.#outdated.length === 0
  }
}
