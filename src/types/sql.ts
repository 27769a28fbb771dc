// Projections into SQL databases.

import type { DeliveryDurability } from './appends.js'
import type { EventType, RecordedEvent } from './events.js'
import type { ProjectOptions } from './folds.js'
import type { UpToOptions, UpToTarget } from './following.js'

/** A failed attempt to update the tables, which will be retried. */
export interface SqlFailure<Event = RecordedEvent> {
  /**
   * The event for which `apply` or `applyBatch` threw. It is `undefined` if something else failed, such as the
   * connection or the commit, or if `applyBatch` failed for several events but for none of them alone.
   */
  readonly event: Event | undefined
  /** The number of consecutive failures, starting at 1. */
  readonly attempt: number
  /** The error that was thrown. */
  readonly error: unknown
}

/**
 * The options of `projectInto()`.
 *
 * @typeParam Sql The database driver's connection, inside a transaction.
 */
export interface SqlProjectionOptions<Sql, Event = RecordedEvent<EventType>> {
  /** The name of the projection in its database: up to 200 letters, digits and any of `_ - . : /`. */
  readonly name: string
  /** Raise this to rebuild the tables, when a change to `match`, `reset` or `apply` affects earlier events. Default: 1. */
  readonly revision?: number | undefined
  /** Drops and creates the tables. It runs once for each revision, in a transaction. */
  readonly reset: (sql: Sql) => unknown
  /**
   * Writes one event to the tables. It must return or await its queries. If it throws, the transaction is rolled back
   * and retried, with a delay that grows to 5 seconds.
   */
  readonly apply: (sql: Sql, event: Event) => unknown
  /** To write many events with one statement, pass this instead of `apply`: see {@link SqlBatchProjectionOptions}. */
  readonly applyBatch?: undefined
  /**
   * Removes all rows of an entity. After a deletion, redaction, undeletion or erasure, the projection calls it, and then
   * `apply` for the entity's remaining events, in one transaction. The entity may have no rows.
   *
   * Tables that mix entities, such as sums, cannot do that. Pass `'rebuild'` to rebuild them instead, or `'never'` to
   * leave them as they are, in which case `problems()` lists them until you raise `revision`.
   */
  readonly remove: ((sql: Sql, entity: string) => unknown) | 'rebuild' | 'never'
  /**
   * Builds the tables from the remaining events if others have expired. Without this option, the projection stops with
   * `ERR_HISTORY_HIDDEN`. Default: `false`.
   */
  readonly partial?: boolean | undefined
  /** Whether events are delivered only once they are in the bucket. Default: as the store's `durability` says. */
  readonly durability?: DeliveryDurability | undefined
  /**
   * Rebuilds the tables if they have events that the store has lost in a restore. Without this option, the projection
   * stops with `ERR_CHECKPOINT_DIVERGED`. Default: `false`.
   */
  readonly rebuildAfterRestore?: boolean | undefined
  /**
   * Called while the projection catches up with the events that were stored when it started. `events` counts those that
   * this process has applied.
   */
  readonly onProgress?: ProjectOptions['onProgress']
  /** Called after each failed attempt. Without this listener, a failure raises a warning. */
  readonly onRetry?: ((failure: SqlFailure<Event>) => void) | undefined
  /**
   * Aborting it closes the projection. If `projectInto()` is still waiting for the database, that call rejects instead.
   */
  readonly signal?: AbortSignal | undefined
}

/**
 * The options of `projectInto()` for a projection that writes many events with one statement.
 *
 * @typeParam Sql The database driver's connection, inside a transaction.
 */
export interface SqlBatchProjectionOptions<Sql, Event = RecordedEvent<EventType>>
  extends Omit<SqlProjectionOptions<Sql, Event>, 'apply' | 'applyBatch'> {
  /**
   * Writes 1 to 1,000 events to the tables. They are in the order of the log, and several may belong to one entity. The
   * rows must not depend on how events are divided into batches. It must return or await its queries.
   *
   * If it throws, the transaction is rolled back, and repeated with one event in each call to find the failing event.
   * The projection then continues as after a failure of `apply`.
   */
  readonly applyBatch: (sql: Sql, events: readonly Event[]) => unknown
  /** `applyBatch` takes its place. */
  readonly apply?: undefined
}

/** A running projection that keeps SQL tables up to date with the log. */
export interface SqlProjection extends AsyncDisposable {
  /** Its name in `store.consumers`: the projection's name, an `@`, and an id that is stored in the database. */
  readonly consumer: string
  /** Whether this process applies the events. Other processes that run the same projection are standbys. */
  readonly active: boolean
  /** The last position up to which this process has seen the tables contain every matching event. */
  readonly position: number
  /** Whether it is active, and had applied every stored event when it last checked the log. */
  readonly live: boolean
  /**
   * Waits until the tables contain every matching event up to a position, and reflect the deletions and erasures so
   * far. It also works on a standby, and keeps waiting through retries and outages. Do not await it in `apply`.
   *
   * @param target A receipt, the result of a command, or a position. Default: the head at the time of the call.
   * @param options A `signal` that ends the wait. Without a target, they can be the first argument.
   * @throws {TetralogError} `ERR_POSITION_AHEAD` if the position is beyond the head.
   */
  upTo(target?: UpToTarget | Required<UpToOptions>, options?: UpToOptions): Promise<void>
  /**
   * Removes an entity's rows and applies its events again, in one transaction, for example after you have corrected
   * `apply`. It also works on a standby. Do not await it in `apply`.
   *
   * @param options With `partial: true`, the entity is replayed even if some of its events have expired.
   * @throws {TetralogError} `ERR_HISTORY_HIDDEN` if events of the entity have expired, or `ERR_INVALID_ARGUMENT` if
   *   `remove` is not a function.
   * @throws The original error if `remove` or `apply` throws. The rows then stay as they were.
   */
  replay(entity: string, options?: { readonly partial?: boolean | undefined }): Promise<void>
  /**
   * Resolves when the projection is closed, or rejects with the error that stopped it. Such an error also raises the
   * warning `TETRALOG_HANDLER_FAILED`.
   */
  readonly stopped: Promise<void>
  /** Makes the projection keep the process alive until it is closed. This is the default. */
  ref(): this
  /** Allows the process to exit while the projection waits for events. */
  unref(): this
  /**
   * Stops the projection, and rolls back any batch in progress. The database stays open. Call this, or `store.close()`,
   * before you close the database.
   */
  close(): Promise<void>
}
