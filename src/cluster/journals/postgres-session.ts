// Runs SQL statements with the journal's settings. Behind a pooler the settings last for one transaction, so that they
// do not leak to other clients of the same server connection.
import type pg from 'pg'

export type TextRow = readonly (string | null)[]
export type Value = string | Buffer

export interface Statement {
  /** The name under which the statement is prepared. It is ignored behind a pooler. */
  readonly name?: string
  readonly text: string
  readonly values?: Value[]
}

export interface Result {
  /** The rows of the statement, as text. */
  readonly rows: TextRow[]
  /** What the statement has sent, if it was a `COPY`. */
  readonly copied: readonly Buffer[]
  /** Whether the statement was committed, but the `after` statement failed. */
  readonly hasAfterFailed: boolean
}

export interface PostgresSession {
  /** Whether the connection goes through a pooler, which may run each transaction on a different server connection. */
  readonly isPooled: boolean
  /** Runs `statement` in one transaction and `after` in the next, in a single round trip. Calls must not overlap. */
  run(statement: Statement, after?: Statement): Promise<Result>
}

/**
 * The lock timeout ends puts that are queued behind a commit whose standby is down, since each would occupy a server
 * process. Scans are disabled so that plans use the index even while the statistics say that the table is empty.
 */
export const journalSettings = (isLocal: boolean) => `
  SELECT set_config('lock_timeout', '3000', ${isLocal}), set_config('client_min_messages', 'warning', ${isLocal}),
    set_config('enable_seqscan', 'off', ${isLocal}), set_config('enable_bitmapscan', 'off', ${isLocal}),
    set_config('jit', 'off', ${isLocal}),
    set_config('synchronous_commit', CASE current_setting('synchronous_commit') WHEN 'remote_apply' THEN 'remote_apply' ELSE 'on' END, ${isLocal})`

const BEGIN = { name: 'tetralog_start', text: 'BEGIN ISOLATION LEVEL READ COMMITTED' }
const COMMIT = { name: 'tetralog_commit', text: 'COMMIT' }
const LOCAL_SETTINGS = { text: journalSettings(true) }

/**
 * The application name is set here, because PgBouncer would pass a name from the handshake on to clients that have
 * none.
 */
const SESSION = `
  SET default_transaction_isolation = 'read committed'; ${journalSettings(false)};
  SELECT set_config('application_name', 'tetralog', false) WHERE current_setting('application_name') = ''`

/** Sends several statements in one round trip. `pg` calls these methods, as it does those of a cursor. */
class Batch implements pg.Submittable {
  /** `pg` wraps this callback to implement its option `query_timeout`. */
  callback: (error?: Error) => void = () => {}
  /** The rows of each completed statement, followed by those of the running one. */
  readonly rows: TextRow[][] = [[]]
  readonly copied: Buffer[] = []
  readonly #statements: readonly Statement[]
  readonly #prepared: Set<string> | undefined

  /** `prepared` has the statements already prepared on this connection. Without it, all statements are unnamed. */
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

  handleDataRow({ fields }: { readonly fields: TextRow }): void {
    this.rows.at(-1)?.push(fields)
  }

  /** `pg` reuses the memory of the chunk. */
  handleCopyData({ chunk }: { readonly chunk: Buffer }): void {
    this.copied.push(Buffer.from(chunk))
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

export interface BatchResult {
  readonly error: Error | undefined
  /** The number of statements that have completed. After an error, the server skips the rest. */
  readonly done: number
  readonly rows: readonly TextRow[][]
}

/** Sends statements in one round trip, and never rejects. After an error, `prepared` may list those that were skipped. */
export function runBatch(
  client: pg.ClientBase,
  statements: readonly Statement[],
  prepared: Set<string> | undefined,
): Promise<BatchResult> {
  return new Promise((resolve) => {
    const batch = new Batch(statements, prepared)
    batch.callback = (error) =>
      resolve({ error: error ?? undefined, done: batch.rows.length - 1, rows: batch.rows })
    client.query(batch)
  })
}

export const bufferOf = (bytes: Uint8Array): Buffer =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)

/**
 * `backend` is the result of `pg_backend_pid()`. A pooler is detected because it announces a different id in the
 * handshake.
 */
export const isBehindPooler = (client: pg.ClientBase, backend: string): boolean =>
  Number(backend) !== (client as { processID?: number }).processID

export async function sessionOf(client: pg.Client, backend: string): Promise<PostgresSession> {
  const isPooled = isBehindPooler(client, backend)
  // Without a pooler the server session belongs to this connection, so settings and prepared statements can stay in it.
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
        if (!error || isCommitted)
          return resolve({ rows, copied: batch.copied, hasAfterFailed: Boolean(error) })
        if (!isPooled) return reject(error)
        // End the transaction, so that the pooler can reuse its server connection.
        const fail = () => reject(error)
        client.query('ROLLBACK').then(fail, fail)
      }
      client.query(batch)
    })
  return { isPooled, run }
}
