// Keeps the statements of `reset` and `apply` inside their transaction. docs/internals/sql.md explains the rules.
import { AsyncLocalStorage } from 'node:async_hooks'
import { coded } from '../base/errors.js'
import { setImmediate } from '../base/platform.js'
import { isThenable } from '../base/thenable.js'
import {
  type DriverMethod,
  type Gate,
  intercepted,
  isPlainPromise,
  isPostgresClient,
} from './proxies.js'
import type { SqlDriver } from './steps.js'
import { misuse, TransactionControl } from './transaction-control.js'

const LATE =
  'refused a statement that came after its transaction had ended, so the tables may lack that write. Await everything that reset and apply start, and raise the revision to rebuild the tables.'
const UNSENT =
  'has a reset or apply that built a write and did not run it. Await the query, in Kysely after calling its execute(), and raise the revision to rebuild the tables.'
const FOREIGN =
  'shares its SQLite connection with code that wrote while reset or apply was waiting. A rollback would undo that write. Run their statements on the argument sql, and give the rest of the program another connection.'

/**
 * Counting a connection's changes costs about as much as a write. An async function that never waits for I/O lets in only
 * code that was already running, so just this many of a transaction's waits are watched for it.
 */
const WATCHED_WAITS = 16

export const nextTurn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))

/** Whether a result is a query of Kysely, or a list with one. */
const isUnsent = (result: unknown): boolean =>
  Array.isArray(result)
    ? result.some(isUnsent)
    : typeof (result as { toOperationNode?: unknown } | undefined)?.toOperationNode === 'function'

/** Whether a result is a thenable, or a list with one. The queries of some drivers start only when they are awaited. */
const hasThenable = (result: unknown): boolean =>
  isThenable(result) || (Array.isArray(result) && result.some(hasThenable))

/** What an interceptor knows of its transaction. */
export interface TransactionInfo {
  readonly isReset: boolean
  /** Asks the database whether the transaction has outlasted a failed statement. */
  readonly isIntact: () => Promise<boolean>
}

/** The time for which the program's functions may use the connection. */
interface Scope extends TransactionInfo {
  readonly control: TransactionControl
  /** Whether its calls are recognised by their async context. */
  readonly hasContext: boolean
  /** Fails the transaction, even if the program catches it. */
  refusal?: unknown
  waits: number
  /** The last statement that was queued. */
  last?: Promise<unknown>
}

/** A connection keeps its interceptor, because programs keep prepared statements, and use `sql` as the key of caches. */
const interceptors = new WeakMap<object, unknown>()

/** Whether a call runs a statement of Kysely, which has a queue of its own. */
const isQueued = (method: DriverMethod, args: unknown[]): boolean =>
  method.constructor.name === 'AsyncFunction' &&
  (method.name === 'execute'
    ? typeof args[0] !== 'function'
    : /^execute(?:Query|Take)/.test(method.name))

export class Interceptor<Sql> implements Gate {
  readonly unsent = new Set<object>()
  readonly #connection: Sql
  readonly #sql: Sql
  #driver!: SqlDriver<Sql>
  #warn!: (problem: string) => void
  readonly #pending = new Set<Promise<unknown>>()
  readonly #context = new AsyncLocalStorage<Scope>()
  #scope: Scope | undefined
  #hasWaited = false
  #hasFailed = false
  /** Whether code of a failed attempt may still be running. */
  #hasLeftovers = false
  /** Whether a transaction has outlasted a turn of the event loop. */
  #hasSpannedTurns = false
  /** While a function waits: the driver's count of changes after its last statement. */
  #changes: number | undefined

  private constructor(connection: Sql) {
    this.#connection = connection
    this.#sql = intercepted(this, connection)
  }

  static open<Sql>(
    connection: Sql,
    transaction: TransactionInfo,
    driver: SqlDriver<Sql>,
    warn: (problem: string) => void,
  ): Interceptor<Sql> {
    // The callbacks and streams of pg lose their async context, so only a new interceptor can shut out its leftovers.
    const isPostgres = isPostgresClient(connection)
    let interceptor = interceptors.get(Object(connection)) as Interceptor<Sql> | undefined
    if (
      interceptor === undefined ||
      interceptor.#scope ||
      (interceptor.#hasLeftovers && isPostgres)
    ) {
      interceptor = new Interceptor(connection)
      interceptors.set(Object(connection), interceptor)
    }
    interceptor.#driver = driver
    interceptor.#warn = warn
    interceptor.#scope = {
      ...transaction,
      control: new TransactionControl(transaction.isReset),
      hasContext: interceptor.#hasWaited || isPostgres,
      waits: 0,
    }
    interceptor.unsent.clear()
    return interceptor
  }

