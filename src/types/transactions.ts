// Transactions that commit a program's rows together with its events.
import type { AnyEvents, EventType, NewEvent, StoreEvents } from './events.js'

/** The result of a statement in a transaction. */
export interface TransactionResult<Row> {
  /** The rows that the statement has returned. */
  readonly rows: Row[]
  /** The number of rows that it has returned or changed, or `null` if it is of another kind. */
  readonly rowCount: number | null
}

/**
 * The connection on which a {@link TransactionFunction} runs its statements. It is a client of `pg`, and this type has only
 * its most common method. For the others, and for Kysely or Drizzle, declare the parameter as a `pg.PoolClient`.
 */
export interface TransactionClient {
  /**
   * Runs a statement in the transaction.
   *
   * @param text The statement, with `$1`, `$2` and so on for its values.
   * @param values The values.
   */
  query<Row extends object = Record<string, unknown>>(
    text: string,
    values?: unknown[],
  ): Promise<TransactionResult<Row>>
}

// The parameters of a method are bivariant, which lets a program declare `sql` as the client type of its own `pg`.
/**
 * Runs the statements that commit together with an append. It receives a client in an open transaction, and the events as
 * they were passed or decided, before any schema has changed them. It throws to roll everything back.
 */
export type TransactionFunction<Events extends EventType = AnyEvents> = {
  /** Runs the statements. The transaction commits once its promise is fulfilled. */
  run(sql: TransactionClient, events: readonly NewEvent<StoreEvents<Events>>[]): unknown
}['run']
