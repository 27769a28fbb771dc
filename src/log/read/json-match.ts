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
  // A spread reads each member once, and keeps one that is named __proto__ as an own property.
  const copy: Record<string, unknown> = { ...value }
  const keys = Object.keys(copy)
  if (keys.length === 0) {
    throw invalidArgument(argument, 'has no members: leave it out to match every event')
  }
  for (const key of keys) copy[key] = checkWanted(copy[key], `${argument}.${key}`, depth)
  return Object.freeze(copy) as JsonMatch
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
