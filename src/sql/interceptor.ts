// Keeps the statements of `reset` and `apply` inside their transaction. docs/internals/sql.md explains the rules.
import { AsyncLocalStorage } from 'node:async_hooks'
import { coded } from '../core/errors/errors.js'
import { setImmediate } from '../core/loop/platform.js'
import { isThenable } from '../core/loop/thenable.js'
import { misuse } from './misuse.js'
import { type Gate, intercepted, isPostgresClient } from './proxies.js'
import type { DriverMethod } from './statements/guarded-client.js'
import { hasThenable, isPlainPromise, isUnsent, RETURNED_UNSENT } from './statements/results.js'
import type { ProgramFault } from './statements/target.js'
import { TransactionControl } from './statements/transaction-control.js'
import type { SqlDriver } from './steps.js'

const LATE =
  'ran a statement after its transaction had ended, so the tables may lack that write. Await everything that they start, and raise the revision to rebuild the tables'
const UNSENT =
  'built a write and did not run it: await the query, in Kysely after calling its execute()'
const FOREIGN =
  'was waiting while other code wrote through the same SQLite connection, and a rollback would undo such a write. Run their statements on the argument sql, and either make them synchronous or give the projection a connection of its own'

/**
 * Counting a connection's changes costs about as much as a write. An async function that never waits for I/O lets in only
 * code that was already running, so just this many of a transaction's waits are watched for it.
 */
const WATCHED_WAITS = 16

export const nextTurn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve))

/** What an interceptor knows of its transaction. */
export interface TransactionInfo {
  readonly isReset: boolean
  /** Asks the database whether the transaction has outlasted a failed statement. */
  readonly isIntact: () => Promise<boolean>
}

/** The projection whose functions an interceptor calls. */
export interface InterceptorOwner {
  readonly isClosed: boolean
  onFault(fault: ProgramFault): void
}

/** The time for which the program's functions may use the connection. */
interface Scope extends TransactionInfo {
  readonly owner: InterceptorOwner
  readonly control: TransactionControl
  /** Whether its calls are recognised by their async context. */
  readonly hasContext: boolean
  /** Fails the transaction, even if the program catches it. */
  refusal?: unknown
  hasFailed?: boolean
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
  /** The projections that share the connection. */
  readonly #owners = new Set<InterceptorOwner>()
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
    owner: InterceptorOwner,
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
    for (const other of interceptor.#owners) if (other.isClosed) interceptor.#owners.delete(other)
    interceptor.#owners.add(owner)
    interceptor.#scope = {
      ...transaction,
      owner,
      control: new TransactionControl(transaction.isReset, misuse),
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

  /** Call this after the program's last function, because one may build a write that a later one runs. */
  refuseUnsent(): void {
    if (this.unsent.size > 0) throw misuse(UNSENT)
  }

  /** Refuses all further statements. Returns a promise if some are still running. */
  close(hasFailed: boolean): Promise<unknown> | undefined {
    if (this.#scope === undefined) return undefined
    this.#scope.hasFailed = hasFailed
    this.#scope = undefined
    this.#hasFailed = hasFailed
    this.#hasLeftovers ||= hasFailed
    return this.#pending.size > 0 ? Promise.allSettled(this.#pending) : undefined
  }

  admit(statement?: unknown): unknown {
    const scope = this.#scope
    if (scope === undefined || (scope.hasContext && !this.#isCalledFrom(scope))) {
      this.#reportLate()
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
          : self === this.#connection && this.#driver.call
            ? this.#driver.call(method, args)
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

  /** Without an async context, the statement may be that of any projection on this connection. */
  #reportLate(): void {
    const caller = this.#context.getStore()
    // After a failure the events are applied again, so nothing is lost.
    if (caller?.hasFailed ?? this.#hasFailed) return
    for (const owner of caller ? [caller.owner] : this.#owners)
      owner.onFault({ error: misuse(LATE), hasLostWrite: true })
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
    if (isUnsent(result)) throw misuse(RETURNED_UNSENT)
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
    // The transaction goes on, because failing it would undo the other write.
    if (this.#driver.changes?.() !== before)
      this.#scope?.owner.onFault({ error: misuse(FOREIGN), hasLostWrite: false })
    return true
  }
}
