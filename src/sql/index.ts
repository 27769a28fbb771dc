// The entry 'tetralog/sql': read models in the tables of a SQL database.
import type { Store } from '../../index.js'
import { describe } from '../base/describe.js'
import { invalidArgument } from '../base/errors.js'
import { type OpenTarget, PROJECT_INTO } from '../base/projection-target.js'
import type {
  AnyEvents,
  EventType,
  Filter,
  OneOrMore,
  Own,
  Picked,
  Query,
  RecordedEvent,
  SqlProjection,
  SqlProjectionOptions,
} from '../types/index.js'
import { CheckpointTable } from './checkpoint-table.js'
import { driverFor, type PostgresPool, type SqlAdapter, type SqliteDatabase } from './drivers.js'

export type { SqlFailure, SqlProjection, SqlProjectionOptions } from '../types/index.js'
export type { SqlAdapter }

// biome-ignore lint/suspicious/noExplicitAny: an adapter both takes and passes its connection, so only `any` fits every adapter
export type SqlDatabase = PostgresPool | SqliteDatabase | SqlAdapter<any>

/** The type of `sql` for a database. `pg` declares two forms of `connect()`, and TypeScript would infer from the last. */
export type ConnectionOf<Database> = Database extends SqliteDatabase
  ? Database
  : Database extends SqlAdapter<infer Sql>
    ? Sql
    : Database extends { connect(): Promise<infer Client>; connect(callback: never): void }
      ? Client
      : never

type EventsIn<Events extends EventType, Match> =
  Match extends Query<infer E> ? E : Picked<Own<Events>, Match>

/**
 * Keeps tables up to date with the events that match. Each batch of events is committed in one transaction with its checkpoint, so
 * every event is applied exactly once. Start it in every process: one of them applies the events, and the others stand by.
 *
 * It resolves when `reset` has run for this revision, and waits for a database that is down.
 *
 * @param store The store, opened in any way that may append.
 * @param database A `pg.Pool`, a database of better-sqlite3 or `node:sqlite`, or an adapter.
 * @param options `match` is a filter, a list of filters or a query. Default: all events.
 * @throws {TetralogError} ERR_SUPERSEDED if the tables have a higher revision; ERR_CHECKPOINT_DIVERGED if they were built from
 * another log; ERR_HISTORY_HIDDEN if a rebuild needs expired events; ERR_READ_ONLY, ERR_FORBIDDEN, ERR_INVALID_ARGUMENT. An error
 * of `reset`, or of a database that refuses the connection, is rethrown.
 */
export async function projectInto<
  Database extends SqlDatabase,
  Events extends EventType = AnyEvents,
  // biome-ignore lint/suspicious/noExplicitAny: a query may have been given any event type
  const Match extends OneOrMore<Filter<Own<Events>>> | Query<any> = Filter<Own<Events>>,
>(
  store: Store<Events>,
  database: Database,
  options: SqlProjectionOptions<ConnectionOf<Database>, RecordedEvent<EventsIn<Events, Match>>> & {
    readonly match?: Match | undefined
  },
): Promise<SqlProjection> {
  const start: unknown = Object(store)[PROJECT_INTO]
  if (typeof start !== 'function')
    throw invalidArgument('store', `must be a Store of this package, not ${describe(store)}`)
  const openDriver = driverFor(database)
  const openTarget: OpenTarget<unknown> = (name) => new CheckpointTable(name, openDriver)
  return await start.call(store, openTarget, options)
}
