// Validates and copies conditions on the fields of stored JSON at the call.

import { describe, isRecord } from '../../base/describe.js'
import { invalidArgument } from '../../base/errors.js'
import { isDateValue } from '../../base/validate/clock.js'
import type { JsonMatch, Scalar } from '../../types/index.js'

// The engine has the same limit. It also ends objects that contain themselves.
const MAX_DEPTH = 100

export function checkJsonMatch(value: unknown, argument: string, depth = 1): JsonMatch {
  if (!isRecord(value)) {
    throw invalidArgument(
      argument,
      `must be an object with the members to match, like { total: 3 }, not ${describe(value)}`,
    )
  }
  if (depth > MAX_DEPTH) {
    throw invalidArgument(argument, `is nested more than ${MAX_DEPTH} levels deep`)
  }
  const keys = Object.keys(value)
  if (keys.length === 0) {
    throw invalidArgument(argument, 'has no members: leave it out to match every event')
  }
  // No spread, because V8 makes a new hidden class each time that it freezes the result of one.
  const copy: Record<string, JsonMatch[string]> = {}
  for (const key of keys) {
    const wanted = checkWanted((value as JsonMatch)[key], `${argument}.${key}`, depth)
    // An assignment would not shadow __proto__.
    if (key in copy) Object.defineProperty(copy, key, { value: wanted, enumerable: true })
    else copy[key] = wanted
  }
  return Object.freeze(copy)
}

function checkWanted(wanted: unknown, argument: string, depth: number): JsonMatch[string] {
  if (Array.isArray(wanted)) {
    return Object.freeze(
      Array.from(wanted, (one: unknown, i) => checkScalar(one, `${argument}[${i}]`)),
    )
  }
  return isRecord(wanted)
    ? checkJsonMatch(wanted, argument, depth + 1)
    : checkScalar(wanted, argument)
}

function checkScalar(value: unknown, argument: string): Scalar {
  switch (typeof value) {
    case 'string':
    case 'boolean':
      return value
    case 'number':
      if (Number.isFinite(value)) return value
      throw invalidArgument(argument, `is ${value}, which JSON cannot hold`)
    case 'undefined':
      throw invalidArgument(argument, 'is undefined: leave it out, or give null to match null')
    default: {
      if (value === null) return value
      const advice = isDateValue(value) ? ', which JSON has as its toISOString()' : ''
      const problem = `must be a string, a number, a boolean or null, not ${describe(value)}${advice}`
      throw invalidArgument(argument, problem)
    }
  }
}
