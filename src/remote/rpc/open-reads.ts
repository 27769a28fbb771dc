// The reads that one connection has open on the server.

import type { NativeBatch, NativeRead, NativeVerify } from '../../core/addon/binding.js'
import { isLast } from '../../core/read/batch.js'
import type { ReadTurns } from '../../core/read/read-turns.js'
import type { Session } from '../../core/read/session.js'
import { asSelfContained, orderOf } from '../../core/read/spec.js'
import { EngineBytes } from './messages.js'
import { ReadAhead } from './read-ahead.js'

/** Beyond this many open reads, the least recently used one is ended. Its client resumes it when needed. */
const MAX_OPEN = 256

/** A batch as it is sent, or null at the end of a read. */
export type SentBatch = Uint8Array | EngineBytes | null

export class OpenReads {
  readonly session: Session
  /** Runs work that builds a batch, once the client has received enough of the earlier ones. */
  readonly whenRoom: <T>(work: () => T | Promise<T>) => T | Promise<T>
  readonly turns: ReadTurns
  /** The open reads, least recently used first. */
  readonly #open = new Map<number, NativeRead | NativeVerify>()
  /** Reads that the client can resume after any batch. Only these are read ahead. */
  readonly #resumable = new WeakSet<NativeRead>()
  readonly #ahead: ReadAhead

  constructor(session: Session, turns: ReadTurns, whenRoom: OpenReads['whenRoom']) {
    this.turns = turns
    this.session = session
    this.whenRoom = whenRoom
    this.#ahead = new ReadAhead(session, turns, (id) => this.end(id))
  }

  /** Returns the first batch of a read. With an `id`, the read stays open for further batches. */
  first(spec: Uint8Array, id?: number): SentBatch | Promise<SentBatch> {
    const { addon, answer } = this.session
    const length = addon.readNow(asSelfContained(spec), answer)
    const bytes = length < 0 ? undefined : answer.slice(0, length)
    if (bytes !== undefined && isLast(bytes)) return bytes
    const read = addon.begun()
    if (id !== undefined) {
      this.#keepNew(id, read, spec)
      return bytes ?? this.next(read, id)
    }
    if (bytes === undefined) return onlyBatchOf(read, this.turns)
    read.cancel()
    return bytes
  }

  /**
   * Like `first()`, but never waits, and writes into `room`. Returns the batch's length, or 0 if the read would block.
   */
  firstInto(room: Uint8Array, spec: Uint8Array, id: number | undefined): number {
    const { addon } = this.session
    const length = addon.readNow(asSelfContained(spec), room)
    if (length >= 0 && isLast(room)) return length
    if (length < 0 || id === undefined) addon.begun().cancel()
    else this.#keepNew(id, addon.begun(), spec)
    return Math.max(length, 0)
  }

  #keepNew(id: number, read: NativeRead, spec: Uint8Array): void {
    this.keep(id, read)
    if (orderOf(spec) !== undefined) this.#resumable.add(read)
  }

  async next(read: NativeRead, id: number): Promise<SentBatch> {
    let batch: NativeBatch | null = null
    try {
      batch = await (this.#ahead.take(id) ?? this.turns.run((isCold) => read.nextNative(isCold)))
      return batch && new EngineBytes(batch)
    } finally {
      // The client may have reused the id for another read meanwhile.
      const isOpen = this.#open.get(id) === read
      if (isOpen && (batch === null || batch.isLast)) this.end(id)
      else if (isOpen && this.#resumable.has(read)) this.#ahead.begin(id, read, batch?.length ?? 0)
    }
  }

  keep<T extends NativeRead | NativeVerify>(id: number, read: T): T {
    if (this.#open.get(id) === read) this.#open.delete(id)
    else this.end(id)
    this.#open.set(id, read)
    if (this.#open.size > MAX_OPEN) this.end(this.#open.keys().next().value as number)
    return read
  }

  /**
   * Returns an open read. Returns undefined if it has ended, or if its prefetched batch may contain events hidden
   * since.
   */
  get(id: number): NativeRead | NativeVerify | undefined {
    if (this.#ahead.isOutdated(id)) this.end(id)
    const read = this.#open.get(id)
    return read && this.keep(id, read)
  }

  end(id: number): void {
    const read = this.#open.get(id)
    this.#open.delete(id)
    this.#ahead.drop(id)
    if (read !== undefined && 'cancel' in read) read.cancel()
    else read?.end()
  }

  close(): void {
    for (const id of [...this.#open.keys()]) this.end(id)
  }
}

async function onlyBatchOf(read: NativeRead, turns: ReadTurns): Promise<SentBatch> {
  try {
    const batch = await turns.run((isCold) => read.nextNative(isCold))
    return batch && new EngineBytes(batch)
  } finally {
    read.cancel()
  }
}
