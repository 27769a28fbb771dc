// Wraps a connection, and the statements and query builders that come from it, so that every call passes an interceptor.
import { isTemporal } from '../core/codec/lost-in-json.js'
import { isDateValue } from '../core/validate/clock.js'
import type { PostgresClient } from './drivers.js'
import { misuse } from './misuse.js'
import type { SqliteDatabase } from './prepared.js'
import {
  type DriverMethod,
  guardedClient,
  type StatementGate,
} from './statements/guarded-client.js'
import { isPlainPromise } from './statements/results.js'
import { controlIn } from './statements/transaction-control.js'

export interface Gate extends StatementGate {
  /** The writes that a query builder has begun to build, and has not run. */
  readonly unsent: Set<object>
}

/** The methods of a connection that take a statement. */
const SENDS = new Set<unknown>(['query', 'exec', 'execute', 'run', 'raw', 'unsafe'])
/** The methods that pass a nested transaction to a callback. */
const NESTS = new Set<unknown>(['transaction', 'savepoint'])
const BUILDS_WRITE = new Set<unknown>(['insert', 'update', 'delete'])
/** Kysely's names are distinctive enough to count on any object, such as the result of `withSchema()`. */
const BUILDS_KYSELY_WRITE = new Set<unknown>([
  ...'insertInto replaceInto mergeInto updateTable deleteFrom'.split(' '),
  ...'alterTable alterType refreshMaterializedView'.split(' '),
  ...['Table', 'Index', 'Schema', 'View', 'Type'].flatMap((kind) => [
    `create${kind}`,
    `drop${kind}`,
  ]),
])
const HAS_VALUES = /^(?:values|expression|defaultValues|select|\$call|\$if)$/
const HAS_CHANGES = /^(?:set|\$call|\$if)$/
/** These builders are no statement before one of the given methods, so a program may share one and leave it unused. */
const COMPLETED_BY = new Map<unknown, RegExp>([
  ['insert', HAS_VALUES],
  ['insertInto', HAS_VALUES],
  ['replaceInto', HAS_VALUES],
  ['update', HAS_CHANGES],
  ['updateTable', HAS_CHANGES],
  ['mergeInto', /^(?:then[A-Z]|\$call$|\$if$)/],
  ['createTable', /^(?:addColumn|as|\$call)$/],
  ['alterTable', /./],
])
const USES_BUILDER = new Set<unknown>(['prepare', 'getSQL', 'stream'])
/** The methods that only free something, which is allowed at any time. */
const FREES = new Set<unknown>(['finalize', 'return', Symbol.dispose])

/** Whether a result may be able to run statements, as opposed to being data. */
function isHandle(value: unknown): value is object {
  if (typeof value !== 'object' || value === null) return typeof value === 'function'
  const prototype = Object.getPrototypeOf(value)
  if (prototype === null || Object.getPrototypeOf(prototype) === null) return false
  return !(
    Array.isArray(value) ||
    ArrayBuffer.isView(value) ||
    isDateValue(value) ||
    isTemporal(value) ||
    isPlainPromise(value)
  )
}

/** Returns the methods of which a new builder needs one. Knex's `insert()` and `update()` take the values themselves. */
function lackOf(name: unknown, builder: object): RegExp | undefined {
  const isWhole = BUILDS_WRITE.has(name) && !('values' in builder || 'set' in builder)
  return isWhole ? undefined : COMPLETED_BY.get(name)
}

/** The key under which a proxy gives its handler. A WeakMap would cost more than the proxy itself. */
const WRAPPER = Symbol('wrapper')
const READS = /^\s*select\b/i

class Wrapper implements ProxyHandler<object> {
  readonly proxy: object
  readonly #gate: Gate
  readonly #real: object
  readonly #isConnection: boolean
  /** The entry of `unsent` that this builder continues. */
  readonly #write: object | undefined
  /** Set while this builder is not yet a statement: the methods that make it one. */
  readonly #lack: RegExp | undefined

  constructor(gate: Gate, real: object, isConnection: boolean, write?: object, lack?: RegExp) {
    this.#lack = lack
    this.#gate = gate
    this.#real = real
    this.#isConnection = isConnection
    this.#write = write
    // The target is a stand-in, because a proxy may not replace the read-only members of its target.
    this.proxy = new Proxy(typeof real === 'function' ? () => {} : {}, this)
  }

