// A transaction on a connection of the program's pool. Its last statement inserts an entry into the journal. See
// docs/internals/transactions.md.
import type pg from 'pg'
import { CodedError, coded, invalidArgument } from '../../core/errors/errors.js'
import { setImmediate } from '../../core/loop/platform.js'
import { within } from '../../core/loop/time.js'
import {
  type DriverMethod,
  guardedClient,
  type StatementGate,
} from '../../sql/statements/guarded-client.js'
import {
  hasThenable,
  isPlainPromise,
  isUnsent,
  RETURNED_UNSENT,
} from '../../sql/statements/results.js'
import { TransactionControl } from '../../sql/statements/transaction-control.js'
import type { JournalTransaction } from '../interface/journal-transactions.js'
import { hashOf, reasonOf } from './journal.js'
import { bufferOf, journalSettings, runBatch, type Statement } from './postgres-session.js'
import { NO_KEY, requiringKey, UNFINISHED } from './postgres-table.js'

/** Where a transaction stores its entry. */
export interface EntryTarget {
  readonly name: string
  /** The result of `insertInto()` for the journal's table. */
  readonly insert: Statement
  /** Whether the database has constraints that can be deferred. Checking one may wait for a lock. */
  readonly mayDefer: boolean
  notePut(isStored: boolean): void
}

export const misuse = (problem: string): Error => invalidArgument('options.transaction', problem)

/** It has no cause, because an error of `pg` may contain its settings, including the password. */
export function transactionFailed(what: string, error: unknown): Error {
  const message = `${what}, so nothing was stored: ${reasonOf(error).replace(/\.$/, '')}. Repeat the call.`
  return new CodedError({ code: 'ERR_JOURNAL', message, retryable: true }, { reason: 'away' })
}

/** A number that is taken violates the key, and another predecessor makes the hash null. Either error skips the COMMIT. */
export function insertInto(table: string): Statement {
  const text = `
    INSERT INTO ${table} (name, n, hash, item) VALUES ($1, $2::bigint,
      (SELECT $4::bytea FROM ${table} WHERE name = $1 AND n = $2::bigint - 1 AND hash = $3 FOR KEY SHARE), $5::bytea)`
  const name = `tetralog_entry_${hashOf(Buffer.from(table)).toString('hex', 0, 8)}`
  return { name, text: requiringKey(text, table) }
}

const LOST_RACE = new Set<unknown>(['23505', '23502'])
const NOT_PERMITTED = '42501'
const ALREADY_FAILED = '25P02'
/** The classes of errors that concern the connection or the server, and not a statement. */
const OUTAGE = /^(?:08|53|57P|58)/
const ROLLBACK_MS = 2000

/** The function may have switched to a role that cannot use the journal, as row security often requires. */
const SETTINGS = {
  name: 'tetralog_entry_settings',
  text: `${journalSettings(true)}, set_config('role', $1, true)`,
}
const CHECK = { text: 'SET CONSTRAINTS ALL IMMEDIATE' }
/** This also fails if the transaction has ended in some way that its guard has missed. */
const SAVEPOINT = { text: 'SAVEPOINT tetralog_entry' }
const REWIND = { text: 'ROLLBACK TO tetralog_entry' }
const COMMIT = { text: 'COMMIT' }

const ignore = (): void => {}
const sqlStateOf = (error: unknown): string | undefined =>
  'severity' in Object(error) ? (error as pg.DatabaseError).code : undefined

export class PostgresTransaction implements JournalTransaction, StatementGate {
  failure: Error | undefined
  readonly #client: pg.PoolClient
  readonly #target: EntryTarget
  readonly #prepared: Set<string> | undefined
  readonly #control = new TransactionControl(false, misuse)
  readonly #lost = Promise.withResolvers<never>()
  /** The program's statements that are running. */
  readonly #pending = new Set<Promise<unknown>>()
  /** What precedes the entry in the next commit. */
  #preamble: readonly Statement[]
  /** In the stage `waiting`, no statement is running. In `broken`, the connection cannot be used again. */
  #stage: 'working' | 'checking' | 'waiting' | 'committing' | 'committed' | 'broken' = 'waiting'
  /** Whether all the program's statements are known to have succeeded. */
  #isIntact = true
  #statementError: unknown
  #warning: string | undefined
  #ended: Promise<void> | undefined

  /** `client` is in a transaction that began with `role`. `prepared` is undefined if statements must not be prepared. */
  constructor(
    client: pg.PoolClient,
    role: string,
    prepared: Set<string> | undefined,
    target: EntryTarget,
  ) {
    this.#client = client
    this.#target = target
    this.#prepared = prepared
    this.#preamble = [{ ...SETTINGS, values: [role] }, CHECK, SAVEPOINT]
    this.#lost.promise.catch(ignore)
    client.on('error', this.#onError).on('notice', this.#onNotice)
  }

  readonly #onError = (error: unknown): void => {
    this.#stage = 'broken'
    this.failure ??= transactionFailed('The transaction has lost its connection', error)
    this.#lost.reject(this.failure)
  }

