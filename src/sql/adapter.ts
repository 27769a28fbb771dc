// Runs transactions through a program's own adapter, which may be wrong in ways that a driver is not.
import { messageOf } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import { Mutex } from '../core/loop/mutex.js'
import type { Steps } from './statements/target.js'
import { drive, type SqlDriver } from './steps.js'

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

export const NO_TRANSACTION =
  'must await its argument inside a transaction on one connection, and roll back and reject if that rejects. With a synchronous SQLite driver, pass the database itself, as docs/guides/sql.md shows'

/** Two transactions on one connection would merge, so projections take turns until an adapter shows that it has more. */
class Sharing {
  readonly mutex = new Mutex()
  isSingle = true
  #first: unknown

  note(connection: unknown): void {
    this.#first ??= connection
    if (connection !== this.#first || 'release' in Object(connection)) this.isSingle = false
  }
}

/** How better-sqlite3 refuses an asynchronous function, after it has called it. */
const CANNOT_WAIT = 'cannot return a promise'

const sharings = new WeakMap<object, Sharing>()

export function adapterDriver<Sql>(adapter: SqlAdapter<Sql>): SqlDriver<Sql> {
  const sharing = sharings.getOrInsertComputed(adapter, () => new Sharing())
  /** The connections whose steps are still running, although the adapter has ended their transaction. */
  const abandoned = new Set<Sql>()
  const refusal = (): Error => invalidArgument('database.transaction', NO_TRANSACTION)

  async function run<T>(steps: (sql: Sql) => Steps<T>) {
    let outcome: { readonly result: T } | undefined
    let last: { readonly sql: Sql; readonly ended: Promise<void> } | undefined
    let hasReturned = false
    let hasFailed = false
    let isSynchronous = false
    async function work(sql: Sql): Promise<void> {
      outcome = undefined
      // A pool gives each statement any of its connections.
      if ('totalCount' in Object(sql)) throw refusal()
      sharing.note(sql)
      outcome = { result: await drive(steps(sql)) }
    }
    try {
      const transaction = adapter.transaction((sql) => {
        const working = work(sql)
        last = {
          sql,
          ended: working.catch(() => {
            hasFailed = true
          }),
        }
        // A synchronous driver has dropped the promise of the adapter's callback, so a rejection would end the process.
        // Resolving instead would ask for a commit.
        const reported = working.catch((error) =>
          isSynchronous ? new Promise<void>(() => {}) : Promise.reject(error),
        )
        reported.catch(() => {})
        return reported
      })
      hasReturned = true
      await transaction
      if (outcome === undefined) throw refusal()
      return outcome.result
    } catch (error) {
      if (last === undefined) throw error
      isSynchronous = !hasReturned || (!hasFailed && messageOf(error).includes(CANNOT_WAIT))
      // An adapter can give up early, as after a timeout. A retry must not begin beside the old steps.
      abandoned.add(last.sql)
      await last.ended
      abandoned.delete(last.sql)
      throw isSynchronous ? refusal() : error
    }
  }

  return {
    kind: 'adapter',
    query: (sql, text) =>
      abandoned.has(sql) ? Promise.reject(refusal()) : adapter.query(sql, text),
    hasEnded(sql) {
      const { inTransaction, isTransaction } = Object(sql)
      return (
        abandoned.has(sql) || ('exec' in Object(sql) && (inTransaction ?? isTransaction) === false)
      )
    },
    run: (_, steps) => (sharing.isSingle ? sharing.mutex.run(() => run(steps)) : run(steps)),
    isClosed: () => false,
    close() {},
  }
}
