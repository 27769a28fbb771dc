// Runs the program's part of each transaction, under an interceptor.

import { Interceptor, type InterceptorOwner, type TransactionInfo } from './interceptor.js'
import type { ProgramFault, Steps, Transaction, TransactionWork } from './statements/target.js'
import type { SqlDriver } from './steps.js'

const SAVEPOINT = 'SAVEPOINT tetralog_event'

export class Program<Sql> implements InterceptorOwner {
  readonly onFault: (fault: ProgramFault) => void
  isClosed = false
  readonly #driver: SqlDriver<Sql>

  constructor(driver: SqlDriver<Sql>, onFault: (fault: ProgramFault) => void) {
    this.#driver = driver
    this.onFault = onFault
  }

  close(): void {
    this.isClosed = true
  }

  /** Once this has ended, none of the program's statements is running, and no other can start. */
  *run(connection: Sql, transaction: TransactionInfo, work: TransactionWork<Sql>): Steps {
    const query = (text: string): unknown => this.#driver.query(connection, text)
    const open = (): Interceptor<Sql> =>
      Interceptor.open(connection, transaction, this.#driver, this)
    let interceptor = open()
    const calls: Transaction<Sql> = {
      call: (one) => interceptor.call(one),
      *callOrUndo(one, isSkipped) {
        let isDone = true
        yield query(SAVEPOINT)
        try {
          yield calls.call(one)
        } catch (error) {
          if (!isSkipped(error)) throw error
          yield interceptor.close(true)
          yield query(`ROLLBACK TO ${SAVEPOINT}`)
          interceptor = open()
          isDone = false
        }
        yield query(`RELEASE ${SAVEPOINT}`)
        return isDone
      },
    }
    let hasFailed = true
    try {
      yield* work(calls)
      interceptor.refuseUnsent()
      hasFailed = false
    } finally {
      yield interceptor.close(hasFailed)
    }
  }
}