  /** Calls a function of the program. Returns a promise only if there is something to wait for. */
  call(work: (sql: Sql) => unknown): Promise<void> | undefined {
    const scope = this.#scope as Scope
    return scope.hasContext ? this.#context.run(scope, () => this.#call(work)) : this.#call(work)
  }

  /** Refuses all further statements. Returns a promise if some are still running. */
  close(hasFailed: boolean): Promise<unknown> | undefined {
    if (this.#scope === undefined) return undefined
    // Before Node.js 24, an enabled storage slows down every promise.
    if (this.#scope.hasContext) this.#context.disable()
    this.#scope = undefined
    this.#hasFailed = hasFailed
    this.#hasLeftovers ||= hasFailed
    if (!hasFailed && this.unsent.size > 0) this.#warn(UNSENT)
    return this.#pending.size > 0 ? Promise.allSettled(this.#pending) : undefined
  }

  admit(statement?: unknown): unknown {
    const scope = this.#scope
    if (scope === undefined || (scope.hasContext && !this.#isCalledFrom(scope))) {
      // After a failure the events are applied again, so nothing is lost.
      if (!this.#hasFailed) this.#warn(LATE)
      const message =
        "The projection's transaction has ended, so its sql runs no more statements. Await everything that reset and apply start."
      throw coded('ERR_CLOSED', message, {})
    }
    try {
      this.#throwIfEnded()
      return statement === undefined ? undefined : scope.control.checked(statement)
    } catch (error) {
      scope.refusal = error
      throw error
    }
  }

  send(method: DriverMethod, self: unknown, args: unknown[]): unknown {
    const wasWatching = this.#stopWatching()
    try {
      const scope = this.#scope as Scope
      const takesTurn = this.#driver.kind === 'adapter' && isQueued(method, args)
      const result =
        takesTurn && this.#pending.size > 0
          ? this.#inTurn(scope, () => method.apply(self, args))
          : method.apply(self, args)
      if (!isPlainPromise(result)) return result
      const running: Promise<unknown> = result.then(
        (value) => {
          this.#pending.delete(running)
          return value
        },
        async (error: unknown) => {
          if (!scope.refusal && !(await scope.isIntact())) scope.refusal ??= error
          this.#pending.delete(running)
          throw error
        },
      )
      this.#pending.add(running)
      if (takesTurn) scope.last = running
      return running
    } finally {
      if (wasWatching) this.#changes = this.#driver.changes?.()
    }
  }

  /** A statement that is queued in the builder would commit on its own if the one before it ended the transaction. */
  async #inTurn(scope: Scope, send: () => unknown): Promise<unknown> {
    await scope.last?.catch(() => {})
    if (scope.refusal) throw scope.refusal
    return send()
  }

  /** The callback of an event emitter or a queue may have no context. */
  #isCalledFrom(scope: Scope): boolean {
    const caller = this.#context.getStore()
    return caller === scope || (caller === undefined && !this.#hasLeftovers)
  }

  #call(work: (sql: Sql) => unknown): Promise<void> | undefined {
    const result = work(this.#sql)
    if (hasThenable(result) || this.#pending.size > 0) return this.#finish(result)
    this.#check(result)
    return undefined
  }

  /** Waits for a function's result, for the statements that it has not awaited, and for those that follow from them. */
  async #finish(promised: unknown): Promise<void> {
    this.#hasWaited = true
    if (this.#driver.changes) this.#watch(this.#scope as Scope)
    try {
      let result = isThenable(promised) ? await promised : promised
      while (hasThenable(result)) result = await Promise.all((result as unknown[]).flat(Infinity))
      while (this.#pending.size > 0) {
        await Promise.all(this.#pending)
        await nextTurn()
      }
      this.#check(result)
    } finally {
      this.#stopWatching()
    }
  }

  #check(result: unknown): void {
    this.#throwIfEnded()
    if (isUnsent(result)) throw misuse('returned a query without running it: call its execute()')
  }

  #throwIfEnded(): void {
    if (this.#scope?.refusal) throw this.#scope.refusal
    if (this.#driver.hasEnded?.(this.#connection))
      throw misuse(
        'continued after its transaction had ended, as it does after some errors: do not catch those',
      )
  }

  #watch(scope: Scope): void {
    if (scope.waits++ < WATCHED_WAITS || this.#hasSpannedTurns)
      this.#changes = this.#driver.changes?.()
    if (scope.waits > 1 || this.#hasSpannedTurns) return
    setImmediate(() => {
      if (this.#scope !== scope || this.#driver.isClosed()) return
      this.#hasSpannedTurns = true
      this.#changes ??= this.#driver.changes?.()
    })
  }

  #stopWatching(): boolean {
    const before = this.#changes
    if (before === undefined) return false
    this.#changes = undefined
    if (this.#driver.changes?.() !== before) this.#warn(FOREIGN)
    return true
  }
}
