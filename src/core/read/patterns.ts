// Matches names against patterns. The engine does the matching, so that patterns mean the same everywhere.

import type { Pattern } from '../../types/index.js'
import { matchesName } from '../addon/binding.js'
import { fromNative, invalidArgument, withArgumentNamed } from '../errors/errors.js'
import type { CheckedFilter } from './checked-filter.js'
import { querySpec } from './spec.js'

/** Whether a filter allows this entity, fact or scope. Throws if one of its patterns is invalid. */
export function admits(
  filter: CheckedFilter,
  coordinate: 'entity' | 'fact' | 'scope',
  name: string,
): boolean {
  const patterns = filter[coordinate]
  try {
    return (
      patterns === undefined ||
      matchesName(querySpec([{ [coordinate]: patterns }], {}, undefined), name)
    )
  } catch (error) {
    throw fromNative(error)
  }
}

/** Like `admits()`, but needs no call into the engine for exact facts. */
export function admitsFact(filter: CheckedFilter, fact: string): boolean {
  const facts = filter.fact
  if (facts?.every((one) => typeof one === 'string')) return facts.includes(fact)
  return admits(filter, 'fact', fact)
}

/** Validates a glob immediately, and reports the engine's error under the caller's name for the argument. */
export function refuseInvalidGlob(glob: string, argument: string): void {
  try {
    admits({ entity: [{ glob }] }, 'entity', '')
  } catch (error) {
    throw invalidArgument(argument, withArgumentNamed(error as Error, () => '').trimStart())
  }
}

/**
 * Whether an event could match both lists of filters. It considers only entities, facts and scopes, and errs towards
 * true.
 */
export function mayOverlap(
  ones: readonly CheckedFilter[],
  others: readonly CheckedFilter[],
): boolean {
  const coordinates = ['entity', 'fact', 'scope'] as const
  const overlap = (one: CheckedFilter, other: CheckedFilter): boolean =>
    coordinates.every((coordinate) => {
      const [left = [''], right = ['']] = [one, other].map((filter) =>
        filter[coordinate]?.map(literalStart),
      )
      return left.some((a) => right.some((b) => a.startsWith(b) || b.startsWith(a)))
    })
  return ones.some((one) => others.some((other) => overlap(one, other)))
}

/** Whether a pattern is a literal name, rather than a prefix or a glob. */
export const isExact = (pattern: Pattern): boolean => literalStart(pattern).endsWith('\0')

/**
 * Returns the prefix that all matching names share. An exact name gets a final NUL, so that it is not a prefix of
 * longer names.
 */
function literalStart(pattern: Pattern): string {
  if (typeof pattern === 'string')
    return pattern.endsWith('*') ? pattern.slice(0, -1) : `${pattern}\0`
  if ('exact' in pattern) return `${pattern.exact}\0`
  return 'prefix' in pattern ? pattern.prefix : pattern.glob.replace(/[*?\\].*/s, '')
}
