// Packs filters and restrictions for the engine.

import type { JsonMatch, Pattern } from '../../types/index.js'
import { FILTER_HAS, PATTERN_KIND, RANGE_HAS, RESTRICTION_HAS } from '../addon/layouts.js'
import { JsonWriter } from '../codec/json.js'
import type { Packer } from '../codec/packer.js'
import { uuidBytes } from '../codec/uuid.js'
import { limitExceeded } from '../errors/errors.js'
import { MAX_QUERY_VALUES } from '../limits.js'
import type { CheckedFilter } from './checked-filter.js'

/** A filter that matches nothing. */
const NOTHING: CheckedFilter = Object.freeze({ fact: Object.freeze([]) })

/** Twice what the longest list of the longest entities needs. */
const MAX_BYTES = 128 * 1024 * 1024

const sizeOf = (list: readonly unknown[] | undefined): number => list?.length ?? 0

/**
 * Writes a list of alternative filters. An empty list must match nothing, but the engine would read it as everything.
 */
export function writeFilters(packer: Packer, filters: readonly CheckedFilter[]): void {
  if (filters.length === 0) {
    packer.u32(1)
    writeFilter(packer, NOTHING)
    return
  }
  packer.u32(filters.length)
  const start = packer.at
  let values = 0
  for (const filter of filters) {
    // A query's methods add one list to each of its filters, so the total is known only here.
    const { entity, fact, scope, tags } = filter
    values += sizeOf(entity) + sizeOf(fact) + sizeOf(scope) + sizeOf(tags?.any) + sizeOf(tags?.all)
    if (values > MAX_QUERY_VALUES)
      throw limitExceeded('filters', 'values', MAX_QUERY_VALUES, values)
    // Only a stored filter can have an empty `all`. It matches nothing, although the engine would find it true of every event.
    writeFilter(packer, filter.tags?.all?.length === 0 ? NOTHING : filter)
    if (packer.at - start > MAX_BYTES)
      throw limitExceeded('filters', 'bytes', MAX_BYTES, packer.at - start)
  }
}

function writeFilter(packer: Packer, filter: CheckedFilter): void {
  const { entity, fact, scope, tags, payload, metadata, id } = filter
  // A range without bounds matches every event. It is left out, so that the engine still recognises a filter that would
  // delete everything.
  const clock = (filter.clock?.from ?? filter.clock?.to ?? filter.clock?.before) && filter.clock
  const present =
    (entity === undefined ? 0 : FILTER_HAS.entity) |
    (fact === undefined ? 0 : FILTER_HAS.fact) |
    (scope === undefined ? 0 : FILTER_HAS.scope) |
    (clock === undefined ? 0 : FILTER_HAS.clock) |
    (tags?.any === undefined ? 0 : FILTER_HAS.anyTag) |
    (tags?.all === undefined ? 0 : FILTER_HAS.allTags) |
    (payload === undefined ? 0 : FILTER_HAS.payload) |
    (metadata === undefined ? 0 : FILTER_HAS.metadata) |
    (id === undefined ? 0 : FILTER_HAS.id)
  packer.u8(present & 0xff)
  packer.u8(present >> 8)
  if (entity !== undefined) writePatterns(packer, entity)
  if (fact !== undefined) writePatterns(packer, fact)
  if (scope !== undefined) writePatterns(packer, scope)
  if (clock !== undefined) {
    const { from, to, before } = clock
    packer.u8(
      (from === undefined ? 0 : RANGE_HAS.from) |
        (to === undefined ? 0 : RANGE_HAS.to) |
        (before === undefined ? 0 : RANGE_HAS.before),
    )
    for (const bound of [from, to, before]) if (bound !== undefined) packer.lengthAndBytes(bound)
  }
  if (tags?.any !== undefined) writeStrings(packer, tags.any)
  if (tags?.all !== undefined) writeStrings(packer, tags.all)
  if (payload !== undefined) writeJsonMatch(packer, payload, 'payload')
  if (metadata !== undefined) writeJsonMatch(packer, metadata, 'metadata')
  if (id === undefined) return
  packer.u32(id.length)
  for (const one of id) packer.raw(uuidBytes(one))
}

/** Writes the patterns of a limited token. Stored ids are derived from these bytes, so they must never change. */
export function writeRestriction(
  packer: Packer,
  { entity, scope }: Pick<CheckedFilter, 'entity' | 'scope'>,
): void {
  packer.u8(
    (entity === undefined ? 0 : RESTRICTION_HAS.entity) |
      (scope === undefined ? 0 : RESTRICTION_HAS.scope),
  )
  if (entity !== undefined) writePatterns(packer, entity)
  if (scope !== undefined) writePatterns(packer, scope)
}

function writeJsonMatch(packer: Packer, match: JsonMatch, field: string): void {
  packer.u32(0)
  const start = packer.at
  new JsonWriter(packer).write(match, field)
  packer.view.setUint32(start - 4, packer.at - start, true)
}

function writePatterns(packer: Packer, patterns: readonly Pattern[]): void {
  packer.u32(patterns.length)
  for (const pattern of patterns) {
    if (typeof pattern === 'string') {
      packer.u8(PATTERN_KIND.written)
      packer.lengthAndText(pattern, 'pattern')
    } else if ('exact' in pattern) {
      packer.u8(PATTERN_KIND.exact)
      packer.lengthAndText(pattern.exact, 'pattern')
    } else if ('glob' in pattern) {
      packer.u8(PATTERN_KIND.glob)
      packer.lengthAndText(pattern.glob, 'pattern')
    } else {
      packer.u8(PATTERN_KIND.prefix)
      packer.lengthAndText(pattern.prefix, 'pattern')
    }
  }
}

export function writeStrings(packer: Packer, strings: readonly string[]): void {
  packer.u32(strings.length)
  for (const text of strings) packer.lengthAndText(text, 'string')
}
