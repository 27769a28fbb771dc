// Transactions are written as generators, which a driver runs.
import { invalidArgument } from '../core/errors/errors.js'
import { isThenable } from '../core/loop/thenable.js'
import type { DriverMethod } from './statements/guarded-client.js'
import type { Steps } from './statements/target.js'

export type Row = Readonly<Record<string, unknown>>

export interface SqlDriver<Sql> {
  readonly kind: 'postgres' | 'sqlite' | 'adapter'
  /** Returns the rows of a `SELECT`, or a promise of them. */
  query(sql: Sql, text: string): unknown
  /** Runs steps on one connection. For 'write', they run in a transaction, and must begin with a `query()`. */
  run<T>(access: 'read' | 'write', steps: (sql: Sql) => Steps<T>): Promise<T>
  /** Sends a transaction's last statement together with its `COMMIT`, which does not run if the statement fails. */
  commitWith?(sql: Sql, text: string): Promise<void>
  /** Makes the program's call of one of the connection's own methods. */
  call?(method: DriverMethod, args: unknown[]): unknown
  /** Whether a transaction has ended although its steps are still running. */
  hasEnded?(sql: Sql): boolean
  /** In a transaction, counts the rows that were changed through a connection which the program may share. */
  changes?(): number
  /** Throws if the database cannot roll back, or cannot do so after a kill. */
  checkJournal?(): void
  isClosed(): boolean
  close(): void
}

/**
 * Runs steps, and awaits only those results that are promises. With a synchronous driver, a whole transaction therefore
 * runs without interruption.
 */
export async function drive<T>(steps: Steps<T>): Promise<T> {
  let step = steps.next()
  while (!step.done) {
    let { value } = step
    try {
      if (isThenable(value)) value = await value
    } catch (error) {
      step = steps.throw(error)
      continue
    }
    step = steps.next(value)
  }
  return step.value
}

export function* rowsOf<Sql>(driver: SqlDriver<Sql>, sql: Sql, text: string): Steps<Row[]> {
  const rows = yield driver.query(sql, text)
  if (Array.isArray(rows)) return rows
  throw invalidArgument('database.query', 'must return the rows of a SELECT as an array')
}

export const select = <Sql>(driver: SqlDriver<Sql>, text: string): Promise<Row[]> =>
  driver.run('read', (sql) => rowsOf(driver, sql, text))

/** Runs one statement in a transaction of its own. */
export const write = <Sql>(driver: SqlDriver<Sql>, text: string): Promise<void> =>
  driver.run('write', function* (sql) {
    yield driver.query(sql, text)
  })
