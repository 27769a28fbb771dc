// Runs statements with the journal's settings, and leaves none on a connection that a pooler shares with other clients.
import type pg from 'pg'

export type Row = readonly (string | null)[]
export type Value = string | Buffer

export interface Statement {
  /** It is prepared under this name, on a connection of the journal's own. */
  readonly name?: string
  readonly text: string
  readonly values?: Value[]
}

export interface Result {
  /** The rows of the statement, as text. */
  readonly rows: Row[]
  /** Whether it was committed, and the one after it has failed. */
  readonly hasAfterFailed: boolean
}

export interface PostgresSession {
  /** Whether a pooler is between, which may run each transaction on another server connection. */
  readonly isPooled: boolean
  /** Runs a statement in a transaction of its own, and `after` in the next one, all in one round trip. Calls must not overlap. */
  run(statement: Statement, after?: Statement): Promise<Result>
}

/**
 * The lock timeout ends puts that wait behind one whose standby is down: each would keep a process of the server. Plans have
 * to use the index also while the statistics say that the table is empty.
 */
const settings = (isLocal: boolean) => `
  SELECT set_config('lock_timeout', '3000', ${isLocal}), set_config('client_min_messages', 'warning', ${isLocal}),
    set_config('enable_seqscan', 'off', ${isLocal}), set_config('enable_bitmapscan', 'off', ${isLocal}),
    set_config('jit', 'off', ${isLocal}),
    set_config('synchronous_commit', CASE current_setting('synchronous_commit') WHEN 'remote_apply' THEN 'remote_apply' ELSE 'on' END, ${isLocal})`

const BEGIN = { name: 'tetralog_start', text: 'BEGIN ISOLATION LEVEL READ COMMITTED' }
const COMMIT = { name: 'tetralog_commit', text: 'COMMIT' }
const LOCAL_SETTINGS = { text: settings(true) }

/** The name is not sent in the handshake, because PgBouncer would pass it on to clients that have none. */
const SESSION = `
  SET default_transaction_isolation = 'read committed'; ${settings(false)};
  SELECT set_config('application_name', 'tetralog', false) WHERE current_setting('application_name') = ''`

/** Several statements in one round trip. `pg` calls these methods, as it does for a cursor. */
class Batch implements pg.Submittable {
  /** `pg` wraps it for its option `query_timeout`. */
  callback: (error?: Error) => void = () => {}
  /** The rows of each statement that has completed, and of the next one. */
  readonly rows: Row[][] = [[]]
  readonly #statements: readonly Statement[]
  readonly #prepared: Set<string> | undefined

  /** Without `prepared`, no statement gets a name. */
  constructor(statements: readonly Statement[], prepared: Set<string> | undefined) {
    this.#statements = statements
    this.#prepared = prepared
  }

  submit(connection: pg.Connection): void {
    connection.stream.cork()
    for (const { name: given = '', text, values = [] } of this.#statements) {
      const name = this.#prepared === undefined ? '' : given
      if (!this.#prepared?.has(name)) connection.parse({ name, text, types: [] }, true)
      if (name !== '') this.#prepared?.add(name)
      connection.bind({ statement: name, values }, true)
      connection.execute({}, true)
    }
    connection.sync()
    connection.stream.uncork()
  }

  handleDataRow({ fields }: { readonly fields: Row }): void {
    this.rows.at(-1)?.push(fields)
  }

  handleCommandComplete(): void {
    this.rows.push([])
  }

  handleError(error: Error): void {
    this.callback(error)
  }

  handleReadyForQuery(): void {
    this.callback()
  }
}

/** `backend` is the result of `pg_backend_pid()`. A pooler announces an id of its own in the handshake. */
export async function sessionOf(client: pg.Client, backend: string): Promise<PostgresSession> {
  const isPooled = Number(backend) !== (client as { processID?: number }).processID
  // Otherwise the server's session ends with this connection, so settings and plans are made once.
  const prepared = isPooled ? undefined : new Set<string>()
  if (!isPooled) await client.query(SESSION)
  const run: PostgresSession['run'] = (statement, after) =>
    new Promise((resolve, reject) => {
      const preamble = isPooled ? [BEGIN, LOCAL_SETTINGS] : after ? [BEGIN] : []
      const own = preamble.length > 0 ? [...preamble, statement, COMMIT] : [statement]
      const batch = new Batch(after ? [...own, after] : own, prepared)
      batch.callback = (error) => {
        const isCommitted = after !== undefined && batch.rows.length > own.length
        const rows = batch.rows[preamble.length] ?? []
        if (!error || isCommitted) return resolve({ rows, hasAfterFailed: Boolean(error) })
        if (!isPooled) return reject(error)
        // The pooler gets its server connection back when the transaction has ended.
        const fail = () => reject(error)
        client.query('ROLLBACK').then(fail, fail)
      }
      client.query(batch)
    })
  return { isPooled, run }
}
