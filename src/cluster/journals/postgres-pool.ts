// Begins transactions on the program's pool, and refuses a pool through which they could not commit safely.
import type pg from 'pg'
import { describe } from '../../core/errors/describe.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { now } from '../../core/loop/platform.js'
import type { JournalTransaction, JournalTransactions } from '../interface/journal-transactions.js'
import { isBehindPooler, runBatch, type Statement, type TextRow } from './postgres-session.js'
import {
  insertInto,
  misuse,
  PostgresTransaction,
  transactionFailed,
} from './postgres-transaction.js'

/** Tells a database from its copies and standbys, in which an entry could be inserted too. */
const IDENTITY = `current_database() || ' ' || extract(epoch FROM pg_postmaster_start_time())`

/** Runs on a connection of the journal. The pool may have another `search_path`, so the table's name includes its schema. */
export const DESCRIBE_DATABASE = `
  SELECT ${IDENTITY}, format('%s.%I', relnamespace::regnamespace, relname), EXISTS (SELECT FROM pg_trigger WHERE tgdeferrable)
  FROM pg_class WHERE oid = 'tetralog_journal'::regclass AND $1::text IS NOT NULL`

/**
 * The query takes a snapshot, after which the isolation level cannot be changed. Without the timeout, a frozen process
 * would keep its row locks for ever.
 */
const BEGIN: readonly Statement[] = [
  { text: 'BEGIN ISOLATION LEVEL READ COMMITTED' },
  {
    name: 'tetralog_transaction',
    text: `
      SELECT ${IDENTITY}, pg_backend_pid(), current_setting('role'),
        CASE current_setting('idle_in_transaction_session_timeout')
          WHEN '0' THEN set_config('idle_in_transaction_session_timeout', '10s', true) END`,
  },
]

const NOT_PREPARED = '26000'
/** How often a busy store looks for new deferrable constraints. */
const DESCRIBE_MS = 2000

/** What transactions need from the journal's own connections. */
export interface PoolOwner {
  readonly name: string
  /** Returns the row of `DESCRIBE_DATABASE`. */
  describe(): Promise<TextRow | undefined>
  /** The result of `poolerPoolOf()` for the journal's connections, if they go through a pooler. */
  poolerPool(): string | undefined
  /** Records the result of a put, so that other nodes get their hint. */
  notePut(isStored: boolean): void
}

interface Database {
  readonly identity: string
  readonly insert: Statement
  readonly mayDefer: boolean
}

/** A pooler has one pool for each user and database. The host is left out, because it may have several names. */
export const poolerPoolOf = ({ port, user, database }: pg.Client): string =>
  [port, user, database].join()

/** The statements that are prepared on each direct connection. Several journals may share a pool. */
const preparedOn = new WeakMap<pg.PoolClient, Set<string>>()
const hasListener = new WeakSet<pg.Pool>()
const ignore = (): void => {}

export function checkedPool(pool: unknown): pg.Pool | undefined {
  if (pool === undefined) return undefined
  const { connect, query, options } = Object(pool)
  if (typeof connect !== 'function' || !('totalCount' in Object(pool))) {
    // Never quote a string, because it may be a URL with a password.
    const given =
      typeof pool === 'string' ? 'a string' : query && connect ? 'a single client' : describe(pool)
    throw invalidArgument('settings.pool', `must be a pg.Pool, not ${given}`)
  }
  if (options?.pipeline)
    throw invalidArgument(
      'settings.pool',
      'cannot have the option pipeline: create another pool for transactions',
    )
  return pool as pg.Pool
}

export class PoolTransactions implements JournalTransactions {
  readonly #pool: pg.Pool | undefined
  readonly #owner: PoolOwner
  #database: Database | undefined
  #describing: Promise<Database> | undefined
  #describedAt = 0
  /** Cleared if the program discards prepared statements. */
  #mayPrepare = true

  constructor(pool: pg.Pool | undefined, owner: PoolOwner) {
    this.#pool = pool
    this.#owner = owner
  }

  async begin(): Promise<JournalTransaction> {
    const pool = this.#pool
    if (pool === undefined)
      throw misuse('needs connections of its own: pass a pg.Pool to postgresJournal() as pool')
    // pg emits an error for each idle connection that is lost, which would end the process if there were no listener.
    if (!hasListener.has(pool)) pool.on('error', ignore)
    hasListener.add(pool)
    const database = this.#database ?? (await this.#describe())
    if (now() - this.#describedAt > DESCRIBE_MS) this.#describe().catch(ignore)
    const client = await pool.connect().catch((error: unknown) => {
      throw transactionFailed("The journal's pool has given no connection", error)
    })
    client.on('error', ignore)
    try {
      const transaction = await this.#beginOn(client, database)
      client.off('error', ignore)
      if (transaction !== undefined) return transaction
    } catch (error) {
      client.release(true)
      throw error
    }
    this.#mayPrepare = false
    client.release(true)
    return this.begin()
  }

  /** Returns undefined if the connection has lost its prepared statements. */
  async #beginOn(client: pg.PoolClient, known: Database): Promise<JournalTransaction | undefined> {
    if (!('connection' in client))
      throw misuse('cannot use a pool of pg-native: pass an ordinary pg.Pool to postgresJournal()')
    const prepared = this.#mayPrepare ? preparedOn.get(client) : undefined
    const { error, rows } = await runBatch(client, BEGIN, prepared)
    if (prepared !== undefined && Object(error).code === NOT_PREPARED) return undefined
    if (error !== undefined) throw transactionFailed('The transaction could not begin', error)
    const [identity, backend, role] = rows.flat(2) as [string, string, string]
    const { name, notePut, poolerPool } = this.#owner
    if (!isBehindPooler(client, backend)) preparedOn.getOrInsertComputed(client, () => new Set())
    else if (poolerPool() === poolerPoolOf(client as unknown as pg.Client))
      // Waiting transactions would hold all server connections, while the node needs one to catch up.
      throw misuse(
        "shares a pooler's connections with the journal, which can deadlock: give the journal the database's direct address, or a user of its own",
      )
    const { insert, mayDefer } = identity === known.identity ? known : await this.#confirm(client)
    return new PostgresTransaction(client, role, prepared, {
      name,
      insert,
      mayDefer,
      notePut,
    })
  }

  /** Compares the databases again, because the server may have been restarted or replaced. */
  async #confirm(client: pg.PoolClient): Promise<Database> {
    await this.#describing?.catch(ignore)
    const database = await this.#describe()
    const { error, rows } = await runBatch(client, [{ text: `SELECT ${IDENTITY}` }], undefined)
    if (error !== undefined) throw transactionFailed('The transaction could not begin', error)
    if (rows[0]?.[0]?.[0] === database.identity) return database
    throw misuse(
      "got a connection to another server or database than the journal's: give the pool the address of the same database, on its primary",
    )
  }

  #describe(): Promise<Database> {
    this.#describedAt = now()
    this.#describing ??= this.#owner
      .describe()
      .then(
        (row) => {
          const [identity, table, mayDefer] = row as readonly [string, string, string]
          this.#database = { identity, insert: insertInto(table), mayDefer: mayDefer === 't' }
          return this.#database
        },
        (error: unknown) => {
          throw transactionFailed('The journal is unavailable', error)
        },
      )
      .finally(() => {
        this.#describing = undefined
      })
    return this.#describing
  }
}