  readonly #onNotice = ({ message }: { readonly message: string | undefined }): void => {
    this.#warning = message
  }

  admit(statement: unknown): unknown {
    if (this.#stage !== 'working' || this.#ended !== undefined) {
      const message =
        "The transaction's function has ended, so its sql runs no more statements. Await everything that it starts."
      const error = coded('ERR_CLOSED', message, {})
      // The rows would lack this statement.
      this.failure ??= error
      throw error
    }
    try {
      if (this.failure !== undefined) throw this.failure
      return this.#control.checked(statement)
    } catch (error) {
      this.failure = error as Error
      throw error
    }
  }

  send(method: DriverMethod, self: unknown, args: unknown[]): unknown {
    const result = method.apply(self, args)
    if (!isPlainPromise(result)) {
      this.#isIntact = false
      return result
    }
    const running: Promise<unknown> = result
      .catch((error: unknown) => {
        this.#isIntact = false
        if (sqlStateOf(error) !== ALREADY_FAILED) this.#statementError = error
      })
      .then(() => this.#pending.delete(running))
    this.#pending.add(running)
    return result
  }

  run(work: (sql: unknown) => unknown): Promise<void> {
    return Promise.race([this.#run(work), this.#lost.promise])
  }

  async #run(work: (sql: unknown) => unknown): Promise<void> {
    if (this.failure !== undefined) throw this.failure
    this.#stage = 'working'
    try {
      // Kysely releases its client after each statement.
      let result = await work(guardedClient(this, this.#client, ignore))
      while (hasThenable(result)) result = await Promise.all((result as unknown[]).flat(Infinity))
      if (isUnsent(result)) throw misuse(RETURNED_UNSENT)
      // A statement that was not awaited may start another.
      while (this.#pending.size > 0) {
        await Promise.all(this.#pending)
        await new Promise<void>((resolve) => setImmediate(resolve))
      }
    } finally {
      if (this.#stage === 'working') this.#stage = 'waiting'
    }
    // Without this round trip, the check is part of the commit, where it must have nothing to wait for.
    if (this.#target.mayDefer || !this.#isIntact) await this.#check()
    if (this.failure !== undefined) throw this.failure
  }

  /** Runs the deferred checks, and finds out whether a statement has aborted the transaction. */
  async #check(): Promise<void> {
    if (this.failure !== undefined) return
    this.#stage = 'checking'
    const { error } = await runBatch(this.#client, [CHECK], undefined)
    if (this.#stage === 'checking') this.#stage = 'waiting'
    if (error === undefined) return
    throw sqlStateOf(error) === ALREADY_FAILED ? (this.#statementError ?? error) : error
  }

  async commit(n: number, item: Uint8Array, hashBefore: Uint8Array): Promise<boolean> {
    if (this.failure !== undefined) throw this.failure
    const { name, insert, notePut } = this.#target
    const values = [name, `${n}`, bufferOf(hashBefore), hashOf(item), bufferOf(item)]
    const preamble = this.#preamble
    this.#preamble = [REWIND]
    this.#stage = 'committing'
    this.#warning = undefined
    // One round trip, so that a process which freezes never holds the entry's number.
    const statements = [...preamble, { ...insert, values }, COMMIT]
    const { error, done } = await runBatch(this.#client, statements, this.#prepared)
    const state = sqlStateOf(error)
    const isLost = done === preamble.length && LOST_RACE.has(state)
    if (this.#stage === 'committing')
      this.#stage = error === undefined ? 'committed' : isLost ? 'waiting' : 'broken'
    if (error === undefined || isLost) {
      notePut(!isLost)
      // If its wait for the standby is cancelled, a commit succeeds with only a warning.
      if (isLost || this.#warning === undefined) return !isLost
    }
    if (state !== undefined && !OUTAGE.test(state) && preamble[done] === CHECK) throw error
    if (state === NOT_PERMITTED)
      throw misuse(
        `runs as a role that cannot write to the journal (${reasonOf(error)}): grant it SELECT, INSERT and UPDATE on tetralog_journal`,
      )
    const cause = state === NO_KEY ? { message: UNFINISHED } : (error ?? { message: this.#warning })
    throw transactionFailed('The transaction could not commit', cause)
  }

  end(): Promise<void> {
    if (this.#stage !== 'committed')
      this.failure ??= transactionFailed('The transaction has ended', {
        message: 'it was given up',
      })
    this.#ended ??= this.#end()
    return this.#ended
  }

  async #end(): Promise<void> {
    const client = this.#client
    let isUsable = this.#stage === 'committed'
    // A rollback would queue behind a running statement, so closing the connection is the faster way.
    if ((this.#stage === 'waiting' || this.#stage === 'working') && this.#pending.size === 0) {
      const rollback = runBatch(client, [{ text: 'ROLLBACK' }], undefined)
      isUsable = (await within(ROLLBACK_MS, rollback, { error: true })).error === undefined
    }
    client.off('notice', this.#onNotice)
    if (isUsable) client.off('error', this.#onError)
    client.release(!isUsable)
    if (this.failure !== undefined) this.#lost.reject(this.failure)
  }
}
