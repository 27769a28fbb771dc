// Validates filters, and copies them during the call so that later changes by the caller have no effect.

import { inspect } from 'node:util'
import { describe, isRecord } from '../../base/describe.js'
import { invalidArgument, wrapThrown } from '../../base/errors.js'
import { withinLimit } from '../../base/limits.js'
import { clockBound } from '../../base/validate/clock.js'
import { warnOfStar } from '../../base/validate/no-pattern.js'
import { type Fields, refuseUnknownKeys } from '../../base/validate/options.js'
import { wellFormed } from '../../base/validate/text.js'
import type { Filter, Glob, Pattern } from '../../types/index.js'
import { writeUuid } from '../codec/uuid.js'
import type { CheckedFilter, CheckedRange } from './checked-filter.js'
import { checkJsonMatch } from './json-match.js'
import { refuseInvalidGlob } from './patterns.js'

export const FILTER_KEYS = [
  'entity',
  'fact',
  'scope',
  'clock',
  'tags',
  'payload',
  'metadata',
  'id',
] as const
const CLOCK_KEYS = ['from', 'to', 'before'] as const
const PATTERN_KEYS = ['exact', 'prefix', 'glob'] as const
const TAG_KEYS = ['any', 'all'] as const

/** A filter list that matches every event. */
export const EVERYTHING: readonly CheckedFilter[] = Object.freeze([Object.freeze({})])

type Check<T> = (value: unknown, argument: string) => T

/** Throws unless the value is a plain object with only known keys. */
function knownFields<K extends string>(
  value: unknown,
  argument: string,
  known: readonly K[],
): Fields<K> {
  if (!isRecord(value)) {
    throw invalidArgument(argument, `must be a plain object, not ${describe(value)}`)
  }
  refuseUnknownKeys(value, argument, known)
  return value
}

/** Checks the value of a key that is present. An explicit undefined is rejected. */
function field<T>(value: unknown, argument: string, check: Check<T>): T {
  if (value !== undefined) return check(value, argument)
  throw invalidArgument(
    argument,
    'is undefined, which would match everything: leave the key out to mean that',
  )
}

/** Checks one filter or a list of them. */
export function checkFilters(value: unknown, argument: string): readonly CheckedFilter[] {
  try {
    if (!Array.isArray(value)) return Object.freeze([checkFilter(value, argument)])
    return Object.freeze(
      Array.from(withinLimit(value, argument), (filter: unknown, i) =>
        checkFilter(filter, `${argument}[${i}]`),
      ),
    )
  } catch (error) {
    throw wrapThrown(argument, error)
  }
}

export function checkFilter(value: unknown, argument: string): CheckedFilter {
  if (typeof value === 'string') {
    throw invalidArgument(argument, `must be a filter, like { entity: ${describe(value)} }`)
  }
  const given = knownFields(value, argument, FILTER_KEYS)
  const filter: { -readonly [K in keyof CheckedFilter]: CheckedFilter[K] } = {}
  // Each key has a line of its own, because V8 looks up a literal key much faster than one in a variable.
  if ('entity' in given) filter.entity = field(given.entity, `${argument}.entity`, checkPatterns)
  if ('fact' in given) filter.fact = field(given.fact, `${argument}.fact`, checkFactPatterns)
  if ('scope' in given) filter.scope = field(given.scope, `${argument}.scope`, checkScopes)
  if ('clock' in given) filter.clock = field(given.clock, `${argument}.clock`, checkRange)
  if ('tags' in given) filter.tags = field(given.tags, `${argument}.tags`, checkTags)
  if ('payload' in given)
    filter.payload = field(given.payload, `${argument}.payload`, checkJsonMatch)
  if ('metadata' in given)
    filter.metadata = field(given.metadata, `${argument}.metadata`, checkJsonMatch)
  if ('id' in given) filter.id = field(given.id, `${argument}.id`, checkIds)
  return Object.freeze(filter)
}

/** Checks one value, or each of a list. */
function eachOf<T>(value: unknown, argument: string, check: Check<T>): readonly T[] {
  if (!Array.isArray(value)) return Object.freeze([check(value, argument)])
  return Object.freeze(
    Array.from(withinLimit(value, argument), (one: unknown, i) => check(one, `${argument}[${i}]`)),
  )
}

const checkIds: Check<readonly string[]> = (value, argument) => eachOf(value, argument, checkId)

function checkId(value: unknown, argument: string): string {
  writeUuid(new Uint8Array(16), 0, value, argument)
  return (value as string).toLowerCase()
}

export function checkPatterns(value: unknown, argument: string): readonly Pattern[] {
  return eachOf(value, argument, checkPattern)
}

/**
 * Checks patterns of scopes. One that ends in `*` must end in `/*`, so that it matches whole parts of a scope:
 * `org:acme*` would match `org:acme2` too.
 */
