// Validates and copies the `payload` and `metadata` members of a filter, which match fields of stored JSON.

import type { ExactNumber, Filter, JsonMatch, Scalar } from '../../types/index.js'
import { isAmbiguous, isJsonNumber } from '../codec/exact-numbers.js'
import { isRawJson, memberPath } from '../codec/json.js'
import { matchProblem } from '../codec/lost-in-json.js'
import { describe, isRecord } from '../errors/describe.js'
import { invalidArgument } from '../errors/errors.js'
import { countValues, withinLimit } from '../limits.js'
import { isDateValue } from '../validate/clock.js'

// The engine has the same limit. It also stops the recursion for circular objects.
const MAX_DEPTH = 100

/** The operators of MongoDB and its imitators. Other names with a dollar sign, such as `$correlationId`, are real. */
const OPERATOR =
  /^\\*\$(?:eq|ne|neq|gt|gte|lt|lte|in|nin|notIn|between|not|and|or|nor|exists|regex|like|ilike|startsWith|endsWith|contains|includes|all|elemMatch|size|mod|expr|where)$/

/** The condition that a top-level member is absent. Only the alternatives for former names have it. */
export const ABSENT: JsonMatch = Object.freeze({})

const isAbsent = (wanted: unknown): boolean => isRecord(wanted) && Object.keys(wanted).length === 0

/** Whether a filter was derived from another one, for the former name of a field. */
export const isOfFormerName = ({ payload }: Filter): boolean =>
  payload !== undefined && Object.values(payload).some(isAbsent)

/** Checks a match as a program writes it, and removes the escapes from its names. */
export const checkJsonMatch = (value: unknown, argument: string): JsonMatch =>
  checkMembers(value, argument, 1, true)

/** Checks a stored match, whose names are all literal. */
export const checkStoredJsonMatch = (value: unknown, argument: string): JsonMatch =>
  checkMembers(value, argument, 1, false)

const asCode = (name: string): string => `'${name.replace(/[\\']/g, '\\$&')}'`

/** Returns a member's name as a program writes it in a filter. */
function writtenName(name: string): string {
  if (name.includes('.')) return name.replaceAll('.', '\\.')
  return name.includes('$') && OPERATOR.test(name) ? `\\${name}` : name
}

/** The inverse of `writtenName()`. It refuses a name that looks like a path or an operator, and so would match nothing. */
function literalName(key: string, argument: string): string {
  if (key.includes('.')) {
    if (!/(?<!\\)\./.test(key)) return key.replaceAll('\\.', '.')
    const nested = key
      .split('.', 4)
      .reduceRight(
        (below, name) => `{ ${/^\w+$/.test(name) ? name : asCode(name)}: ${below} }`,
        '…',
      )
    const problem = `has a dot, but a filter takes no paths: write ${nested} for a nested field, or ${asCode(writtenName(key))} for a name with a dot`
    throw invalidArgument(memberPath(argument, [key]), problem)
  }
  if (!key.includes('$') || !OPERATOR.test(key)) return key
  if (key.startsWith('\\')) return key.slice(1)
  const problem = `is an operator, but a filter tests only for a value or for one of a list, as in { status: ['open', 'late'] }: test the rest in your code, or write ${asCode(writtenName(key))} for a field of that name`
  throw invalidArgument(memberPath(argument, [key]), problem)
}

/** Returns a checked match as a program writes it. That is the same object if no name needs an escape. */
export function writtenMatch(match: JsonMatch): JsonMatch {
  let isSame = true
  const members = Object.entries(match).map(([name, wanted]) => {
    const key = writtenName(name)
    const value = isRecord(wanted) ? writtenMatch(wanted as JsonMatch) : wanted
    isSame &&= key === name && value === wanted
    return [key, value] as const
  })
  return isSame ? match : Object.fromEntries(members)
}

function checkMembers(
  value: unknown,
  argument: string,
  depth: number,
  isWritten: boolean,
): JsonMatch {
  if (!isRecord(value) || isRawJson(value)) {
    throw invalidArgument(
      argument,
      `must be an object with the members to match, like { total: 3 }, not ${isRawJson(value) ? value.rawJSON : describe(value)}`,
    )
  }
  if (depth > MAX_DEPTH) {
    throw invalidArgument(argument, `is nested more than ${MAX_DEPTH} levels deep`)
  }
  const problem = matchProblem(value)
  if (problem) throw invalidArgument(argument, problem)
  const keys = Object.keys(value)
  if (keys.length === 0) {
    throw invalidArgument(argument, 'has no members: leave it out to match every event')
  }
  countValues(keys.length)
  // No spread, because V8 makes a new hidden class each time that it freezes the result of one.
  const copy: Record<string, JsonMatch[string]> = {}
  for (const key of keys) {
    const name = isWritten ? literalName(key, argument) : key
    const wanted = checkWanted((value as JsonMatch)[key], `${argument}.${key}`, depth, isWritten)
    // Assigning to `__proto__` would set the prototype instead of creating a member.
    if (name in copy) Object.defineProperty(copy, name, { value: wanted, enumerable: true })
    else copy[name] = wanted
  }
  return Object.freeze(copy)
}

function checkWanted(
  wanted: unknown,
  argument: string,
  depth: number,
  isWritten: boolean,
): JsonMatch[string] {
  if (Array.isArray(wanted)) {
    return Object.freeze(
      Array.from(withinLimit(wanted, argument), (one: unknown, i) =>
        checkScalar(one, `${argument}[${i}]`, isWritten),
      ),
    )
  }
  if (!isWritten && depth === 1 && isAbsent(wanted)) return ABSENT
  if (isRecord(wanted) && !isRawJson(wanted))
    return checkMembers(wanted, argument, depth + 1, isWritten)
  const scalar = checkScalar(wanted, argument, isWritten)
  // An exact number is wrapped in a list. On its own, it would be read as a condition on a member named rawJSON.
  return isRecord(scalar) ? Object.freeze([scalar]) : scalar
}

/** Returns a plain object, so that a filter keeps its digits when it is saved or sent as JSON. */
function checkDigits(digits: unknown, argument: string): ExactNumber {
  if (typeof digits !== 'string' || !isJsonNumber(digits))
    throw invalidArgument(argument, `must be raw JSON of a number, not of ${describe(digits)}`)
  return Object.freeze({ rawJSON: digits })
}

/** JavaScript has probably rounded such a number, so it would miss the intended events, and match those of another id. */
function rounded(value: number, argument: string): Error {
  const problem = `is ${value}, which has more digits than a JavaScript number can hold exactly: pass a bigint with all digits, which event.text() shows, or [{ rawJSON: '${value}' }] for exactly this number`
  return invalidArgument(argument, problem)
}

function checkScalar(value: unknown, argument: string, isWritten: boolean): Scalar | ExactNumber {
  switch (typeof value) {
    case 'string':
    case 'boolean':
      return value
    case 'number':
      if (!Number.isFinite(value))
        throw invalidArgument(argument, `is ${value}, which JSON cannot hold`)
      if (isWritten && isAmbiguous(value)) throw rounded(value, argument)
      return value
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
