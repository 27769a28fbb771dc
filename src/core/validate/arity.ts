// Rejects extra arguments to public calls. Otherwise a misplaced option such as `{ dryRun: true }` would be silently
// ignored. The extra arguments that arrays and emitters pass to their callbacks are harmless, and are allowed.
import { isAsyncFunction } from 'node:util/types'
import { describe, isRecord } from '../errors/describe.js'
import { invalidArgument } from '../errors/errors.js'

type Method = (...args: never[]) => unknown

/** Methods that return a promise without being async functions. They reject, and do not throw. */
const PROMISE_METHODS = new Set(
  'append latest event version head close toArray reduce first count advance'.split(' '),
)
/** Methods that are often passed to `on()` or `then()`, and may therefore be called with any argument. */
const LISTENERS = new Set(['close', 'sync', 'ref', 'unref'])
/** An object with one of these members is the result of an earlier call, rather than misplaced options. */
const RESULT_KEYS = ['position', 'events', 'state', 'states']

/** Returns the error for a call with more than `arity` arguments, unless the further ones are harmless. */
export function extraArgumentError(
  name: string,
  args: readonly unknown[],
  arity: number,
): Error | undefined {
  const index = args.findIndex((value, nth) => nth >= arity && isDeliberate(name, value))
  if (index < 0 || isCallback(args, arity)) return undefined
  const takes = ['no arguments', 'one argument'][arity] ?? `${arity} arguments`
  const problem = `takes ${takes}, but argument ${index + 1} is ${describe(args[index])}: leave it out`
  return invalidArgument(`${name}()`, problem)
}

export function refuseExtraArguments(name: string, args: readonly unknown[], arity: number): void {
  const error = args.length > arity ? extraArgumentError(name, args, arity) : undefined
  if (error !== undefined) throw error
}

function isDeliberate(name: string, value: unknown): boolean {
  if (!LISTENERS.has(name)) return value !== undefined
  if (!isRecord(value) || Object.getPrototypeOf(value) !== Object.prototype) return false
  return Object.keys(value).length > 0 && !RESULT_KEYS.some((key) => key in value)
}

/** Whether the arguments are those of `map()`, `forEach()` or `Array.from()`: a value, its key, and perhaps their collection. */
function isCallback(args: readonly unknown[], arity: number): boolean {
  const [value, key, collection] = args
  if (args.length === 2) return arity === 1 && Number.isInteger(key)
  if (args.length !== 3) return false
  if (Array.isArray(collection)) return typeof key === 'number' && Object.is(collection[key], value)
  return (collection instanceof Set || collection instanceof Map) && collection.has(key)
}

/** Wraps a method so that it rejects more arguments than it declares. */
function strict(name: string, method: Method): Method {
  const arity = method.length
  return function (this: unknown, ...args) {
    const error = args.length > arity ? extraArgumentError(name, args, arity) : undefined
    if (error === undefined) return method.apply(this, args)
    if (isAsyncFunction(method) || PROMISE_METHODS.has(name)) return Promise.reject(error)
    throw error
  }
}

/**
 * Makes the named methods, or all methods, of an object, class or prototype reject extra arguments. The methods must
 * not have default or rest parameters, because their `length` is taken as the limit.
 */
export function strictMethods<T extends object>(
  target: T,
  names: readonly (keyof T & string)[] = Object.getOwnPropertyNames(target) as (keyof T & string)[],
): T {
  const isOfClass = typeof target === 'function' || Object.hasOwn(target, 'constructor')
  for (const name of names) {
    const value: unknown = Object.getOwnPropertyDescriptor(target, name)?.value
    if (typeof value !== 'function' || name === 'constructor') continue
    const checked = strict(name, value as Method)
    // Only classes get names and lengths. Doing this for each store's own objects would slow opening by a twentieth.
    if (isOfClass) {
      Object.defineProperties(checked, { name: { value: name }, length: { value: value.length } })
    }
    target[name] = checked as T[typeof name]
  }
  return target
}
