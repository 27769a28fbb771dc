// Runs the program's part of each transaction, under a guard.
import type { Steps, Transaction, Work } from '../base/projection-target.js'
import { Guard, type Guarded } from './guard.js'
import { LongWait } from './long-wait.js'
import type { Driver } from './steps.js'

const SAVEPOINT = 'SAVEPOINT tetralog_event'

export class Program<Sql> {
  readonly #driver: Driver<Sql>
  readonly #warn: (problem: string) => void
  readonly #longWait: LongWait

  constructor(name: string, driver: Driver<Sql>, warn: (problem: string) => void) {
    this.#driver = driver
    this.#warn = warn
    this.#longWait = new LongWait(name)
  }

  /** Once this has ended, none of the program's statements is running, and no other can start. */
  *run(connection: Sql, transaction: Guarded, work: Work<Sql>): Steps {
    const query = (text: string): unknown => this.#driver.query(connection, text)
    const open = (): Guard<Sql> => Guard.open(connection, transaction, this.#driver, this.#warn)
    let guard = open()
    const calls: Transaction<Sql> = {
      call: (one) => {
        const waiting = guard.call(one)
        if (waiting !== undefined) this.#longWait.begin(transaction.isReset ? 'reset' : 'apply')
        return waiting
      },
      *callOrUndo(one, isSkipped) {
        let isDone = true
        yield query(SAVEPOINT)
        try {
          yield calls.call(one)
        } catch (error) {
          if (!isSkipped(error)) throw error
          yield guard.close(true)
          yield query(`ROLLBACK TO ${SAVEPOINT}`)
          guard = open()
          isDone = false
        }
        yield query(`RELEASE ${SAVEPOINT}`)
        return isDone
      },
    }
    let hasFailed = true
    try {
      yield* work(calls)
      hasFailed = false
    } finally {
      this.#longWait.end()
      yield guard.close(hasFailed)
    }
  }
}
