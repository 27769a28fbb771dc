// Validates what a subscription follows, and where it begins.

import { describe } from '../errors/describe.js'
import { invalidArgument } from '../errors/errors.js'
import type { CheckedFilter } from '../read/checked-filter.js'
import { checkFilters, EVERYTHING } from '../read/filter.js'
import { LogQuery } from '../read/query.js'
import { checkWindow, refuseTwoStarts } from '../read/window.js'
import { isDateValue } from '../validate/clock.js'
import { boolean, integer, numberAdvice, optionalSignal, readFields } from '../validate/options.js'
import type { FollowStart } from './follower.js'

/** Returns the filters to follow. The value is a query, a filter, a list of filters, or undefined for all events. */
export function followedFilters(value: unknown, argument: string): readonly CheckedFilter[] {
  if (value === undefined) return EVERYTHING
  if (!(value instanceof LogQuery)) return checkFilters(value, argument)
  const problem = LogQuery.unfollowable(value)
  if (problem === undefined) return LogQuery.filtersOf(value)
  throw invalidArgument(
    argument,
    `is a query with ${problem}, but this call follows all events that match, in log order: leave it out`,
  )
}

export function subscribeOptions(options: unknown): {
  start: FollowStart | 'now'
  partial: boolean
  signal?: AbortSignal
} {
  if (options === undefined) return { start: -1, partial: false }
  const given = readFields(options, 'options', ['from', 'after', 'partial', 'signal'])
  refuseTwoStarts(given as object, 'options.after')
  const signal = optionalSignal(given.signal)
  const partial = boolean(given.partial ?? false, 'options.partial')
  return { start: startOf(given), partial, ...(signal === undefined ? undefined : { signal }) }
}

export function startOf({
  from,
  after,
}: {
  readonly from?: unknown
  readonly after?: unknown
}): FollowStart | 'now' {
  if (after !== undefined) return checkWindow.after(after, 'options.after')
  if (from === undefined || from === 'start') return -1
  if (from === 'now') return 'now'
  if (typeof from !== 'number') {
    const advice = isDateValue(from)
      ? ': to begin at a time, match { clock: { from: date } }'
      : numberAdvice(from)
    throw invalidArgument(
      'options.from',
      `must be 'start', 'now' or a position, not ${describe(from)}${advice}`,
    )
  }
  return { from: integer(from, 'options.from', 0, Number.MAX_SAFE_INTEGER) }
}
