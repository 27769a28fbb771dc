// Converts query parameters and JSON bodies into the store's filters.

import { parseFilter } from '../../core/codec/exact-numbers.js'
import { describe, isRecord } from '../../core/errors/describe.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { stringifyJson } from '../../core/loop/platform.js'
import { withPrefixes } from '../../core/validate/no-pattern.js'
import type { Fields } from '../../core/validate/options.js'
import { dateOfTime, readTime } from '../../core/validate/time.js'
import type { Filter } from '../../types/index.js'
import { query } from './describing.js'
import type { Parameter } from './route.js'
import { listOf, TEXT, UUID } from './schemas.js'

const NAMED = ['entity', 'fact', 'scope'] as const

export const FILTER_PARAMETERS: readonly Parameter[] = [
  query('entity', listOf(TEXT), 'One of these entities. Each may end in a star.'),
  query('fact', listOf(TEXT), 'One of these facts.'),
  query('scope', listOf(TEXT), "One of these scopes. 'a/*' includes the scopes below 'a'."),
  ...NAMED.map((name) =>
    query(
      `${name}Glob`,
      listOf(TEXT),
      `More choices for ${name}, in which * is any text and ? one character.`,
    ),
  ),
  query('tag', listOf(TEXT), 'All of these tags.'),
  query('id', listOf(UUID), 'One of these ids.'),
  query('payload', TEXT, 'A JSON object with members that the payload must have.'),
  query('metadata', TEXT, 'The same for the metadata.'),
  query('since', TEXT, 'The earliest clock, as a date or time of ISO 8601. Default zone: UTC.'),
  query('until', TEXT, 'The latest clock. A date includes its whole day.'),
]

/** The store validates the result. */
export function filterOf(parameters: URLSearchParams): Filter {
  const filter: Record<string, unknown> = {}
  for (const name of NAMED) {
    const globs = parameters.getAll(`${name}Glob`).map((glob) => ({ glob }))
    if (globs.length > 0 || parameters.has(name))
      filter[name] = [...parameters.getAll(name), ...globs]
  }
  if (parameters.has('tag')) filter.tags = { all: parameters.getAll('tag') }
  if (parameters.has('id')) filter.id = parameters.getAll('id')
  for (const name of ['payload', 'metadata']) {
    const text = parameters.get(name)
    if (text !== null) filter[name] = jsonOf(text, name)
  }
  const [from, to] = [timeOf(parameters, 'since'), timeOf(parameters, 'until')]
  if (from || to) filter.clock = { ...(from && { from }), ...(to && { to }) }
  return withPrefixes(filter)
}

function jsonOf(text: string, name: string): unknown {
  try {
    return parseFilter(text)
  } catch {
    throw invalidArgument(name, `must be JSON like {"customer":"ada"}, not ${describe(text)}`)
  }
}

export function timeOf(
  parameters: URLSearchParams,
  name: 'since' | 'until' | 'asOf',
): Date | undefined {
  const text = parameters.get(name)
  return text === null ? undefined : dateOf(text, name)
}

/**
 * Restores the full precision of the numbers in the `payload` and `metadata` of filters or conditions. `value` is the result of
 * parsing `json`.
 */
export function withExactNumbers(value: unknown, json: string): unknown {
  const merged = (one: unknown, exact: unknown): unknown => {
    if (Array.isArray(one)) return one.map((item, nth) => merged(item, (exact as unknown[])[nth]))
    if (!isRecord(one)) return one
    const { match, payload, metadata } = exact as Fields<'match' | 'payload' | 'metadata'>
    return {
      ...one,
      ...('match' in one && { match: merged(one.match, match) }),
      ...('payload' in one && { payload }),
      ...('metadata' in one && { metadata }),
    }
  }
  return /"(?:payload|metadata)"|\\/.test(json) ? merged(value, parseFilter(json)) : value
}

/** Returns the filters of a body as the store takes them. JSON has neither dates nor bytes, so clocks come as text, and so may prefixes. */
export function matchOf(match: unknown): unknown {
  const converted = (given: unknown): unknown => {
    if (!isRecord(given)) return given
    const filter = withPrefixes(given)
    const { since, until, ...rest } = filter as Fields<'since' | 'until' | 'clock'>
    if (!('since' in filter || 'until' in filter))
      return isRecord(rest.clock) ? { ...rest, clock: rangeOf(rest.clock) } : filter
    const clock = {
      ...(since !== undefined && { from: dateOf(since, 'since') }),
      ...(until !== undefined && { to: dateOf(until, 'until') }),
    }
    if ('clock' in rest)
      throw invalidArgument('clock', 'cannot be combined with since and until: leave it out')
    return { ...rest, clock }
  }
  return Array.isArray(match) ? match.map(converted) : converted(match)
}

/** Each bound is a time, or bytes in hexadecimal as events have them. */
function rangeOf(range: object): object {
  const boundOf = (name: string, text: unknown): unknown =>
    typeof text === 'string' && /^(?:[\da-f]{2})*$/.test(text)
      ? Buffer.from(text, 'hex')
      : dateOf(text, `clock.${name}`)
  return Object.fromEntries(
    Object.entries(range).map(([name, text]) => [name, boundOf(name, text)]),
  )
}

/** Writes a value with filters, whose clocks are bytes. */
export const withHexClocks = (value: unknown): string =>
  stringifyJson(value, (_, one: unknown) =>
    one instanceof Uint8Array ? Buffer.from(one).toString('hex') : one,
  )

export function dateOf(text: unknown, name: string): Date {
  // In a query string, the plus sign of a time zone becomes a space unless it is escaped.
  const time =
    typeof text !== 'string'
      ? ''
      : readTime(text.replace(/(:\d\d(?:\.\d+)?) (\d\d(?::?\d\d)?)$/, '$1+$2'))
  if (typeof time !== 'string')
    return dateOfTime(time, ['until', 'asOf', 'clock.to'].includes(name))
  const wanted = `${name === 'asOf' ? 'a position, or ' : ''}a time like 2026-03-03 or 2026-03-03T08:00Z`
  throw invalidArgument(name, `must be ${wanted}, not ${describe(text)}${time && `: ${time}`}`)
}
