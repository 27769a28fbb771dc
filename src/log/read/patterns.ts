// Matches a name against patterns. The engine does it, so that patterns have one meaning.
import { messageOf } from '../../base/describe.js'
import { fromNative, invalidArgument } from '../../base/errors.js'
import { matchesName } from '../../native/binding.js'
import type { Pattern } from '../../types/index.js'
import type { CheckedFilter } from './filter.js'
import { querySpec } from './spec.js'

/** Whether a filter lets events have a name in one coordinate. Throws if one of its patterns is invalid. */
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

/** Throws at the call what the engine would say of a glob later, under the caller's name for it. */
export function refuseInvalidGlob(glob: string, argument: string): void {
  try {
    admits({ entity: [{ glob }] }, 'entity', '')
  } catch (error) {
    throw invalidArgument(argument, messageOf(error).replace(/^\S+ /, ''))
  }
}

/** Whether an event can match both lists of filters. It looks only at entities, facts and scopes, and says yes when in doubt. */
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

/** Returns the text that all matching names begin with. For an exact name it ends in a NUL, so that no longer name has it. */
function literalStart(pattern: Pattern): string {
  if (typeof pattern === 'string')
    return pattern.endsWith('*') ? pattern.slice(0, -1) : `${pattern}\0`
  if ('exact' in pattern) return `${pattern.exact}\0`
  return 'prefix' in pattern ? pattern.prefix : pattern.glob.replace(/[*?\\].*/s, '')
}
