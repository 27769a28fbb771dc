// The option `transaction`, as the append queue sees it. Only a node on PostgreSQL implements it.

import type { Receipt } from '../../types/index.js'
import { invalidArgument } from '../errors/coded-error.js'
import { describe } from '../errors/describe.js'

/** Queues an append at once, and returns its sequence number unless it was refused. */
export type Enqueue = (
  events: unknown,
  options: object,
) => { readonly sequence: number | undefined; readonly receipt: Promise<Receipt> }

export interface AppendTransactions {
  /** Refuses a write inside a transaction's function. It would not be part of that transaction, and might wait for it. */
  refuseInside(): void
  /** Runs an append that has the option. A command passes its signal, which is not among the options. */
  append(
    events: unknown,
    options: unknown,
    commandSignal: AbortSignal | undefined,
    enqueue: Enqueue,
  ): Promise<Receipt>
}

/** Validates the option `transaction`, and returns the store's transactions. */
export function requireTransactions(
  transactions: AppendTransactions | undefined,
  work: unknown,
): AppendTransactions {
  if (typeof work !== 'function')
    throw invalidArgument('options.transaction', `must be a function, not ${describe(work)}`)
  if (transactions !== undefined) return transactions
  throw invalidArgument(
    'options.transaction',
    'needs a store that is a node on PostgreSQL in this thread: open it with journal: postgresJournal({ connectionString, name, pool }), and without shared. With any other store, keep the rows up to date with projectInto()',
  )
}
