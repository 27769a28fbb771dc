// Converts between the stored spelling of filters and the one that a program writes. Every filter that the store hands out
// passes through here, so that a program can pass it back.

import type { Pattern } from '../../types/index.js'
import { endsInStar, entityPatternOf, literalFact, scopePatternOf } from '../validate/no-pattern.js'
import type { CheckedFilter } from './checked-filter.js'
import { isOfFormerName, writtenMatch } from './json-match.js'

export const storedEntity = (pattern: Pattern): Pattern =>
  typeof pattern === 'object' && 'prefix' in pattern ? `${pattern.prefix}*` : pattern

export const storedScope = (pattern: Pattern): Pattern =>
  typeof pattern === 'object' && 'prefix' in pattern && pattern.prefix === '' ? '*' : pattern

/** Returns a stored filter with one spelling of its prefixes. Releases up to 0.4.0 stored both. */
export const withStoredPrefixes = (filter: CheckedFilter): CheckedFilter => ({
  ...filter,
  ...(filter.entity && { entity: filter.entity.map(storedEntity) }),
  ...(filter.scope && { scope: filter.scope.map(storedScope) }),
})

/** Returns the same array if both spellings are the same. The alternatives for former names are left out. */
export function writtenFilters(filters: readonly CheckedFilter[]): readonly CheckedFilter[] {
  const written = filters.filter((one) => !isOfFormerName(one)).map(writtenFilter)
  return filters.every((one, nth) => one === written[nth]) ? filters : Object.freeze(written)
}

function writtenFilter(filter: CheckedFilter): CheckedFilter {
  const { entity, fact, scope, tags, payload, metadata } = filter
  let written = filter
  const change = (member: CheckedFilter): void => {
    written = Object.freeze({ ...written, ...member })
  }
  if (entity?.some(endsInStar)) change({ entity: entity.map(entityPatternOf) })
  if (fact?.some(endsInStar)) change({ fact: fact.map(literalFact) })
  if (scope?.includes('*')) change({ scope: scope.map(scopePatternOf) })
  // In a stored filter, an empty `all` matches nothing.
  if (tags?.all?.length === 0) change({ tags: { any: [] } })
  const [ownPayload, ownMetadata] = [
    payload && writtenMatch(payload),
    metadata && writtenMatch(metadata),
  ]
  if (ownPayload && ownPayload !== payload) change({ payload: ownPayload })
  if (ownMetadata && ownMetadata !== metadata) change({ metadata: ownMetadata })
  return written
}
