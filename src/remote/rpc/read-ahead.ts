// Builds a read's next batch before the client asks for it, so that server and client work in parallel.

import type { NativeBatch, NativeRead } from '../../core/addon/binding.js'
import { removalsOf } from '../../core/addon/engine.js'
import { now, perProcess } from '../../core/loop/platform.js'
import type { ReadTurns } from '../../core/read/read-turns.js'
import type { Session } from '../../core/read/session.js'

/** The limits on prefetched batches, for one connection and for all together. */
const MAX_PER_CONNECTION = 2
const MAX_TOTAL = 16
/** Larger batches are dropped, which limits the total to 32 MiB. */
const MAX_BYTES = 2 << 20
/** A batch that has been unclaimed for this long may be evicted for another read. */
const STALE_MS = 1000

interface PrefetchedBatch {
  readonly batch: Promise<NativeBatch | null>
  /** The number of deletions, redactions and expiries when the batch was started. */
  readonly hidings: number
  readonly startedAt: number
  readonly endRead: () => void
}

/** The prefetched batches of all connections in this thread, oldest first. */
const all = perProcess(() => new Set<PrefetchedBatch>())

/** The prefetched batches of one connection, by read id. */
export class ReadAhead {
  readonly #session: Session
  readonly #turns: ReadTurns
  readonly #endRead: (id: number) => void
  readonly #batches = new Map<number, PrefetchedBatch>()

  /** `endRead` must call `drop()`. The client then resumes the read after its last batch. */
  constructor(session: Session, turns: ReadTurns, endRead: (id: number) => void) {
    this.#turns = turns
    this.#session = session
    this.#endRead = endRead
  }

  /** Starts building the next batch if there is room. `lastBytes` is the size of the previous one. */
  begin(id: number, read: NativeRead, lastBytes: number): void {
    // A client with overlapping calls may already have a prefetched batch.
    if (lastBytes > MAX_BYTES || this.#batches.has(id) || this.#session.closed) return
    const hidings = this.#hidings()
    if (Number.isNaN(hidings)) return
    if (!makeRoom(this.#batches, MAX_PER_CONNECTION) || !makeRoom(all, MAX_TOTAL)) return
    const endRead = (): void => this.#endRead(id)
    const batch = this.#turns.run((isCold) => read.nextNative(isCold))
    const ahead = { batch, hidings, startedAt: now(), endRead }
    this.#batches.set(id, ahead)
    all.add(ahead)
    ahead.batch.then(
      (batch) => (batch?.length ?? 0) > MAX_BYTES && all.has(ahead) && endRead(),
      // The error reaches the call that takes the batch.
      () => {},
    )
  }

  /** Returns whether events may have been hidden since a read's batch was prefetched. */
  isOutdated(id: number): boolean {
    const ahead = this.#batches.get(id)
    return ahead !== undefined && ahead.hidings !== this.#hidings()
  }

  take(id: number): Promise<NativeBatch | null> | undefined {
    const ahead = this.#batches.get(id)
    if (ahead === undefined) return undefined
    this.#batches.delete(id)
    all.delete(ahead)
    return ahead.batch
  }

  drop(id: number): void {
    this.take(id)?.then(
      (batch) => batch?.release(),
      () => {},
    )
  }

  /** Returns NaN, which never compares equal, if another process's changes cannot be read without waiting. */
  #hidings(): number {
    const { native } = this.#session
    return native.catchUpNow() ? removalsOf(native) : Number.NaN
  }
}

function makeRoom(
  batches: Map<number, PrefetchedBatch> | Set<PrefetchedBatch>,
  limit: number,
): boolean {
  if (batches.size < limit) return true
  const [oldest] = batches.values()
  if (oldest === undefined || now() - oldest.startedAt < STALE_MS) return false
  oldest.endRead()
  return true
}
