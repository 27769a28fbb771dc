// Keeps the statements of a SQLite connection by their text, because preparing one takes longer than running it.
import type { DriverMethod } from './statements/guarded-client.js'
import type { Row } from './steps.js'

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

type Statement = ReturnType<SqliteDatabase['prepare']> & { run?(values: unknown): unknown }

/** A program that writes values into its statements has no end of texts. */
const MAX_STATEMENTS = 100
/** Other statements are rare, and a `PRAGMA` can take effect when it is prepared. */
const IS_KEPT = /^\s*(?:select|insert|update|delete|replace|with)\b/i
/** node-sqlite3-wasm's `run()` leaves a statement with rows unfinished, and that would block savepoints and the commit. */
const HAS_NO_ROWS = /^\s*(?:insert|update|delete|replace)\b(?![\s\S]*\breturning\b)/i
/** These methods leave a statement as it was. Others change its settings, bind values, or keep it busy. */
const IS_STATELESS = new Set<unknown>(['run', 'get', 'all'])

/** Returns a statement that uses `shared` until the program changes it, and from then on one of its own. */
function borrow(shared: Statement, prepare: () => Statement, onFailure: () => void): Statement {
  let real = shared
  return new Proxy(shared, {
    get(_, name) {
      const value: unknown = Reflect.get(real, name)
      if (typeof value !== 'function' || name === 'constructor') return value
      return (...args: unknown[]) => {
        if (real === shared && !IS_STATELESS.has(name)) real = prepare()
        try {
          return value.apply(real, args)
        } catch (error) {
          onFailure()
          throw error
        }
      }
    },
  })
}

export class PreparedStatements {
  /** Whether the driver is node-sqlite3-wasm, whose statements must be finalised by their owner. */
  readonly isWasm: boolean
  readonly #database: SqliteDatabase
  readonly #kept = new Map<string, Statement>()

  constructor(database: SqliteDatabase) {
    this.#database = database
    this.isWasm = 'all' in database
  }

  /** Runs one of the projection's own queries. */
  all(text: string): Row[] {
    return this.#use(text, (statement) => {
      statement.setReturnArrays?.(false)
      return statement.all() as Row[]
    })
  }

  /** Makes a program's call on the database, with a kept statement if it would prepare one. */
  call(method: DriverMethod, args: unknown[]): unknown {
    const database = this.#database
    const [text, values] = args
    if (typeof text !== 'string') return method.apply(database, args)
    if (this.isWasm && method === Reflect.get(database, 'run') && HAS_NO_ROWS.test(text))
      return this.#use(text, (statement) => statement.run?.(values))
    if (!this.isWasm && method === database.prepare && args.length === 1 && IS_KEPT.test(text))
      return borrow(
        this.#statement(text),
        () => database.prepare(text),
        () => this.#dropAll(),
      )
    return method.apply(database, args)
  }

  /** Call this after each use of the connection. node-sqlite3-wasm cannot close a file while it has statements. */
  rest(): void {
    if (this.isWasm) this.#dropAll()
  }

  /** Any failure may mean that the program has closed and reopened the database, which ends all its statements. */
  #dropAll(): void {
    for (const text of this.#kept.keys()) this.#drop(text)
  }

  #use<T>(text: string, work: (statement: Statement) => T): T {
    const statement = this.#statement(text)
    try {
      return work(statement)
    } catch (error) {
      this.#dropAll()
      throw error
    } finally {
      if (!IS_KEPT.test(text)) this.#drop(text)
    }
  }

  #statement(text: string): Statement {
    let statement = this.#kept.get(text)
    if (statement !== undefined) return statement
    if (this.#kept.size >= MAX_STATEMENTS) this.#drop(this.#kept.keys().next().value as string)
    statement = this.#database.prepare(text)
    this.#kept.set(text, statement)
    return statement
  }

  #drop(text: string): void {
    const statement = this.#kept.get(text)
    this.#kept.delete(text)
    try {
      // The other drivers free a statement once it is unused, and the program may still have this one.
      if (this.isWasm) statement?.finalize?.()
    } catch {
      // This repeats the error of the statement's last run.
    }
  }
}
