// Runs transactions with each kind of database that `projectInto()` accepts. No driver is imported: each is recognised
// by its methods.
import { describe, messageOf } from '../base/describe.js'
import { invalidArgument } from '../base/errors.js'
import { Mutex } from '../base/loop/mutex.js'
import type { Steps } from '../base/projection-target.js'
import { isThenable } from '../base/thenable.js'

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
 * The parts of a synchronous SQLite database that a projection uses. better-sqlite3, `node:sqlite` and
 * node-sqlite3-wasm all have them.
 */
export interface SqliteDatabase {
  readonly inTransaction?: boolean
  readonly isTransaction?: boolean
  exec(text: string): unknown
  prepare(text: string): {
    all(): unknown[]
    setReturnArrays?(isOn: false): unknown
    finalize?(): unknown
  }
}

/**
 * Lets {@link projectInto} use any other SQL driver, or a query builder.
 *
 * @typeParam Sql The connection or transaction object that `reset` and `apply` receive.
 */
export interface SqlAdapter<Sql> {
  /**
   * Runs `work` in a new transaction. If `work` resolves, this must commit. If it rejects, this must roll back and
   * reject too.
   */
  transaction(work: (sql: Sql) => Promise<void>): Promise<unknown>
  /**
   * Runs a statement without parameters in the transaction `sql`. For a `SELECT`, it must return the rows as an array
   * of objects.
   */
  query(sql: Sql, text: string): Promise<unknown>
}

export interface Driver<Sql> {
  /** Returns the rows of a `SELECT`, or a promise of them. */
  query(sql: Sql, text: string): unknown
  /** Runs steps on one connection. For 'write', they run in a transaction. */
  run<T>(access: 'read' | 'write', steps: (sql: Sql) => Steps<T>): Promise<T>
  isClosed(): boolean
  close(): void
}

/**
 * Validates the database argument, and returns a function that creates its driver. The database is not used until then.
 */
export function driverFor(database: unknown): () => Driver<unknown> {
  const has = (...methods: string[]): boolean =>
    methods.every((name) => typeof Object(database)[name] === 'function')
  if (has('connect', 'on') && 'totalCount' in (database as object))
    return () => postgresDriver(database as PostgresPool)
  // The package sqlite3 has these methods too, but takes callbacks.
  if (has('exec', 'prepare') && !has('parallelize'))
    return () => sqliteDriver(database as SqliteDatabase)
  if (has('transaction', 'query')) return () => adapterDriver(database as SqlAdapter<unknown>)
  const given = has('connect', 'query') ? 'a single client' : describe(database)
  throw invalidArgument(
    'database',
    `must be a pg.Pool, a database of better-sqlite3 or node:sqlite, or an adapter, not ${given}. For a query builder, write an adapter with transaction() and query(), as docs/guides/sql.md shows`,
  )
}

/** The SQLSTATE codes for a lost connection, a shutdown, a failover, exhausted resources and lock conflicts. */
const OUTAGE_STATE = /^(?:080\w\w|40\w{3}|53\w{3}|57P0\w|25006|25P03|55P03)$/
/** The corresponding codes of the operating system, SQLite and MySQL. */
const OUTAGE_CODE =
  /^(?:ECONN\w+|E(?:HOST|NET)\w+|EPIPE|ETIMEDOUT|ENOTFOUND|EAI_AGAIN|SQLITE_(?:BUSY|LOCKED|FULL)\w*|PROTOCOL_CONNECTION_LOST)$/
/** The corresponding errors of pg and SQLite that have no code, and the one that `sqliteDriver()` throws. */
const OUTAGE_MESSAGE =
  /^Connection terminated|^Client has encountered a connection error|^Query read timeout|^timeout (?:expired|exceeded when trying to connect)|^database is locked|^The connection is busy/
/**
 * PgBouncer uses one code for all its errors. Those that match `refusal` are configuration errors, and the rest are
 * outages.
 */
const POOLER = { code: '08P01', refusal: /authentication|no such|not allowed|SSL required/i }

/** Whether an error means that the database is down or busy, rather than that it has rejected a statement. */
export function isOutage(error: unknown): boolean {
  // Query builders wrap the errors of their driver.
  return [error, Object(error).cause].some((one) => {
    const { code, syscall } = Object(one)
    if (code === POOLER.code) return !POOLER.refusal.test(messageOf(one))
    return (
      syscall === 'connect' ||
      OUTAGE_STATE.test(code) ||
      OUTAGE_CODE.test(code) ||
      OUTAGE_MESSAGE.test(messageOf(one))
    )
  })
}

