// Matches a name against patterns. The engine does it, so that patterns have one meaning.
import { messageOf } from '../../base/describe.js'
import { fromNative, invalidArgument } from '../../base/errors.js'
import { matchesName } from '../../native/binding.js'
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
