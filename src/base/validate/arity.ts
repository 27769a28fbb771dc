// Rejects arguments that a public call does not take: an option in the wrong place, like `{ dryRun: true }`, would be silently
// ignored. Extra arguments that arrays and emitters pass to their callbacks are harmless, and are let through.
import { isAsyncFunction } from 'node:util/types'
import { describe, isRecord } from '../describe.js'
import { invalidArgument } from '../errors.js'

type Method = (...args: never[]) => unknown

/** Methods that return a promise without being async functions. They reject, and do not throw. */
const PROMISING = new Set(
  'append latest event version head close toArray reduce first count advance'.split(' '),
)
/** Methods that are passed to `on()` and `then()`, which call them with anything. */
const LISTENERS = new Set(['close', 'sync', 'ref', 'unref'])
/** Members that distinguish the results of other calls from options. */
const OF_RESULTS = ['position', 'events', 'state']

/** Returns the error for a call with more than `arity` arguments, unless the further ones are harmless. */
export function extraArgumentError(
  name: string,
  args: readonly unknown[],
  arity: number,
): Error | undefined {
  const index = args.findIndex((value, nth) => nth >= arity && isMeant(name, value))
  if (index < 0 || isCallback(args, arity)) return undefined
  const takes = ['no arguments', 'one argument'][arity] ?? `${arity} arguments`
  const problem = `takes ${takes}, but argument ${index + 1} is ${describe(args[index])}: leave it out`
  return invalidArgument(`${name}()`, problem)
}

export function refuseExtraArguments(name: string, args: readonly unknown[], arity: number): void {
  const error = args.length > arity ? extraArgumentError(name, args, arity) : undefined
  if (error !== undefined) throw error
}

function isMeant(name: string, value: unknown): boolean {
  if (!LISTENERS.has(name)) return value !== undefined
  if (!isRecord(value) || Object.getPrototypeOf(value) !== Object.prototype) return false
  return Object.keys(value).length > 0 && !OF_RESULTS.some((key) => key in value)
}

/** Whether the arguments are those of `map()`, `forEach()` or `Array.from()`: a value, its key, and perhaps their collection. */
function isCallback(args: readonly unknown[], arity: number): boolean {
  const [value, key, collection] = args
  if (args.length === 2) return arity === 1 && Number.isInteger(key)
  if (args.length !== 3) return false
  if (Array.isArray(collection)) return typeof key === 'number' && Object.is(collection[key], value)
  return (collection instanceof Set || collection instanceof Map) && collection.has(key)
}

/** Returns a function that refuses more arguments than `method` declares. */
function strict(name: string, method: Method): Method {
  const arity = method.length
  return function (this: unknown, ...args) {
    const error = args.length > arity ? extraArgumentError(name, args, arity) : undefined
    if (error === undefined) return method.apply(this, args)
    if (isAsyncFunction(method) || PROMISING.has(name)) return Promise.reject(error)
    throw error
  }
}

/** Makes methods of an object, a class or a prototype strict; by default all. They must have no default or rest parameters. */
export function strictMethods<T extends object>(
  target: T,
  names: readonly (keyof T & string)[] = Object.getOwnPropertyNames(target) as (keyof T & string)[],
): T {
  const isOfClass = typeof target === 'function' || Object.hasOwn(target, 'constructor')
  for (const name of names) {
    const value: unknown = Object.getOwnPropertyDescriptor(target, name)?.value
    if (typeof value !== 'function' || name === 'constructor') continue
    const checked = strict(name, value as Method)
    // For the objects that each store makes, this would slow down opening by a twentieth.
    if (isOfClass) {
      Object.defineProperties(checked, { name: { value: name }, length: { value: value.length } })
    }
    target[name] = checked as T[typeof name]
  }
  return target
}
