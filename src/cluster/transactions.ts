// Implements the option `transaction`. The program's function runs first, while nothing of the store is locked. Only then
// does the append join the queue, marked so that the engine proposes it alone. The node's proposer stores such an append
// through its transaction, or rejects it. See docs/internals/transactions.md.

import { AsyncLocalStorage } from 'node:async_hooks'
import { APPEND_OPTIONS, IN_TRANSACTION } from '../core/append/append-options.js'
import type { AppendTransactions, Enqueue } from '../core/append/transaction-option.js'
import { perStore } from '../core/context.js'
import {
  appendAborted,
  CodedError,
  hasCode,
  invalidArgument,
  mayBeWritten,
} from '../core/errors/errors.js'
import { unlessAborted } from '../core/loop/abort.js'
import { now } from '../core/loop/platform.js'
import { within } from '../core/loop/time.js'
import { optionalSignal, readFields } from '../core/validate/options.js'
import type { Receipt } from '../types/index.js'
import type { JournalTransaction, JournalTransactions } from './interface/journal-transactions.js'

const ARGUMENT = 'options.transaction'

/** A transaction whose function has ended, and whose append waits for its outcome. */
export interface WaitingTransaction {
  readonly database: JournalTransaction
  /** Once this is set, the append is rejected with it, unless it is a duplicate or has a conflict. */
  failure: { readonly error: unknown } | undefined
  /** Set from the sending of a commit until that is known to have failed. */
  mayBeStored: boolean
  /** Set when the proposer rejects the append. */
  isRejected: boolean
}

export interface TransactionDependencies {
  readonly journal: JournalTransactions
  readonly timeoutMs: number
  /** Makes a closing store wait until the returned function is called. */
  holdOpen(): () => void
  catchUp(): Promise<void>
}

const journalError = (message: string, written: false | 'unknown'): Error =>
  new CodedError({ code: 'ERR_JOURNAL', message, retryable: true, written }, { reason: 'away' })

export class Transactions implements AppendTransactions {
  readonly #dependencies: TransactionDependencies
  /** By the sequence numbers of their appends. A marked append that is not here must be rejected. */
  readonly waiting = new Map<number, WaitingTransaction>()
  readonly #scope = new AsyncLocalStorage<{ isRunning: boolean }>()
  /** The number of functions that are running. While it is 0, no call needs to look at its async context. */
  #running = 0
  /** When a transaction last got its connection. */
  #begunAt = Number.NEGATIVE_INFINITY

  constructor(dependencies: TransactionDependencies) {
    this.#dependencies = dependencies
  }

  refuseInside(): void {
    if (this.#running === 0 || this.#scope.getStore()?.isRunning !== true) return
    throw invalidArgument(
      ARGUMENT,
      'wrote to the store, which a rollback would not undo: pass all events to the outer call, and make other changes after it',
    )
  }

  async append(
    given: unknown,
    givenOptions: unknown,
    commandSignal: AbortSignal | undefined,
    enqueue: Enqueue,
  ): Promise<Receipt> {
    const { transaction, ...options } = readFields(givenOptions, 'options', APPEND_OPTIONS)
    const work = transaction as (sql: unknown, events: readonly unknown[]) => unknown
    const signal = commandSignal ?? optionalSignal(options.signal)
    const events = Object.freeze(Array.isArray(given) ? [...given] : [given])
    if (events.length === 0)
      throw invalidArgument(ARGUMENT, 'needs at least one event: without one, use the pool itself')
    const release = this.#dependencies.holdOpen()
    let database: JournalTransaction | undefined
    let isQueued = false
    try {
      signal?.throwIfAborted()
      database = await this.#begin(signal)
      const running = this.#run(database, (sql) => work(sql, events))
      const failure = await unlessAborted(running, signal)
      // An aborted command has already told its caller that nothing is stored.
      signal?.throwIfAborted()
      isQueued = true
      const { sequence, receipt } = enqueue(events, { ...options, transaction: IN_TRANSACTION })
      if (sequence === undefined) return await receipt
      const waiting = { database, failure, mayBeStored: false, isRejected: false }
      this.waiting.set(sequence, waiting)
      try {
        return await receipt
      } catch (error) {
        throw errorOf(waiting, error)
      } finally {
        this.waiting.delete(sequence)
      }
    } catch (error) {
      throw !isQueued && signal?.aborted ? appendAborted(signal.reason, false) : error
    } finally {
      // The caller may try again at once, and must not find its own rows locked.
      const ended = database?.end()
      if (!signal?.aborted) await ended
      release()
    }
  }

  /** Waits for a connection for as long as other transactions are getting theirs. */
  async #begin(signal: AbortSignal | undefined): Promise<JournalTransaction> {
    const { journal, timeoutMs } = this.#dependencies
    const beginning = journal.begin()
    const begun = unlessAborted(beginning, signal)
    try {
      for (let leftMs = timeoutMs; leftMs > 0; leftMs = this.#begunAt + timeoutMs - now()) {
        const database = await within(leftMs, begun, undefined)
        if (database === undefined) continue
        this.#begunAt = now()
        return database
      }
      throw journalError(
        `No transaction could begin for ${timeoutMs} ms, so nothing was stored. Check that the pool reaches the database, and that other work does not hold all its connections.`,
        false,
      )
    } catch (error) {
      beginning.then(
        (late) => late.end(),
        () => {},
      )
      throw error
    }
  }

  /**
   * Runs the function, and returns its failure. The append is validated even then, because the rows may have failed only
   * since it is a duplicate, or was decided on an outdated state. That takes an up-to-date copy, so without the
   * journal this rejects with ERR_JOURNAL instead.
   */
  async #run(
    database: JournalTransaction,
    work: (sql: unknown) => unknown,
  ): Promise<WaitingTransaction['failure']> {
    const scope = { isRunning: true }
    this.#running++
    try {
      await database.run((sql) => this.#scope.run(scope, work, sql))
      return undefined
    } catch (error) {
      await database.end()
      await this.#dependencies.catchUp()
      return { error }
    } finally {
      scope.isRunning = false
      this.#running--
    }
  }
}

/** Returns the error for the caller, given the one with which the queue has rejected the append. */
function errorOf(
  { failure, mayBeStored, isRejected }: WaitingTransaction,
  error: unknown,
): unknown {
  // A conflict proves nothing then, because it may be with the append's own events.
  if (mayBeStored)
    return mayBeWritten(error)
      ? error
      : journalError(
          'Whether the transaction has committed is unknown: repeat the call with the same ids.',
          'unknown',
        )
  if (hasCode(error, 'ERR_ABORTED')) return appendAborted((error as Error).cause, false)
  return isRejected && failure !== undefined ? failure.error : error
}

/** Set on a node whose journal can commit an entry together with a program's rows. */
export const nodeTransactions = perStore<Transactions>()
