// Copies a value that has not been validated yet, and may therefore be circular or hold anything.

import { arrayProblem } from './lost-in-json.js'

/** Copies plain objects and lists. Other objects go through `other`, so that a later check still sees what they are. */
export const plainCopy = (value: unknown, other: (value: object) => object = same): unknown =>
  copyOf(value, other, new Map())

const same = (value: object): object => value

function copyOf(
  value: unknown,
  other: (value: object) => object,
  copies: Map<object, object>,
): unknown {
  if (typeof value !== 'object' || value === null) return value
  const prototype: unknown = Object.getPrototypeOf(value)
  const isPlain =
    prototype === Object.prototype || prototype === Array.prototype || prototype === null
  // A copy would lack the hidden members that a `toJSON()` may read.
  if (!isPlain || ('toJSON' in value && typeof value.toJSON === 'function')) return other(value)
  if (Array.isArray(value) && arrayProblem(value) !== undefined) return other(value)
  const known = copies.get(value)
  if (known !== undefined) return known
  const copy = Array.isArray(value) ? value.slice() : { ...value }
  copies.set(value, copy)
  const members = copy as Record<string | number, unknown>
  for (const key of Array.isArray(copy) ? copy.keys() : Object.keys(copy))
    if (typeof members[key] === 'object') members[key] = copyOf(members[key], other, copies)
  return copy
}
