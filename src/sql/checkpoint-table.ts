// The table in which a database keeps the checkpoints of its projections. Unless the database is known to be
// PostgreSQL, the statements use only basic SQL.
import { messageOf } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import { randomUUID } from '../core/loop/platform.js'
import { NO_TRANSACTION } from './adapter.js'
import { nextTurn } from './interceptor.js'
import { type Location, locate, signedWith, TABLE } from './location.js'
import { misuse } from './misuse.js'
import { isOutage } from './outages.js'
import { Program } from './program.js'
import type {
  ExpectedTargetState,
  ProgramFault,
  ProjectionTarget,
  Steps,
  StoredTargetState,
  TargetState,
  TransactionWork,
} from './statements/target.js'
import { drive, type Row, rowsOf, type SqlDriver, select, write } from './steps.js'

const COLUMNS = `(
  name varchar(200) PRIMARY KEY,
  id varchar(36) NOT NULL,
  store varchar(36) NOT NULL,
  revision integer NOT NULL,
  checkpoint varchar(33) NOT NULL,
  attempt varchar(36) NOT NULL
)`

interface Values extends Partial<Omit<TargetState, 'marks'>> {
  /**
   * The signature of the definition, and a random id. Each transaction writes this and reads it back, to find out
   * whether its conditional update took effect. Version 0.2.0 wrote only an id, which has no colon.
   */
  readonly attempt?: string
}

/**
 * Readers queue behind a `reset` that waits for a lock, so it gives up and tries again. The limit is above the second
 * after which PostgreSQL cancels an autovacuum that is in the way.
 */
const LIMIT_LOCK_WAITS =
  "SELECT set_config('lock_timeout', '1500ms', true) WHERE current_setting('lock_timeout')::interval NOT BETWEEN '1ms' AND '1500ms'"

const NO_ROW = 'the checkpoint is missing'
/** Plain SQL cannot raise an error, so this fails in a cast, whose error quotes the text. */
const FAIL_WITHOUT_ROW = `(CASE count(*) WHEN 1 THEN '1' ELSE '${NO_ROW}' END)::integer`

/** The connection goes back to its pool, where another search path would lead later statements to other tables. */
function restorePath(path: unknown): string {
  const text = `E'${String(path).replace(/['\\]/g, '$&$&')}'`
  return `CASE WHEN current_setting('search_path') <> ${text} THEN set_config('search_path', ${text}, false) END`
}

const ID_LENGTH = 12

const randomId = (): string => randomUUID().slice(-ID_LENGTH)

const isMissingTable = (error: unknown): boolean =>
  [error, Object(error).cause].some(
    (one) =>
      (Object(one).code === '42P01' || messageOf(one).startsWith('no such table')) &&
      messageOf(one).includes(TABLE),
  )

/**
 * Drivers differ in their syntax for parameters, so values are written into the statement. These characters need no
 * escaping in any database.
 */
const PLAIN = /^[\w.:/-]{0,200}$/

function literal(value: string | number, argument: string): string {
  if (typeof value === 'number') return String(value)
  if (PLAIN.test(value)) return `'${value}'`
  throw invalidArgument(argument, 'may only have up to 200 letters, digits, and any of _ - . : /')
}

const equations = (values: Values): string[] =>
  Object.entries(values).map(
    ([column, value]) => `${column} = ${literal(value, `${TABLE}.${column}`)}`,
  )

/** The marks follow the id in its column, so that one condition covers both. A longer id than ours gives way to them. */
function columnsOf({ id, marks, ...rest }: ExpectedTargetState): Values {
  return { ...rest, id: marks === '' ? id : `${id.slice(0, ID_LENGTH)}:${marks}` }
}

export class CheckpointTable<Sql> implements ProjectionTarget<Sql> {
  readonly isOutage = isOutage
  readonly #name: string
  readonly #match: string
  readonly #driver: SqlDriver<Sql>
  readonly #program: Program<Sql>
  /** Set by the first `read()`. */
  #location!: Location
  #isChecked = false

  constructor(
    name: string,
    match: string,
    openDriver: () => SqlDriver<Sql>,
    onFault: (fault: ProgramFault) => void,
  ) {
    this.#name = literal(name, 'options.name')
    this.#match = match
    this.#driver = openDriver()
    this.#program = new Program(this.#driver, onFault)
  }

