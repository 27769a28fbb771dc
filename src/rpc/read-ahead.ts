// Batches that a server makes before their clients ask, so that both sides work at the same time.

import { now } from '../base/platform.js'
import type { ReadTurns } from '../log/read/read-turns.js'
import type { Session } from '../log/read/session.js'
import type { AddonRead, NativeBatch } from '../native/binding.js'

/** The most batches of one connection, and of all. */
const MAX_OF_CONNECTION = 2
const MAX_OF_ALL = 16
/** A batch with large events is not kept, so all together take at most 32 MiB. */
const MAX_BYTES = 2 << 20
/** A batch that has waited this long makes room for that of a faster read. */
const STALE_MS = 1000

interface Ahead {
  readonly batch: Promise<NativeBatch | null>
  /** The number of deletions, redactions and expiries before it was begun. */
  readonly hidings: number
  readonly startedAt: number
  /** Ends its read. */
  readonly endRead: () => void
}

/** Those of all connections of this thread, the oldest first. */
const all = new Set<Ahead>()

/** The batches that are read ahead for one connection, by the ids of their reads. */
export class ReadAhead {
  readonly #session: Session
  readonly #turns: ReadTurns
  readonly #endRead: (id: number) => void
  readonly #batches = new Map<number, Ahead>()

  /** `endRead` must call `drop()`. The client then resumes the read after its last batch. */
  constructor(session: Session, turns: ReadTurns, endRead: (id: number) => void) {
    this.#turns = turns
    this.#session = session
    this.#endRead = endRead
  }

  /** Begins the batch after one that had `lastBytes`, if there is room. */
  begin(id: number, read: AddonRead, lastBytes: number): void {
    // A client that overlaps its calls may have one already.
    if (lastBytes > MAX_BYTES || this.#batches.has(id) || this.#session.closed) return
    const hidings = this.#hidings()
    if (Number.isNaN(hidings)) return
    if (!makeRoom(this.#batches, MAX_OF_CONNECTION) || !makeRoom(all, MAX_OF_ALL)) return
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

  /** Whether events may have been hidden since the batch of a read was begun. */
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

  /** Returns NaN, which equals nothing, if the changes of another process cannot be read at once. */
  #hidings(): number {
    const { native } = this.#session
    return native.catchUpNow() ? native.deletionEpoch + native.expiries : Number.NaN
  }
}

function makeRoom(batches: Map<number, Ahead> | Set<Ahead>, most: number): boolean {
  if (batches.size < most) return true
  const [oldest] = batches.values()
  if (oldest === undefined || now() - oldest.startedAt < STALE_MS) return false
  oldest.endRead()
  return true
}
