// Projections into SQL databases.
import type { EventType, RecordedEvent } from './events.js'
import type { ProjectOptions } from './folds.js'

/** An attempt that has failed, and will be repeated. */
export interface SqlFailure<Event = RecordedEvent> {
  /** The event at which `apply` failed. It is undefined if something else failed, such as the connection or the commit. */
  readonly event: Event | undefined
  /** The number of failures in a row, from 1. */
  readonly attempt: number
  readonly error: unknown
}

/** `Sql` is the driver's connection, inside a transaction. */
export interface SqlProjectionOptions<Sql, Event = RecordedEvent<EventType>> {
  /** Identifies the projection in its database: up to 200 letters, digits, and any of `_ - . : /`. */
  readonly name: string
  /** Raise it when `match`, `reset` or `apply` changes, and the tables are rebuilt. Default: 1. */
  readonly revision?: number | undefined
  /** Drops and creates the tables. It runs once for each revision, in a transaction. */
  readonly reset: (sql: Sql) => unknown
  /** Writes one event to the tables. It must return or await its queries. If it throws, the transaction is rolled back and retried. */
  readonly apply: (sql: Sql, event: Event) => unknown
  /** Allows tables that lack expired events. By default, the projection stops with ERR_HISTORY_HIDDEN. */
  readonly partial?: boolean | undefined
  /** Called until the events that were stored at the start are in the tables. `events` counts those that this process has applied. */
  readonly onProgress?: ProjectOptions['onProgress']
  /** Called after each failed attempt. Without it, a failure raises a warning. */
  readonly onRetry?: ((failure: SqlFailure<Event>) => void) | undefined
  /** Closes the projection on an abort. While it waits for the database at its start, `projectInto()` rejects instead. */
  readonly signal?: AbortSignal | undefined
}

/** Tables that follow the log. */
export interface SqlProjection extends AsyncDisposable {
  /** Its name in `store.consumers`: the projection's name, `@`, and the id that the database keeps for it. */
  readonly consumer: string
  /** Whether this process applies the events. The others are on standby. */
  readonly active: boolean
  /** The tables contain everything that matches up to this position, as far as this process knows. */
  readonly position: number
  /** Whether it is active, and was caught up at the last check of the log. */
  readonly live: boolean
  /**
   * Resolves when the tables contain everything up to a position; default: the current head. It works in every process, and waits
   * through retries and outages.
   */
  upTo(position?: number): Promise<void>
  /** Resolves when the projection is closed. Rejects with the error that stopped it. */
  readonly stopped: Promise<void>
  /** Lets the projection keep the process alive until it is closed. This is the default, until `unref()`. */
  ref(): this
  /** Lets the process end while the projection waits for events. */
  unref(): this
  /** Stops it, and rolls back a batch that is under way. The database stays open. */
  close(): Promise<void>
}