  get isClosed(): boolean {
    return this.#driver.isClosed()
  }

  close(): void {
    this.#program.close()
    this.#driver.close()
  }

  async read(): Promise<StoredTargetState> {
    this.#location ??= await locate(this.#driver, this.#name)
    // Try reading first, so that a role without permission to create tables can use an existing one.
    const found = await this.#read().catch((error: unknown) => {
      if (isOutage(error)) throw error
      return this.#createAndRead(`CREATE TABLE IF NOT EXISTS ${this.#location.table} ${COLUMNS}`)
    })
    if (!this.#isChecked) {
      if (this.#driver.kind === 'adapter') await this.#proveRollback()
      this.#driver.checkJournal?.()
      this.#isChecked = true
    }
    const state = found ?? (await this.#createAndRead(this.#insert(this.#name), true))
    if (state !== undefined) return state
    throw invalidArgument(
      'database',
      `has no row in ${TABLE} after inserting one: does it commit its transactions?`,
    )
  }

  commit(
    expected: ExpectedTargetState,
    next: TargetState,
    work: TransactionWork<Sql>,
  ): Promise<boolean> {
    return this.#driver.run('write', (sql) => this.#transaction(sql, expected, next, work, false))
  }

  reset(
    expected: ExpectedTargetState,
    next: TargetState,
    work: TransactionWork<Sql>,
  ): Promise<boolean> {
    return this.#driver.run('write', (sql) => this.#transaction(sql, expected, next, work, true))
  }

  async sign(
    { id, marks, revision }: TargetState,
    from: string | undefined,
    to: string,
  ): Promise<string | undefined> {
    const { schema } = this.#location
    const attempt = `${schema}:${to}:${randomId()}`
    const conditions = [
      ...equations(columnsOf({ id, marks, revision })),
      signedWith(`${schema}:${from ?? to}:`),
    ]
    const row = await this.#driver.run('write', (sql) => this.#update(sql, { attempt }, conditions))
    return row?.attempt === attempt ? String(row.checkpoint) : undefined
  }

  get #signature(): string {
    return `${this.#location.schema}:${this.#match}:`
  }

  *#transaction(
    sql: Sql,
    expected: ExpectedTargetState,
    next: TargetState,
    work: TransactionWork<Sql>,
    isReset: boolean,
  ): Steps<boolean> {
    const attempt = this.#signature + randomId()
    // This locks the row. A competing process waits here, and then finds that the checkpoint is not the one it expects.
    // A migration script in `reset` may commit and then fail. Revision -1 ensures that the tables are then reset again.
    const before = yield* isReset
      ? this.#update(sql, { attempt, revision: -1 }, equations(columnsOf(expected)))
      : this.#update(sql, { attempt }, [
          ...equations(columnsOf(expected)),
          signedWith(this.#signature),
        ])
    if (before?.attempt !== attempt) return false
    if (isReset && this.#location.isPostgres) yield this.#driver.query(sql, LIMIT_LOCK_WAITS)
    const isIntact = () => this.#isIntact(sql, attempt)
    yield* this.#program.run(sql, { isReset, isIntact }, work)
    yield* this.#save(sql, next, attempt, before.path)
    return true
  }

  /** After an error, PostgreSQL rejects further statements. Others may roll back, and then commit each on its own. */
  async #isIntact(sql: Sql, attempt: string): Promise<boolean> {
    const { table, isPostgres } = this.#location
    if (isPostgres) return true
    const text = `SELECT attempt FROM ${table} WHERE name = ${this.#name}`
    const rows = await drive(rowsOf(this.#driver, sql, text)).catch(() => [])
    return rows[0]?.attempt === attempt
  }

  /**
   * Stores the checkpoint, and restores the search path that the transaction began with. If `apply` caught a statement's
   * error, PostgreSQL rejects this. A COMMIT alone would roll back but report success.
   */
  *#save(sql: Sql, next: TargetState, attempt: string, path: unknown): Steps {
    const driver = this.#driver
    const [values, conditions] = [columnsOf(next), equations({ attempt })]
    try {
      if (driver.commitWith) {
        const update = this.#updateText(values, conditions)
        const columns = [FAIL_WITHOUT_ROW, ...(path === undefined ? [] : [restorePath(path)])]
        const text = `WITH saved AS (${update} RETURNING 1) SELECT ${columns.join(', ')} FROM saved`
        yield driver.commitWith(sql, text)
        return
      }
      const row = yield* this.#update(sql, values, conditions)
      if (row?.attempt === attempt && row.checkpoint === next.checkpoint) {
        if (row.path !== path) yield driver.query(sql, `SELECT ${restorePath(path)}`)
        return
      }
    } catch (error) {
      if (!isMissingTable(error) && !messageOf(error).includes(NO_ROW)) throw error
    }
    throw misuse(
      `removed the checkpoint in ${TABLE}: leave that table and its schema alone. If it ended the transaction instead, raise the revision to rebuild the tables`,
    )
  }

  /** Updates the row if it meets the conditions, and reads it back. */
  *#update(sql: Sql, values: Values, conditions: readonly string[]): Steps<Row | undefined> {
    const driver = this.#driver
    const { table, hasSessionPath } = this.#location
    const update = this.#updateText(values, conditions)
    const columns = `attempt, checkpoint${hasSessionPath ? ", current_setting('search_path') AS path" : ''}`
    if (driver.kind === 'postgres')
      return (yield* rowsOf(driver, sql, `${update} RETURNING ${columns}`))[0]
    yield driver.query(sql, update)
    return (yield* rowsOf(
      driver,
      sql,
      `SELECT ${columns} FROM ${table} WHERE name = ${this.#name}`,
    ))[0]
  }

  #updateText(values: Values, conditions: readonly string[]): string {
    const where = [`name = ${this.#name}`, ...conditions].join(' AND ')
    return `UPDATE ${this.#location.table} SET ${equations(values).join(', ')} WHERE ${where}`
  }

  #insert(name: string): string {
    const values = `${name}, '${randomId()}', '', -1, '', '${this.#signature}'`
    return `INSERT INTO ${this.#location.table} (name, id, store, revision, checkpoint, attempt) VALUES (${values})`
  }

  async #read(): Promise<StoredTargetState | undefined> {
    const [row] = await select(
      this.#driver,
      `SELECT id, store, revision, checkpoint, attempt FROM ${this.#location.table} WHERE name = ${this.#name}`,
    )
    if (row === undefined) return undefined
    const { id, store, revision, checkpoint, attempt } = row as Required<Values>
    const [, schema, match] = /^(\w+):(\w+):/.exec(attempt) ?? []
    const [, own = id, marks = ''] = /^(.{0,12}):([\w.]+)$/.exec(id) ?? []
    return {
      state: { id: own, marks, store, revision: Number(revision), checkpoint },
      match,
      hasOtherSchema: match !== undefined && schema !== this.#location.schema,
    }
  }

  /** Throws unless a failed transaction undoes a write that it has made after waiting. */
  async #proveRollback(): Promise<void> {
    const driver = this.#driver
    const name = `'rollback test ${randomId()}'`
    const insert = this.#insert(name)
    let hasWritten = false
    try {
      await driver.run('write', function* (sql) {
        yield nextTurn()
        yield driver.query(sql, insert)
        hasWritten = true
        throw new Error('Tetralog is testing that this transaction rolls back.')
      })
    } catch (error) {
      if (!hasWritten) throw error
    }
    const row = `FROM ${this.#location.table} WHERE name = ${name}`
    if ((await select(driver, `SELECT name ${row}`)).length === 0) return
    // The role may lack the permission to delete, and the row does no harm.
    await write(driver, `DELETE ${row}`).catch(() => {})
    throw invalidArgument('database.transaction', NO_TRANSACTION)
  }

  /**
   * Creates the table or the row, and reads the row. Processes that start together race to do this, so a failure
   * matters only if the table or row is still missing afterwards.
   */
  async #createAndRead(
    statement: string,
    needsRow = false,
  ): Promise<StoredTargetState | undefined> {
    try {
      await write(this.#driver, statement)
    } catch (error) {
      const found = await this.#read().catch(() => Promise.reject(error))
      if (found === undefined && needsRow) throw error
      return found
    }
    return this.#read()
  }
}