  get(_: object, name: string | symbol): unknown {
    if (name === WRAPPER) return this
    const real = this.#real
    const value = (real as Record<PropertyKey, unknown>)[name]
    if (typeof value !== 'function') {
      const leadsOn = this.#isConnection
        ? typeof name === 'string'
        : name === 'database' || (name === 'schema' && 'insertInto' in real)
      return leadsOn && isHandle(value) ? new Wrapper(this.#gate, value, true).proxy : value
    }
    if (name === 'constructor' || (typeof real === 'function' && name in Function.prototype))
      return value
    if (FREES.has(name)) return value.bind(real)
    const method = (...args: unknown[]) => this.#call(name, value as DriverMethod, real, args)
    // A function can have members, as Kysely's `fn` does.
    return this.#isConnection ? Object.assign(method, value) : method
  }

  apply(_: object, self: unknown, args: unknown[]): unknown {
    return this.#call('', this.#real as DriverMethod, self, args)
  }

  set(_: object, name: string | symbol, value: unknown): boolean {
    return Reflect.set(this.#real, name, value)
  }

  has(_: object, name: string | symbol): boolean {
    return name in this.#real
  }

  ownKeys(): (string | symbol)[] {
    return Reflect.ownKeys(this.#real)
  }

  getOwnPropertyDescriptor(_: object, name: string | symbol): PropertyDescriptor | undefined {
    const found = Reflect.getOwnPropertyDescriptor(this.#real, name)
    return found && { ...found, configurable: true }
  }

  getPrototypeOf(): object | null {
    return Reflect.getPrototypeOf(this.#real)
  }

  #call(name: string | symbol, method: DriverMethod, self: unknown, args: unknown[]): unknown {
    const gate = this.#gate
    for (let nth = 0; nth < args.length; nth++) {
      const value = args[nth]
      if (typeof value === 'object' || typeof value === 'function')
        args[nth] = this.#argument(name, value)
    }
    // Kysely sends raw statements through an executor.
    const hasStatement = (this.#isConnection && SENDS.has(name)) || name === 'executeQuery'
    if (hasStatement && args.length > 0) args[0] = gate.admit(args[0])
    else gate.admit()
    let write = this.#write
    const wasUnsent = write !== undefined && gate.unsent.delete(write)
    const result = gate.send(method, self, args)
    if (!isHandle(result)) return result
    if (name === 'prepare' && this.#isConnection && 'exec' in this.#real) {
      // A SELECT of SQLite cannot write, and the program may also use it to serve requests.
      if (typeof args[0] === 'string' && READS.test(args[0])) return result
      const control = controlIn(args[0])
      if (control) return this.#asControl(result, control)
    }
    // A builder that returns itself keeps its proxy, which could not report that the write has run.
    const beginsBuilder =
      result !== this.#real &&
      write === undefined &&
      (BUILDS_KYSELY_WRITE.has(name) || (this.#isConnection && BUILDS_WRITE.has(name)))
    const lack = beginsBuilder ? lackOf(name, result) : this.#lack
    const beginsWrite = beginsBuilder
      ? lack === undefined
      : result !== this.#real && lack?.test(String(name)) === true
    if (beginsWrite) write = result
    if (write && (beginsWrite || (wasUnsent && !USES_BUILDER.has(name)))) gate.unsent.add(write)
    if (result === this.#real) return this.proxy
    return new Wrapper(gate, result, false, write, write ? undefined : lack).proxy
  }

  /** Wraps a prepared `BEGIN`, `COMMIT` or `ROLLBACK` of SQLite, so that running it sends its text. */
  #asControl(statement: object, text: string): object {
    const run = () => {
      ;(this.proxy as SqliteDatabase).exec(text)
      return { changes: 0, lastInsertRowid: 0 }
    }
    return Object.create(new Wrapper(this.#gate, statement, false).proxy, { run: { value: run } })
  }

  #argument(name: string | symbol, value: unknown): unknown {
    const gate = this.#gate
    const wrapper = (value as { [WRAPPER]?: unknown } | null)?.[WRAPPER]
    if (wrapper instanceof Wrapper) {
      if (wrapper.#write) gate.unsent.delete(wrapper.#write)
      return wrapper.#real
    }
    // better-sqlite3, which has `pragma()`, passes the program's own arguments to the callback.
    if (typeof value !== 'function' || !NESTS.has(name) || 'pragma' in this.#real) return value
    return (nested: unknown, ...rest: unknown[]) => value(intercepted(gate, nested), ...rest)
  }
}

export const isPostgresClient = (connection: unknown): connection is PostgresClient =>
  typeof Object(connection).escapeIdentifier === 'function'

function release(): never {
  throw misuse('released its connection: leave that to the projection')
}

/** Returns an object with the type and the behaviour of `connection`. */
export function intercepted<Sql>(gate: Gate, connection: Sql): Sql {
  if (Object(connection) !== connection) return connection
  if (isPostgresClient(connection)) return guardedClient(gate, connection, release)
  return new Wrapper(gate, connection as object, true).proxy as Sql
}
