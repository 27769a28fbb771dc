import { isDate } from 'node:util/types'

/**
 * Whether a value is a `Date` and nothing more, so that `new Date(value)` is an exact copy. That includes the dates of
 * other realms and of fake timers, but no instance of a program's own subclass.
 */
export function isPlainDate(value: object): value is Date {
  if (!isDate(value) || Object.keys(value).length > 0) return false
  let prototype: object | null = Object.getPrototypeOf(value)
  if (prototype === Date.prototype) return true
  while (prototype !== null && isOfFakeTimers(prototype))
    prototype = Object.getPrototypeOf(prototype)
  // Only the built-in prototype is a direct child of `Object.prototype`.
  const parent = prototype && Object.getPrototypeOf(prototype)
  return parent !== null && Object.getPrototypeOf(parent) === null
}

/**
 * Fake timers replace `Date` with a subclass that has its own `now()`, and adds no members to its instances. Its dates
 * may outlive it.
 */
const isOfFakeTimers = (prototype: object): boolean =>
  Reflect.ownKeys(prototype).length === 1 &&
  Object.hasOwn(prototype, 'constructor') &&
  Object.hasOwn(prototype.constructor, 'now')