/** Without this check, a forgotten `execute()` in Kysely would skip every event silently. */
function refuseUnsentQuery(result: unknown): unknown {
  if (typeof (result as { toOperationNode?: unknown } | undefined)?.toOperationNode !== 'function')
    return result
  throw invalidArgument(
    'options',
    'has a function that returned a query without running it: call its execute()',
  )
}

/**
 * Runs steps, and awaits only those results that are promises. With a synchronous driver, a whole transaction therefore
 * runs without interruption.
 */
async function drive<T>(steps: Steps<T>): Promise<T> {
  let step = steps.next()
  try {
    while (!step.done) {
      const { value } = step
      step = steps.next(isThenable(value) ? await value : refuseUnsentQuery(value))
    }
    return step.value
  } finally {
    // If an awaited step rejected, this runs the generator's `finally` blocks.
    steps.return(undefined as T)
  }
}

/**
 * Without the timeout, a frozen process would keep its row locks for ever, and block its successor. `SET LOCAL` lasts
 * for one transaction, so it is safe behind PgBouncer.
 */
const BEGIN = "BEGIN; SET LOCAL idle_in_transaction_session_timeout = '10s'"

/** pg emits an error for each lost connection, which would end the process if there were no listener. */
const ignore = (): void => {}
const guarded = new WeakSet<PostgresPool>()

function postgresDriver(pool: PostgresPool): Driver<PostgresClient> {
  if (!guarded.has(pool)) pool.on('error', ignore)
  guarded.add(pool)
  let inUse: PostgresClient | undefined
  const release = (destroy: boolean): void => {
    if (!destroy) inUse?.off('error', ignore)
    inUse?.release(destroy)
    inUse = undefined
  }
  return {
    query: async (client, text) => (await client.query(text)).rows,
    async run(access, steps) {
      const client = await pool.connect()
      client.on('error', ignore)
      inUse = client
      let isUsable = true
      try {
        if (access === 'write') await client.query(BEGIN)
        const result = await drive(steps(client))
        if (access === 'write') await client.query('COMMIT')
        return result
      } catch (error) {
        isUsable = !isOutage(error)
        if (isUsable && access === 'write')
          await client.query('ROLLBACK').catch(() => (isUsable = false))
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

function sqliteDriver(database: SqliteDatabase): Driver<SqliteDatabase> {
  const mutex = turns.get(database) ?? new Mutex()
  turns.set(database, mutex)
  /** Undefined in early versions of `node:sqlite`, which do not report this. */
  const hasTransaction = (): boolean | undefined => database.inTransaction ?? database.isTransaction
  function* inTransaction<T>(steps: Steps<T>): Steps<T> {
    if (hasTransaction() === true)
      throw new Error('The connection is busy with a transaction of the program.')
    database.exec('BEGIN IMMEDIATE')
    let isCommitted = false
    try {
      let step = steps.next()
      while (!step.done) {
        const result = yield step.value
        // Outside a transaction, later statements would be committed immediately, and again on each retry.
        if (hasTransaction() === false)
          throw new Error(
            'The transaction ended early, through a COMMIT or an error that was caught.',
          )
        step = steps.next(result)
      }
      database.exec('COMMIT')
      isCommitted = true
      return step.value
    } finally {
      try {
        if (!isCommitted) database.exec('ROLLBACK')
      } catch {
        // SQLite has already rolled back after some errors.
      }
    }
  }
  return {
    query(_, text) {
      if (!text.startsWith('SELECT')) return database.exec(text)
      const statement = database.prepare(text)
      try {
        statement.setReturnArrays?.(false)
        return statement.all()
      } finally {
        statement.finalize?.()
      }
    },
    run: (access, steps) =>
      mutex.run(() => drive(access === 'write' ? inTransaction(steps(database)) : steps(database))),
    isClosed: () => ['open', 'isOpen'].some((name) => Reflect.get(database, name) === false),
    // Do not roll back here. An async `apply` may still be running, and its next statement would be committed
    // immediately.
    close() {},
  }
}

function adapterDriver<Sql>(adapter: SqlAdapter<Sql>): Driver<Sql> {
  return {
    query: (sql, text) => adapter.query(sql, text),
    async run<T>(_: unknown, steps: (sql: Sql) => Steps<T>) {
      let outcome: { readonly result: T } | undefined
      await adapter.transaction(async (sql) => {
        outcome = { result: await drive(steps(sql)) }
      })
      if (outcome !== undefined) return outcome.result
      throw invalidArgument(
        'database.transaction',
        'must await its argument, and reject if that rejects',
      )
    },
    isClosed: () => false,
    close() {},
  }
}
