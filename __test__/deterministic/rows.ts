// A program's table in the journal's database, and the transactions that commit its rows together with an entry.

import type {
  JournalTransaction,
  JournalTransactions,
} from '../../src/cluster/interface/journal-transactions.js'
import { CodedError } from '../../src/core/errors/errors.js'
import { chance, pick, spread } from './random.js'
import { fail, Lane, note, type Process, schedule, sim, sleep } from './scheduler.js'
import { delayOf } from './seams/network.js'

/** What a transaction's function gets. Inserting waits while another transaction has the key, and rejects if it is taken. */
export interface RowClient {
  insert(key: string, value: string): Promise<void>
}

export const KEY_TAKEN = '23505'
/** The database ends a transaction that has lasted this long. */
const TIMEOUT_MS = 10_000

type Put = (n: number, item: Uint8Array, hashBefore: Uint8Array) => boolean

const lostConnection = (): Error =>
  new CodedError(
    { code: 'ERR_JOURNAL', message: 'The transaction has lost its connection.', retryable: true },
    { reason: 'away' },
  )

export class SimulatedRows {
  readonly committed = new Map<string, string>()
  /** The share of a transaction's requests that meet a fault. */
  faults = 0
  readonly locks = new Map<string, Transaction>()

  connect(put: Put): JournalTransactions {
    const process = sim.current
    const open = new Set<Transaction>()
    process.onKill(() => {
      for (const transaction of open) transaction.disconnect()
    })
    return {
      begin: async () => {
        const transaction = new Transaction(this, process, put, open)
        await transaction.request('begin', () => {})
        return transaction
      },
    }
  }
}

class Transaction implements JournalTransaction {
  failure: Error | undefined
  readonly #table: SimulatedRows
  readonly #process: Process
  readonly #put: Put
  readonly #lane = new Lane()
  /** The database's side: the rows so far, or undefined once the transaction has ended. */
  #rows: Map<string, string> | undefined = new Map()
  readonly #open: Set<Transaction>

  constructor(table: SimulatedRows, process: Process, put: Put, open: Set<Transaction>) {
    this.#table = table
    this.#process = process
    this.#put = put
    this.#open = open.add(this)
    schedule(sim.world, TIMEOUT_MS, 'transaction timeout', () => this.#finish())
  }

  #finish(): void {
    for (const key of this.#rows?.keys() ?? []) this.#table.locks.delete(key)
    this.#rows = undefined
    this.#open.delete(this)
  }

  /** The database notices this after the requests that are on their way. */
  disconnect(): void {
    schedule(sim.world, delayOf(this.#process), 'rollback', () => this.#finish(), this.#lane)
  }

  /** A fault loses the request or its reply, or the request arrives long after the connection has failed. */
  request<T>(name: string, apply: (rows: Map<string, string>) => T): Promise<T> {
    const process = this.#process
    const fault = chance(this.#table.faults) ? pick(['request', 'reply', 'late']) : undefined
    return new Promise((resolve, reject) => {
      const reply = (run: () => void) => schedule(process, delayOf(process), `end ${name}`, run)
      const lose = () => {
        this.disconnect()
        // A commit may also get no reply at all.
        if (name === 'commit' && chance(0.2)) return
        reply(() => {
          this.failure ??= lostConnection()
          reject(this.failure)
        })
      }
      const arrive = () => {
        if (this.#rows === undefined) return lose()
        const result = apply(this.#rows)
        if (fault === undefined) reply(() => resolve(result))
        else if (fault === 'reply') lose()
      }
      if (this.failure !== undefined) return reject(this.failure)
      if (fault) note(`the ${name} of a transaction has the fault ${fault}`)
      const ms = fault === 'late' ? spread(1, 3000) : delayOf(process)
      if (fault !== 'request') schedule(sim.world, ms, `transaction ${name}`, arrive, this.#lane)
      if (fault === 'request' || fault === 'late') lose()
    })
  }

  async run(work: (sql: RowClient) => unknown): Promise<void> {
    const { committed, locks } = this.#table
    const insert: RowClient['insert'] = async (key, value) => {
      const result = await this.request('insert', (rows) => {
        if (committed.has(key)) return 'taken'
        if (locks.has(key)) return 'locked'
        locks.set(key, this)
        rows.set(key, value)
        return 'inserted'
      })
      if (result === 'locked') return sleep(20).then(() => insert(key, value))
      if (result === 'taken')
        throw Object.assign(new Error(`${key} is taken.`), { code: KEY_TAKEN })
    }
    await work({ insert })
  }

  commit(n: number, item: Uint8Array, hashBefore: Uint8Array): Promise<boolean> {
    if (this.failure !== undefined) fail('a transaction that has ended is committed')
    const own = Uint8Array.from(item)
    return this.request('commit', (rows) => {
      if (!this.#put(n, own, hashBefore)) return false
      for (const [key, value] of rows) this.#table.committed.set(key, value)
      this.#finish()
      return true
    })
  }

  async end(): Promise<void> {
    this.failure ??= lostConnection()
    this.disconnect()
  }
}
