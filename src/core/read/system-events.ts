// Filters out the events that the store writes for itself. They match none of a program's types, so folds, projections
// and consumers receive them only if a filter names them. Reads, subscriptions and exports show the whole log.

import type { EventType, Pattern, RecordedEvent } from '../../types/index.js'
import { isSystemEvent } from '../system-events.js'
import type { CheckedFilter } from './checked-filter.js'
import { admits } from './patterns.js'

const DOLLAR = 0x24

const beginsWithDollar = (pattern: Pattern): boolean =>
  (typeof pattern === 'string' ? pattern : (Object.values(pattern)[0] as string)).startsWith('$')

const names = (filter: CheckedFilter, entity: string, fact: string): boolean =>
  filter.fact?.some((one) => (typeof one === 'string' ? one === fact : beginsWithDollar(one))) ||
  (filter.entity?.some(beginsWithDollar) === true && admits(filter, 'entity', entity))

/** Removes the system events that no filter names explicitly. The events must already match the filters. */
export function withoutSystemEvents<E extends EventType>(
  events: readonly RecordedEvent<E>[],
  filters: readonly CheckedFilter[],
): readonly RecordedEvent<E>[] {
  if (filters.every(({ fact }) => fact?.every((one) => typeof one === 'string'))) return events
  const isUnwanted = (event: RecordedEvent<E>): boolean => {
    const { fact } = event
    if (fact.charCodeAt(0) !== DOLLAR || !isSystemEvent(event.entity, fact)) return false
    return !filters.some((filter) => names(filter, event.entity, fact))
  }
  return events.some(isUnwanted) ? events.filter((event) => !isUnwanted(event)) : events
}
