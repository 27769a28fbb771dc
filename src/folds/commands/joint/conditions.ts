// The conditions of a joint command's append. It expects a version of every member, also of one that gets no events.
//
// The engine applies a guard to the events that the append's first condition selects. So that condition names the
// members, and the program's own conditions follow it.

import { markAsOfFold } from '../../../core/append/conditions.js'
import { coded, hasCode, type TetralogError } from '../../../core/errors/errors.js'
import { writtenFilters } from '../../../core/read/written-filters.js'
import type { AppendCondition, AppendOptions } from '../../../types/index.js'

/** An entity, and the facts that its fold lists. */
interface Guarded {
  readonly entity: string
  readonly facts?: readonly string[] | undefined
}

/** Puts the condition on the members before the program's own. None of the members has an event after `after`. */
export function withMembersFirst(
  members: readonly Guarded[],
  after: number,
  unless: AppendOptions['unless'],
): AppendCondition[] {
  const filters = Array.from(
    Map.groupBy(members, ({ facts }) => facts),
    ([fact, group]) => ({
      entity: group.map(({ entity }) => ({ exact: entity })),
      ...(fact && { fact }),
    }),
  )
  const first = { match: writtenFilters(filters), after }
  markAsOfFold(first)
  return (unless === undefined ? [first] : [first, unless].flat()) as AppendCondition[]
}

/** Gives the failure of one of the program's own conditions the index that the program knows. */
export function withOwnIndex(error: unknown): unknown {
  if (!hasCode(error, 'ERR_CONDITION_FAILED')) return error
  const { position, index } = error as TetralogError & { position: number; index: number }
  const message = `The event at position ${position} matches a condition in options.unless: read and decide again.`
  return coded('ERR_CONDITION_FAILED', message, { position, index: index - 1 })
}

/** Whether the condition on the members has failed. Normally an expected version fails first. */
export const isOfMembers = (error: TetralogError): boolean =>
  error.code === 'ERR_CONDITION_FAILED' && error.index === 0
