// The entry 'tetralog/sql': projections into the tables of a SQL database. This folder has the drivers and the SQL
// statements. The projection itself runs inside the store, in `projection/`.

import type { Store } from '../../index.js'
import { describe } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import type {
  AnyEvents,
  EventType,
  Filter,
  MatchingEvents,
  OneOrMore,
  Query,
  RecordedEvent,
  SqlBatchProjectionOptions,
  SqlProjection,
  SqlProjectionOptions,
  StoreEvents,
} from '../types/index.js'
import type { SqlAdapter } from './adapter.js'
import { CheckpointTable } from './checkpoint-table.js'
import { driverFor, type PostgresPool } from './drivers.js'
import type { SqliteDatabase } from './prepared.js'
import { type OpenTarget, PROJECT_INTO } from './statements/target.js'

export type {
  SqlBatchProjectionOptions,
  SqlFailure,
  SqlProjection,
  SqlProjectionOptions,
} from '../types/index.js'
export type { SqlAdapter }

/** A database that {@link projectInto} accepts: a `pg.Pool`, a synchronous SQLite database, or a {@link SqlAdapter}. */
// biome-ignore lint/suspicious/noExplicitAny: an adapter both takes and passes its connection, so only `any` fits every adapter
export type SqlDatabase = PostgresPool | SqliteDatabase | SqlAdapter<any>

/**
 * The type of the `sql` argument that `reset` and `apply` receive: a client of the `pg.Pool`, the SQLite database's
 * type, or the adapter's own type.
 */
export type ConnectionOf<Database> = Database extends SqliteDatabase
  ? Database
  : Database extends SqlAdapter<infer Sql>
    ? Sql
    : // `pg` declares two overloads of `connect()`. Both are listed here, because TypeScript would infer from the last.
      Database extends { connect(): Promise<infer Client>; connect(callback: never): void }
      ? Client
      : never

/** The event types that the option `match` selects. */
type EventsIn<Events extends EventType, Match> =
  Match extends Query<infer E> ? E : MatchingEvents<StoreEvents<Events>, Match>

/**
 * Keeps SQL tables up to date with the log. Each batch of events is committed in one transaction together with its
 * checkpoint, so every event is applied exactly once. The checkpoint is in the table `tetralog_projections`, which this
 * function creates.
 *
 * Start the same projection in every process. One of them applies the events, and the others stand by.
 *
 * @param store The store, which may be embedded, shared, connected or a cluster node. It must be allowed to append,
 *   because the projection keeps its lease there.
 * @param database A `pg.Pool`; a database from better-sqlite3, `node:sqlite` or node-sqlite3-wasm; or a
 *   {@link SqlAdapter}.
 * @param options The projection's name, its functions `reset`, `apply` and `remove`, and the other {@link SqlProjectionOptions}.
 *   `applyBatch` can take the place of `apply`, as {@link SqlBatchProjectionOptions} describes.
 *   The name may have up to 200 letters, digits and any of `_ - . : /`.
 * @returns The projection, once `reset` has run for this revision. If the database is down, the call waits for it,
 *   unless you abort `signal`.
 * @throws {TetralogError} ERR_SUPERSEDED if the tables have a higher revision. ERR_CHECKPOINT_DIVERGED if they were
 *   built from a different log. ERR_HISTORY_HIDDEN if a rebuild needs expired events, unless `partial` is set.
 *   ERR_READ_ONLY for a read-only store. ERR_FORBIDDEN for a read-only or limited token. ERR_INVALID_ARGUMENT for an
 *   invalid argument, a database or adapter that cannot roll back, or a conflicting definition with the same name and revision.
 * @throws The original error if `reset` throws, or if the database rejects the password or a statement at the start.
 *
 * @example
 * ```ts
 * import sqlite from 'node-sqlite3-wasm'
 * import { projectInto } from 'tetralog/sql'
 *
 * const database = new sqlite.Database(':memory:')
 * await using orders = await projectInto(store, database, {
 *   name: 'orders',
 *   match: { fact: 'placed' },
 *   reset: (sql) => sql.exec('DROP TABLE IF EXISTS orders; CREATE TABLE orders (id text)'),
 *   apply: (sql, event) => sql.run('INSERT INTO orders VALUES (?)', [event.entity]),
 *   remove: (sql, entity) => sql.run('DELETE FROM orders WHERE id = ?', [entity]),
 * })
 *
 * const receipt = await store.append({ entity: 'order:1', fact: 'placed' })
 * await orders.upTo(receipt)
 * console.log(database.all('SELECT id FROM orders')) // [ { id: 'order:1' } ]
 * ```
 */
export async function projectInto<
  Database extends SqlDatabase,
  Events extends EventType = AnyEvents,
  // biome-ignore lint/suspicious/noExplicitAny: a query may have been given any event type
  const Match extends OneOrMore<Filter<StoreEvents<Events>>> | Query<any> = Filter<
    StoreEvents<Events>
  >,
>(
  store: Store<Events>,
  database: Database,
  options: (
    | SqlProjectionOptions<ConnectionOf<Database>, RecordedEvent<EventsIn<Events, Match>>>
    | SqlBatchProjectionOptions<ConnectionOf<Database>, RecordedEvent<EventsIn<Events, Match>>>
  ) & {
    /** The events to apply: a filter, a list of filters or a query, as for `subscribe()`. Default: all events. */
    readonly match?: Match | undefined
  },
): Promise<SqlProjection> {
  const start: unknown = Object(store)[PROJECT_INTO]
  if (typeof start !== 'function')
    throw invalidArgument('store', `must be a Store of this package, not ${describe(store)}`)
  const openDriver = driverFor(database)
  const openTarget: OpenTarget<unknown> = (name, match, onFault) =>
    new CheckpointTable(name, match, openDriver, onFault)
  return await start.call(store, openTarget, options)
}
