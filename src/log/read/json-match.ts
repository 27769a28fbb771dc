// Validates and copies the `payload` and `metadata` members of a filter, which match fields of stored JSON.

import { describe, isRecord } from '../../base/describe.js'
import { invalidArgument } from '../../base/errors.js'
import { withinLimit } from '../../base/limits.js'
import { isDateValue } from '../../base/validate/clock.js'
import { isFirstWarning, warn } from '../../base/warnings.js'
import type { ExactNumber, Filter, JsonMatch, Scalar } from '../../types/index.js'
import { isAmbiguous, isJsonNumber } from '../codec/exact-numbers.js'
import { isRawJson } from '../codec/json.js'

// The engine has the same limit. It also stops the recursion for circular objects.
const MAX_DEPTH = 100

export function checkJsonMatch(value: unknown, argument: string, depth = 1): JsonMatch {
  if (!isRecord(value) || isRawJson(value)) {
    throw invalidArgument(
      argument,
      `must be an object with the members to match, like { total: 3 }, not ${isRawJson(value) ? value.rawJSON : describe(value)}`,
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
    // Assigning to `__proto__` would set the prototype instead of creating a member.
    if (key in copy) Object.defineProperty(copy, key, { value: wanted, enumerable: true })
    else copy[key] = wanted
  }
  return Object.freeze(copy)
}

function checkWanted(wanted: unknown, argument: string, depth: number): JsonMatch[string] {
  if (Array.isArray(wanted)) {
    return Object.freeze(
      Array.from(withinLimit(wanted, argument), (one: unknown, i) =>
        checkScalar(one, `${argument}[${i}]`),
      ),
    )
  }
  if (isRecord(wanted) && !isRawJson(wanted)) return checkJsonMatch(wanted, argument, depth + 1)
  const scalar = checkScalar(wanted, argument)
  // An exact number is wrapped in a list. On its own, it would be read as a condition on a member named rawJSON.
  return isRecord(scalar) ? Object.freeze([scalar]) : scalar
}

/** Returns a plain object, so that a filter keeps its digits when it is saved or sent as JSON. */
function checkDigits(digits: unknown, argument: string): ExactNumber {
  if (typeof digits !== 'string' || !isJsonNumber(digits))
    throw invalidArgument(argument, `must be raw JSON of a number, not of ${describe(digits)}`)
  return Object.freeze({ rawJSON: digits })
}

/**
 * Rejects a deletion's filters if they contain a number that JavaScript has probably rounded. Such a filter would miss
 * the intended events, and could match those of another id.
 */
export function refuseRoundedNumbers(filters: readonly Filter[], argument: string): void {
  const visit = (value: unknown, path: string): void => {
    if (typeof value === 'number' && isAmbiguous(value)) {
      const problem = `is ${value}, which has more digits than a JavaScript number can hold exactly: pass a bigint with all digits, which event.text() shows`
      throw invalidArgument(path, problem)
    }
    if (typeof value !== 'object' || value === null) return
    for (const [key, one] of Object.entries(value))
      visit(one, Array.isArray(value) ? `${path}[${key}]` : `${path}.${key}`)
  }
  for (const { payload, metadata } of filters) visit({ payload, metadata }, argument)
}

/** Warns once per field about a rounded id. A number beyond 64 bits is probably a measurement, which may be rounded. */
function warnIfRoundedId(value: number, argument: string): void {
  if (Math.abs(value) > 2 ** 64) return
  const field = argument.replace(/\[\d+\]/g, '')
  if (!isFirstWarning('rounded number', field)) return
  warn(
    'TETRALOG_FILTER',
    `${argument} has more digits than a JavaScript number can hold exactly, so it also matches neighbouring ids. Pass a bigint with all digits, which event.text() shows.`,
  )
}

function checkScalar(value: unknown, argument: string): Scalar | ExactNumber {
  switch (typeof value) {
    case 'string':
    case 'boolean':
      return value
    case 'number':
      if (isAmbiguous(value)) warnIfRoundedId(value, argument)
      if (Number.isFinite(value)) return value
      throw invalidArgument(argument, `is ${value}, which JSON cannot hold`)
    case 'bigint':
      return checkDigits(String(value), argument)
    case 'undefined':
      throw invalidArgument(argument, 'is undefined: leave it out, or pass null to match null')
    default: {
      if (value === null) return value
      if (isRecord(value) && 'rawJSON' in value) return checkDigits(value.rawJSON, argument)
      const advice = isDateValue(value) ? ', which JSON has as its toISOString()' : ''
      const problem = `must be a string, a number, a boolean or null, not ${describe(value)}${advice}`
      throw invalidArgument(argument, problem)
    }
  }
}
