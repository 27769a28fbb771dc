// Runs transactions with each kind of database that `projectInto()` accepts. No driver is imported: each is recognised
// by its methods.

import { describe } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import { Mutex } from '../core/loop/mutex.js'
import { adapterDriver, type SqlAdapter } from './adapter.js'
import { isOutage } from './outages.js'
import { PreparedStatements, type SqliteDatabase } from './prepared.js'
import type { Steps } from './statements/target.js'
import type { SqlDriver } from './steps.js'
import { drive, type Row } from './steps.js'

/** The parts of a `pg` connection that a projection uses. */
export interface PostgresClient {
  query(text: string): Promise<{ readonly rows: readonly unknown[] }>
  release(destroy?: boolean): void
  on(event: 'error', listener: () => void): unknown
  off(event: 'error', listener: () => void): unknown
}

/** The parts of a `pg.Pool` that a projection uses. */
export interface PostgresPool extends Pick<PostgresClient, 'on'> {
  readonly totalCount: number
  readonly ending?: boolean
  connect(): Promise<PostgresClient>
}

/**
 * Validates the database argument, and returns a function that creates its driver. The database is not used until then.
 */
export function driverFor(database: unknown): () => SqlDriver<unknown> {
  const has = (...methods: string[]): boolean =>
    methods.every((name) => typeof Object(database)[name] === 'function')
  if (has('connect', 'on') && 'totalCount' in (database as object))
    return () => postgresDriver(database as PostgresPool)
  // The package sqlite3 has these methods too, but takes callbacks.
  if (has('exec', 'prepare') && !has('parallelize'))
    return () => sqliteDriver(database as SqliteDatabase)
  if (has('transaction', 'query')) return () => adapterDriver(database as SqlAdapter<unknown>)
  if (has('transaction') && typeof Object(database).$client?.prepare === 'function')
    throw invalidArgument(
      'database',
      "is a Drizzle database for SQLite: pass the driver's database, db.$client, and use drizzle({ client: sql }) in reset and apply, as docs/guides/sql.md shows",
    )
  const given = has('connect', 'query') ? 'a single client' : describe(database)
  throw invalidArgument(
    'database',
    `must be a pg.Pool, a database of better-sqlite3 or node:sqlite, or an adapter, not ${given}. For a query builder, write an adapter with transaction() and query(), as docs/guides/sql.md shows`,
  )
}

/**
 * Without the timeout, a frozen process would keep its row locks for ever, and block its successor. `SET LOCAL` lasts
 * for one transaction, so it is safe behind PgBouncer.
 */
const BEGIN = "BEGIN; SET LOCAL idle_in_transaction_session_timeout = '10s'"

/** pg emits an error for each lost connection, which would end the process if there were no listener. */
const ignore = (): void => {}
const hasListener = new WeakSet<PostgresPool>()

function postgresDriver(pool: PostgresPool): SqlDriver<PostgresClient> {
  if (!hasListener.has(pool)) pool.on('error', ignore)
  hasListener.add(pool)
  let inUse: PostgresClient | undefined
  /** A transaction begins with its first statement and may end with its last, which saves two round trips. */
  let transaction: 'wanted' | 'open' | undefined
  async function query(client: PostgresClient, text: string) {
    if (transaction !== 'wanted') return (await client.query(text)).rows
    transaction = 'open'
    // pg returns a result for each statement.
    return [await client.query(`${BEGIN}; ${text}`)].flat().at(-1)?.rows
  }
  const release = (destroy: boolean): void => {
    if (!destroy) inUse?.off('error', ignore)
    inUse?.release(destroy)
    inUse = undefined
  }
  return {
    kind: 'postgres',
    query,
    async commitWith(client, text) {
      await query(client, `${text}; COMMIT`)
      transaction = undefined
    },
    async run(access, steps) {
      const client = await pool.connect()
      client.on('error', ignore)
      inUse = client
      let isUsable = true
      try {
        transaction = access === 'write' ? 'wanted' : undefined
        const result = await drive(steps(client))
        if (transaction !== undefined) await client.query('COMMIT')
        return result
      } catch (error) {
        // A failed transaction retires its `sql`, so the session state that the program knows by that object goes too.
        isUsable = access === 'read' && !isOutage(error)
        if (access === 'write' && !isOutage(error)) await client.query('ROLLBACK').catch(ignore)
        throw error
      } finally {
        release(!isUsable)
      }
    },
    isClosed: () => pool.ending === true,
    close: () => release(true),
  }
}

/** A SQLite database is one connection, so the projections that share it take turns. */
const turns = new WeakMap<SqliteDatabase, Mutex>()

function sqliteDriver(database: SqliteDatabase): SqlDriver<SqliteDatabase> {
  const mutex = turns.getOrInsertComputed(database, () => new Mutex())
  const hasTransaction = (): boolean | undefined => database.inTransaction ?? database.isTransaction
  const statements = new PreparedStatements(database)
  const all = (text: string): Row[] => statements.all(text)
  function* inTransaction<T>(steps: Steps<T>): Steps<T> {
    if (hasTransaction() === true)
      throw new Error('The connection is busy with a transaction of the program.')
    database.exec('BEGIN IMMEDIATE')
    let isCommitted = false
    try {
      const result = yield* steps
      database.exec('COMMIT')
      isCommitted = true
      return result
    } finally {
      try {
        if (!isCommitted) database.exec('ROLLBACK')
      } catch {
        // SQLite has already rolled back after some errors.
      }
    }
  }
  function* run<T>(access: 'read' | 'write', steps: Steps<T>): Steps<T> {
    try {
      return yield* access === 'write' ? inTransaction(steps) : steps
    } finally {
      statements.rest()
    }
  }
  return {
    kind: 'sqlite',
    query: (_, text) => (text.startsWith('SELECT') ? all(text) : database.exec(text)),
    hasEnded: () => hasTransaction() === false,
    call: (method, args) => statements.call(method, args),
    changes: () => Number(all('SELECT total_changes() AS count')[0]?.count),
    checkJournal() {
      const mode = all('PRAGMA journal_mode')[0]?.journal_mode
      if (mode === 'off')
        throw invalidArgument('database', 'cannot roll back with journal_mode = OFF: use WAL')
      if (mode === 'wal' || !all('PRAGMA database_list')[0]?.file) return
      // node-sqlite3-wasm ignores the rollback journal that a kill leaves.
      const { isWasm } = statements
      if (isWasm || mode === 'memory')
        throw invalidArgument(
          'database',
          `is a SQLite file in which a kill can leave half a transaction: first call exec('${isWasm ? 'PRAGMA locking_mode = EXCLUSIVE; ' : ''}PRAGMA journal_mode = WAL')`,
        )
    },
    run: (access, steps) => mutex.run(() => drive(run(access, steps(database)))),
    isClosed: () => ['open', 'isOpen'].some((name) => Reflect.get(database, name) === false),
    // Do not roll back here. An async `apply` may still be running, and its next statement would be committed
    // immediately.
    close() {},
  }
}
