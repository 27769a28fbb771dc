// Validates filters, and copies them during the call so that later changes by the caller have no effect.
//
// A checked filter has the spelling in which filters are stored and sent to the writer. That differs from what a program
// writes: `{ prefix: 'order:' }` becomes `'order:*'`, and the names of members lose their escapes. written-filters.ts
// converts it back.

import { inspect } from 'node:util'
import type { Filter, Glob, JsonMatch, Pattern } from '../../types/index.js'
import { writeUuid } from '../codec/uuid.js'
import { describe, isRecord } from '../errors/describe.js'
import { invalidArgument, wrapThrown } from '../errors/errors.js'
import { withinLimit, withValueLimit } from '../limits.js'
import { clockBound } from '../validate/clock.js'
import { endsInStar, quoted, refuseEntityStar, refuseScopeStar } from '../validate/no-pattern.js'
import { noTags } from '../validate/no-tags.js'
import { type Fields, refuseUnknownKeys } from '../validate/options.js'
import { wellFormed } from '../validate/text.js'
import type { CheckedFilter, CheckedRange } from './checked-filter.js'
import { checkJsonMatch, checkStoredJsonMatch } from './json-match.js'
import { refuseInvalidGlob } from './patterns.js'
import { storedEntity, storedScope } from './written-filters.js'

/** A filter list that matches every event. */
export const EVERYTHING: readonly CheckedFilter[] = Object.freeze([Object.freeze({})])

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

/** The checks of the members that a program spells differently from a stored filter. */
interface Spelling {
  readonly entity: Check<readonly Pattern[]>
  readonly fact: Check<readonly (string | Glob)[]>
  readonly scope: Check<readonly Pattern[]>
  readonly allTags: Check<readonly string[]>
  readonly json: Check<JsonMatch>
}

const WRITTEN: Spelling = {
  entity: checkEntities,
  fact: checkFactPatterns,
  scope: checkScopes,
  allTags: checkAllTags,
  json: checkJsonMatch,
}

const STORED: Spelling = {
  entity: checkPatterns,
  fact: (value, argument) => eachOf(value, argument, checkStoredFact),
  scope: checkScopePatterns,
  allTags: checkStrings,
  json: checkStoredJsonMatch,
}

/** Checks one filter or a list of them, as a program writes them. */
export function checkFilters(
  value: unknown,
  argument: string,
  spelling = WRITTEN,
): readonly CheckedFilter[] {
  try {
    return withValueLimit(argument, () => {
      if (!Array.isArray(value)) return Object.freeze([checkFilter(value, argument, spelling)])
      return Object.freeze(
        Array.from(withinLimit(value, argument), (filter: unknown, i) =>
          checkFilter(filter, `${argument}[${i}]`, spelling),
        ),
      )
    })
  } catch (error) {
    throw wrapThrown(argument, error)
  }
}

/** Checks filters that were stored, or that another process has checked. They keep their spelling and meaning. */
export const checkStoredFilters = (value: unknown, argument: string): readonly CheckedFilter[] =>
  checkFilters(value, argument, STORED)

export function checkFilter(value: unknown, argument: string, spelling = WRITTEN): CheckedFilter {
  if (typeof value === 'string') {
    const entity = endsInStar(value) ? `{ prefix: ${quoted(value.slice(0, -1))} }` : describe(value)
    throw invalidArgument(argument, `must be a filter, like { entity: ${entity} }`)
  }
  const given = knownFields(value, argument, FILTER_KEYS)
  const filter: { -readonly [K in keyof CheckedFilter]: CheckedFilter[K] } = {}
  // Each key has a line of its own, because V8 looks up a literal key much faster than one in a variable.
  if ('entity' in given) filter.entity = field(given.entity, `${argument}.entity`, spelling.entity)
  if ('fact' in given) filter.fact = field(given.fact, `${argument}.fact`, spelling.fact)
  if ('scope' in given) filter.scope = field(given.scope, `${argument}.scope`, spelling.scope)
  if ('clock' in given) filter.clock = field(given.clock, `${argument}.clock`, checkRange)
  if ('tags' in given)
    filter.tags = field(given.tags, `${argument}.tags`, (tags, own) =>
      checkTags(tags, own, spelling),
    )
  if ('payload' in given)
    filter.payload = field(given.payload, `${argument}.payload`, spelling.json)
  if ('metadata' in given)
    filter.metadata = field(given.metadata, `${argument}.metadata`, spelling.json)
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

/** Checks patterns in which a final `*` marks a prefix, as in tokens and stored filters. */
export function checkPatterns(value: unknown, argument: string): readonly Pattern[] {
  return eachOf(value, argument, checkPattern)
}

/**
 * Checks patterns of scopes. One that ends in `*` must end in `/*`, so that it matches whole parts of a scope:
 * `org:acme*` would match `org:acme2` too.
 */
export function checkScopePatterns(value: unknown, argument: string): readonly Pattern[] {
  return eachOf(value, argument, (one, own) => wholeParts(checkPattern(one, own), argument))
}

function wholeParts(scope: Pattern, argument: string): Pattern {
  if (!endsInStar(scope) || scope === '*' || scope.endsWith('/*')) return scope
  throw invalidArgument(
    argument,
    `'${scope}' ends in '*' but not in '/*': write '${scope.slice(0, -1)}/*' for the scope and what is below it, or { prefix } for a prefix of characters`,
  )
}

/** Checks a program's entities. A prefix gets the spelling under which states, checkpoints and rules are saved. */
export function checkEntities(value: unknown, argument: string): readonly Pattern[] {
  return eachOf(value, argument, checkEntity)
}

function checkEntity(value: unknown, argument: string): Pattern {
  refuseEntityStar(value, argument)
  return storedEntity(checkPattern(value, argument))
}

export function checkScopes(value: unknown, argument: string): readonly Pattern[] {
  return eachOf(value, argument, (one, own) => {
    refuseScopeStar(one, own)
    return storedScope(wholeParts(checkPattern(one, own), argument))
  })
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

function checkStoredFact(value: unknown, argument: string): string | Glob {
  const isGlob = isRecord(value) && 'glob' in value
  return isGlob ? (checkPattern(value, argument) as Glob) : wellFormed(value, argument)
}

export function checkFactPatterns(value: unknown, argument: string): readonly (string | Glob)[] {
  return eachOf(value, argument, (one, own) => {
    if (!endsInStar(one)) return checkStoredFact(one, own)
    const problem = `ends in '*', but a string is a name: write { glob: ${quoted(one)} } for a pattern. In a glob, a backslash makes a star literal`
    throw invalidArgument(own, problem)
  })
}

/** Checks facts where no pattern is possible. */
export function checkFacts(value: unknown, argument: string): readonly string[] {
  const facts = Array.isArray(value)
    ? checkStrings(value, argument)
    : Object.freeze([wellFormed(value, argument)])
  const starred = facts.find(endsInStar)
  if (starred === undefined) return facts
  const problem = `has ${describe(starred)}, but takes no patterns: list each fact, or leave it out for all facts`
  throw invalidArgument(argument, problem)
}

export function checkAllTags(value: unknown, argument: string): readonly string[] {
  const tags = checkStrings(value, argument)
  if (tags.length > 0) return tags
  throw noTags(argument)
}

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

function checkTags(
  value: unknown,
  argument: string,
  spelling: Spelling,
): NonNullable<Filter['tags']> {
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
  if ('any' in given) tags.any = field(given.any, `${argument}.any`, checkStrings)
  if ('all' in given) tags.all = field(given.all, `${argument}.all`, spelling.allTags)
  return Object.freeze(tags)
}
