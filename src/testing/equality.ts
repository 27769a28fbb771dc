import { deepStrictEqual } from 'node:assert'
import { isDeepStrictEqual } from 'node:util'
import { isMap, isSet } from 'node:util/types'
import { kindOf } from '../core/codec/contents.js'
import { isTemporal } from '../core/codec/lost-in-json.js'
import { isPlainDate } from '../core/codec/plain-date.js'
import { isRecord } from '../core/errors/describe.js'

/**
 * Like `deepStrictEqual()`, except that a date of fake timers equals a real one with the same time, and that Temporal
 * values are compared by their content.
 */
export function assertEqual(actual: unknown, expected: unknown): void {
  const [one, other] = [comparable(actual, new Map()), comparable(expected, new Map())]
  if (isDeepStrictEqual(one, other)) return
  // The error gets the originals if they show the difference, because the copies lack private fields.
  deepStrictEqual(actual, expected)
  deepStrictEqual(one, other)
}

/**
 * Copies a value, so that all its dates are of one class. A Temporal value becomes text, because Node.js takes any two of
 * one class as equal. `copies` has the objects that were already visited.
 */
function comparable(value: unknown, copies: Map<object, object>): unknown {
  if (typeof value !== 'object' || value === null) return value
  if (isPlainDate(value)) return new Date(value.getTime())
  if (isTemporal(value)) return { [kindOf(value)]: value.toJSON() }
  if (copies.has(value)) return copies.get(value)
  const copy = emptyLike(value)
  if (copy === undefined) return value
  copies.set(value, copy)
  const inner = (one: unknown): unknown => comparable(one, copies)
  if (isMap(value) && isMap(copy)) for (const [key, one] of value) copy.set(inner(key), inner(one))
  if (isSet(value) && isSet(copy)) for (const one of value) copy.add(inner(one))
  for (const [key, one] of Object.entries(value)) Reflect.set(copy, key, inner(one))
  return Object.setPrototypeOf(copy, Object.getPrototypeOf(value))
}

function emptyLike(value: object): object | undefined {
  if (Array.isArray(value)) return value.slice()
  if (isMap(value)) return new Map()
  if (isSet(value)) return new Set()
  return isRecord(value) ? { ...value } : undefined
}
