// Secondary indexes.
import type { AnyEvents, EventType, OneOrMore, StoreEvents } from './events.js'
import type { Reading } from './reads.js'
import type { Progress } from './transfer.js'

/** The definition of a secondary index. */
export interface IndexDefinition<E extends EventType = EventType> {
  /** The name of the index, of 1 to 256 bytes. */
  readonly name: string
  /**
   * What to index: `'id'`, or one path such as `'payload.customer.id'` or `'metadata.user'`. If a name contains dots,
   * pass the path as an array, such as `['payload', 'name.with.dots']`.
   *
   * A path passes through arrays of objects. It cannot reach encrypted fields, which you declare as `searchable`
   * instead.
   */
  readonly on: string | readonly string[]
  /** Indexes only events with these facts. The index is then used only by filters that are limited to those facts. */
  readonly fact?: OneOrMore<E['fact']> | undefined
}

/** The options of {@link Indexes.create}. */
export interface IndexOptions {
  /** Aborting it ends only the wait. An index that is already declared is still built in the background. */
  readonly signal?: AbortSignal | undefined
  /** Called while the existing events are indexed. */
  readonly onProgress?: ((progress: Progress) => void) | undefined
}

/** A secondary index, and how much of it has been built. */
export interface IndexInfo extends IndexDefinition {
  /** The facts that it covers, or `undefined` if it covers all. */
  readonly fact: readonly string[] | undefined
  /** Every event up to this position is indexed. It is the head, unless the index is still being built. */
  readonly position: number
  /** The size of the index on disk. It may be 0, because the newest events are indexed in memory. */
  readonly sizeBytes: number
}

/**
 * Manages secondary indexes on event ids, and on fields of the payload or metadata.
 *
 * Filters use an index automatically, in queries, subscriptions, deletions and append conditions. An index changes only
 * their speed, never their results. All processes, nodes and backups of a store share its index definitions.
 *
 * @example
 * ```ts
 * await store.indexes.create({ name: 'customer', on: 'payload.customer' })
 * await store.append({ entity: 'order:1', fact: 'placed', payload: { customer: 'ada' } })
 * console.log(await store.query({ payload: { customer: 'ada' } }).count()) // 1
 * ```
 */
export interface Indexes<Events extends EventType = AnyEvents> {
  /**
   * Creates an index, replacing any with the same name, and resolves when the existing events are indexed. Repeating a
   * definition changes nothing, so you can call this at every start.
   *
   * @throws {TetralogError} `ERR_LIMIT_EXCEEDED` beyond 32 indexes. Also `ERR_INVALID_ARGUMENT`, `ERR_READ_ONLY`,
   *   `ERR_DISK_FULL` or `ERR_CORRUPT`.
   */
  create(index: IndexDefinition<StoreEvents<Events>>, options?: IndexOptions): Promise<void>
  /** Lists the indexes, ordered by name. */
  list(): Reading<IndexInfo>
  /** Removes an index, and returns whether it existed. */
  delete(name: string): Promise<boolean>
}
