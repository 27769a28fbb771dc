// Runs statements with the journal's settings, and leaves none on a connection that a pooler shares with other clients.
import type pg from 'pg'

export type Row = readonly (string | null)[]
export type Value = string | Buffer

export interface Statement {
  readonly name: string
  readonly text: string
}

export interface PostgresSession {
  /** Whether a pooler is between, which may run each transaction on another server connection. */
  readonly isPooled: boolean
  /** Runs a statement in a transaction of its own, and returns its rows as text. Calls must not overlap. */
  run(statement: Statement, values: Value[]): Promise<Row[]>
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

const PREAMBLE = ['BEGIN ISOLATION LEVEL READ COMMITTED', settings(true)]

/** The name is not sent in the handshake, because PgBouncer would pass it on to clients that have none. */
const SESSION = `
  SET default_transaction_isolation = 'read committed'; ${settings(false)};
  SELECT set_config('application_name', 'tetralog', false) WHERE current_setting('application_name') = ''`

/** A whole transaction in one round trip, without named statements. `pg` calls these methods, as it does for a cursor. */
class Transaction implements pg.Submittable {
  /** `pg` wraps it for its option `query_timeout`. */
  callback: (error: Error | undefined, rows?: Row[]) => void
  readonly #text: string
  readonly #values: Value[]
  readonly #rows: Row[] = []
  #completed = 0

  constructor(text: string, values: Value[], callback: Transaction['callback']) {
    this.#text = text
    this.#values = values
    this.callback = callback
  }

  submit(connection: pg.Connection): void {
    const send = (text: string, values: Value[] = []) => {
      connection.parse({ name: '', text, types: [] }, true)
      connection.bind({ values }, true)
      connection.execute({}, true)
    }
    connection.stream.cork()
    for (const text of PREAMBLE) send(text)
    send(this.#text, this.#values)
    send('COMMIT')
    connection.sync()
    connection.stream.uncork()
  }

  handleDataRow({ fields }: { readonly fields: Row }): void {
    if (this.#completed === PREAMBLE.length) this.#rows.push(fields)
  }

  handleCommandComplete(): void {
    this.#completed++
  }

  handleError(error: Error): void {
    this.callback(error)
  }

  handleReadyForQuery(): void {
    this.callback(undefined, this.#rows)
  }
}

/** `backend` is the result of `pg_backend_pid()`. A pooler announces an id of its own in the handshake. */
export async function sessionOf(client: pg.Client, backend: string): Promise<PostgresSession> {
  if (Number(backend) !== (client as { processID?: number }).processID) {
    const run: PostgresSession['run'] = ({ text }, values) =>
      new Promise((resolve, reject) => {
        const settle: Transaction['callback'] = (error, rows = []) => {
          if (!error) return resolve(rows)
          // The pooler gets its server connection back when the transaction has ended.
          const fail = () => reject(error)
          client.query('ROLLBACK').then(fail, fail)
        }
        client.query(new Transaction(text, values, settle))
      })
    return { isPooled: true, run }
  }
  // The server's session ends with this connection, so settings and plans are made once.
  await client.query(SESSION)
  return {
    isPooled: false,
    run: async ({ name, text }, values) =>
      (await client.query({ name, text, values, rowMode: 'array' })).rows,
  }
}
