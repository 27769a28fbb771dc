// Converts expected versions to the engine's form: a kind and, for an exact expectation, a version.

import { EXPECT } from '../addon/layouts.js'
import { describe, isRecord } from '../errors/describe.js'
import { invalidArgument } from '../errors/errors.js'
import { numberAdvice } from '../validate/options.js'
import { suggest } from '../validate/suggestion.js'

/** Returned for a value that is not a valid expected version. */
export const NO_EXPECTATION = -1

const WORDS = ['any', 'none', 'exists'] as const

/** Returns the kind of a value, or `NO_EXPECTATION`. */
export function kindOfExpectation(value: unknown): number {
  switch (value) {
    case undefined:
      return EXPECT.notGiven
    case 'any':
      return EXPECT.any
    case 'none':
      return EXPECT.new
    // -1 is the version of an entity without visible events, so that `expect: await store.version(id)` works.
    case -1:
      return EXPECT.none
    case 'exists':
      return EXPECT.exists
  }
  const isVersion = typeof value === 'number' && Number.isSafeInteger(value) && value >= 0
  return isVersion ? EXPECT.version : NO_EXPECTATION
}

/** Creates the error for a value that is not a valid expected version. */
export function refusedExpectation(value: unknown, argument: string): Error {
  const isObject = typeof value === 'object' && value !== null
  const advice = isObject ? versionAdvice(value) : numberAdvice(value)
  return invalidArgument(
    argument,
    `must be 'any', 'none', 'exists' or a version (an integer from -1 to 2^53 - 1), not ${describe(value)}${advice}`,
    typeof value === 'string' ? suggest(value, WORDS) : undefined,
  )
}

/** Like `kindOfExpectation()`, but throws. Use it where the argument's name is available without building a string. */
export function expectationKind(value: unknown, argument: string): number {
  const kind = kindOfExpectation(value)
  if (kind === NO_EXPECTATION) throw refusedExpectation(value, argument)
  return kind
}

/** Throws unless an object is a map from entities to expected versions. */
export function requireVersionMap(value: object, argument: string): void {
  const advice = versionAdvice(value)
  if (advice === '' && isRecord(value)) return
  throw invalidArgument(
    argument,
    `must be an expected version, or a plain object of them by entity, like { 'order:1': 'none' }, not ${describe(value)}${advice}`,
  )
}

/** If a receipt or an event was passed instead of a version, returns advice on which field to use. */
function versionAdvice(value: object): string {
  const { lastVersion, versions, position, link } = value as Readonly<Record<string, unknown>>
  if (typeof lastVersion === 'number' && typeof versions === 'object') {
    return ': for a receipt, pass receipt.lastVersion (with one event, receipt.version is the same)'
  }
  return typeof position === 'number' && typeof link === 'object'
    ? ': for an event, pass event.version'
    : ''
}