export function checkScopes(value: unknown, argument: string): readonly Pattern[] {
  const patterns = checkPatterns(value, argument)
  for (const pattern of patterns) {
    if (typeof pattern !== 'string' || pattern === '*') continue
    if (pattern.endsWith('*') && !pattern.endsWith('/*')) {
      throw invalidArgument(
        argument,
        `'${pattern}' ends in '*' but not in '/*': write '${pattern.slice(0, -1)}/*' for the scope and what is below it, or { prefix } for a prefix of characters`,
      )
    }
  }
  return patterns
}

function checkPattern(value: unknown, argument: string): Pattern {
  if (typeof value === 'string') return wellFormed(value, argument)
  try {
    return objectPattern(value, argument)
  } catch (error) {
    throw wrapThrown(argument, error)
  }
}

function objectPattern(value: unknown, argument: string): Pattern {
  if (!isRecord(value)) {
    throw invalidArgument(
      argument,
      `must be a string, { exact }, { prefix } or { glob }, not ${describe(value)}`,
    )
  }
  const given = knownFields(value, argument, PATTERN_KEYS)
  const [first, ...others] = PATTERN_KEYS.filter((key) => key in given).map(
    (key) => [key, field(given[key], `${argument}.${key}`, wellFormed)] as const,
  )
  if (first === undefined || others.length > 0)
    throw invalidArgument(argument, 'must have one of exact, prefix and glob')
  const [kind, text] = first
  if (kind === 'glob') refuseInvalidGlob(text, argument)
  return Object.freeze({ [kind]: text }) as unknown as Pattern
}

export function checkFactPatterns(value: unknown, argument: string): readonly (string | Glob)[] {
  return eachOf(value, argument, (one, own) => {
    if (isRecord(one) && 'glob' in one) return checkPattern(one, own) as Glob
    const fact = wellFormed(one, own)
    warnOfStar(
      fact,
      'fact',
      (quoted) => `The fact ${quoted} is taken literally: write { glob: ${quoted} } for a pattern.`,
    )
    return fact
  })
}

export function checkFacts(value: unknown, argument: string): readonly string[] {
  const facts = Array.isArray(value)
    ? checkStrings(value, argument)
    : Object.freeze([wellFormed(value, argument)])
  return literal('fact', facts)
}

export function checkTagList(value: unknown, argument: string): readonly string[] {
  return literal('tag', checkStrings(value, argument))
}

/** Returns names that are matched literally, and warns about any that looks like a pattern. */
function literal(kind: 'fact' | 'tag', names: readonly string[]): readonly string[] {
  for (const name of names) warnOfStar(name, kind, (quoted) => noPattern(kind, quoted))
  return names
}

const noPattern = (kind: string, quoted: string): string =>
  `The ${kind} ${quoted} is taken literally: list each ${kind} that you mean.`

export function checkStrings(value: unknown, argument: string): readonly string[] {
  if (!Array.isArray(value)) {
    throw invalidArgument(argument, `must be an array of strings, not ${describe(value)}`)
  }
  return Object.freeze(
    Array.from(withinLimit(value, argument), (text: unknown, i) =>
      wellFormed(text, `${argument}[${i}]`),
    ),
  )
}

function checkRange(value: unknown, argument: string): CheckedRange {
  if (!isRecord(value)) {
    throw invalidArgument(
      argument,
      `must be a range, { from, to, before } with one or more of these, not ${describe(value)}`,
    )
  }
  const given = knownFields(value, argument, CLOCK_KEYS)
  const range: { -readonly [K in keyof CheckedRange]: CheckedRange[K] } = {}
  for (const key of CLOCK_KEYS) {
    if (!(key in given)) continue
    range[key] = field(given[key], `${argument}.${key}`, (bound, own) =>
      clockBound(bound, key, own),
    )
  }
  return Object.freeze(range)
}

function checkTags(value: unknown, argument: string): NonNullable<Filter['tags']> {
  if (typeof value === 'string' || Array.isArray(value)) {
    const list = inspect(typeof value === 'string' ? [value] : value, {
      breakLength: Infinity,
      depth: 0,
      maxArrayLength: 3,
      maxStringLength: 40,
    })
    throw invalidArgument(
      argument,
      `must say whether one of the tags is enough: { any: ${list} } or { all: ${list} }`,
    )
  }
  const given = knownFields(value, argument, TAG_KEYS)
  const tags: { any?: readonly string[]; all?: readonly string[] } = {}
  if ('any' in given) tags.any = field(given.any, `${argument}.any`, checkTagList)
  if ('all' in given) tags.all = field(given.all, `${argument}.all`, checkTagList)
  return Object.freeze(tags)
}
