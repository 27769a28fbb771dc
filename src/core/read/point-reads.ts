// Synchronous reads of single events. To avoid an allocation per event, the engine writes them one after another into a
// shared buffer, the slab.
import { markAsUntransferable } from 'node:worker_threads'
import type { RecordedEvent } from '../../types/index.js'
import { pointReads } from '../addon/binding.js'
import { BATCH, ROW } from '../addon/layouts.js'
import { putText } from '../codec/packer.js'
import { type BatchSource, EventBatch } from './batch.js'
import { eventAt } from './event.js'

const { latestNow, eventNow, versionNow } = pointReads()

/** Size of a slab. An event keeps its whole slab in memory. */
const SLAB_BYTES = 16 << 10
/** The longest name of an entity, in UTF-16 units. */
const NAME_MAX = 1024
/** The engine returns this if the read would block. A lower number -n means that the slab needs room for n bytes. */
const WOULD_WAIT = -1

/** An event, `undefined` if there is none, or `null` if the engine would have to wait. */
type PointResult = RecordedEvent | undefined | null

interface Reader {
  noteRead(position: number): void
}

export class PointReads {
  readonly #store: number
  readonly #source: BatchSource
  readonly #session: Reader
  #slab!: Buffer
  /** The slab as a batch. It has no table of rows, because each event is followed by its own row. */
  #events!: EventBatch
  /** The offset of the next event. */
  #at!: number

  /** `store` is the handle of an open store. */
  constructor(store: number, source: BatchSource, session: Reader) {
    this.#session = session
    this.#store = store
    this.#source = source
    this.#renew(0)
  }

  latest(entity: string): PointResult {
    if (entity.length > NAME_MAX) return null
    const row = latestNow(this.#store, this.#slabFor(entity), this.#at, this.#put(entity))
    if (row >= WOULD_WAIT) return this.#take(row)
    this.#renew(-row)
    return this.#take(latestNow(this.#store, this.#slab, this.#at, this.#put(entity)))
  }

  event(position: number): PointResult {
    const row = eventNow(this.#store, this.#slab, this.#at, position)
    if (row >= WOULD_WAIT) return this.#take(row)
    this.#renew(-row)
    return this.#take(eventNow(this.#store, this.#slab, this.#at, position))
  }

  /** Returns -1 if the entity has no events, NaN if the engine would have to wait. */
  version(entity: string): number {
    if (entity.length > NAME_MAX) return Number.NaN
    return versionNow(this.#store, this.#slabFor(entity), this.#at, this.#put(entity))
  }

  /** Starts a new slab with room for `needed` bytes, and for any entity name. */
  #renew(needed: number): void {
    const length = Math.max(SLAB_BYTES, BATCH.bytes + needed)
    // The slab is zeroed, because posting a view to another thread copies all of it, including the unused bytes.
    this.#slab = Buffer.alloc(length)
    // Transferring one event's bytes would detach the slab from all its events. Only memory that JavaScript allocated
    // may be marked: Node.js marks the addon's memory itself, and aborts if it is marked twice.
    markAsUntransferable(this.#slab.buffer)
    this.#events = new EventBatch(this.#slab, this.#source)
    this.#at = BATCH.bytes
  }

  #slabFor(entity: string): Uint8Array {
    // A slab whose memory was detached has no length, so it is replaced here too.
    if (this.#at + entity.length * 3 > this.#slab.length) this.#renew(0)
    return this.#slab
  }

  /**
   * Passes an entity's name to the engine by writing it where the event will go. Returns the name's length in bytes.
   */
  #put(entity: string): number {
    return putText(this.#slab, this.#at, entity)
  }

  #take(row: number): PointResult {
    if (row <= 0) return row === 0 ? undefined : null
    this.#at = row + ROW.bytes
    const event = eventAt(this.#events, row)
    this.#session.noteRead(event.position)
    return event
  }
}
