// Declared indexes.
import type { AnyEvents, EventType, OneOrMore, Own } from './events.js'
import type { Reading } from './reads.js'
import type { Progress } from './transfer.js'

/** What to index. */
export interface IndexDefinition<E extends EventType = EventType> {
  readonly name: string
  /** `'id'`, or a path like `'payload.customer.id'` or `'metadata.user'`. An array of names serves members with dots. */
  readonly on: string | readonly string[]
  /** Indexes only events of these facts. The index then serves only filters that name some of them. */
  readonly fact?: OneOrMore<E['fact']> | undefined
}

export interface IndexOptions {
  /** Stops waiting on an abort. An index that is declared by then is still built in the background. */
  readonly signal?: AbortSignal | undefined
  /** Called while the existing events are indexed. */
  readonly onProgress?: ((progress: Progress) => void) | undefined
}

/** A declared index. */
export interface IndexInfo extends IndexDefinition {
  readonly fact: readonly string[] | undefined
  /** All events up to this position are indexed. It is the head, unless the index is being built. */
  readonly position: number
  /** The size of its entries on disk. */
  readonly sizeBytes: number
}

/**
 * Secondary indexes on members of payload and metadata, and on ids. Filters use them automatically, and have the same
 * results without them.
 *
 * @example
 * ```ts
 * import { Store } from 'tetralog'
 *
 * const store = await Store.memory()
 * await store.indexes.create({ name: 'customer', on: 'payload.customer' })
 * await store.append({ entity: 'order:1', fact: 'placed', payload: { customer: 'ada' } })
 * console.log(await store.query({ payload: { customer: 'ada' } }).count()) // 1
 * await store.close()
 * ```
 */
export interface Indexes<Events extends EventType = AnyEvents> {
  /**
   * Declares an index, or replaces the one of its name. Resolves when the existing events are indexed. The same definition
   * changes nothing, so call it at every start.
   *
   * @throws {TetralogError} ERR_INVALID_ARGUMENT, ERR_LIMIT_EXCEEDED beyond 32 indexes, ERR_READ_ONLY, ERR_DISK_FULL, ERR_CORRUPT.
   */
  create(index: IndexDefinition<Own<Events>>, options?: IndexOptions): Promise<void>
  /** Lists the indexes by name. */
  list(): Reading<IndexInfo>
  /** Removes an index. Returns whether there was one. */
  delete(name: string): Promise<boolean>
}
