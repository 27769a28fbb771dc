// Packs filters for the engine.

import { isRecord } from '../../base/describe.js'
import { EXTENSION_HAS, FILTER_HAS, PATTERN_KIND, RANGE_HAS } from '../../native/layouts.js'
import type { ExactNumber, JsonMatch, Pattern } from '../../types/index.js'
import { isLongNumber } from '../codec/exact-numbers.js'
import { JsonText, JsonWriter } from '../codec/json.js'
import type { Packer } from '../codec/packer.js'
import { uuidBytes } from '../codec/uuid.js'
import type { CheckedFilter } from './checked-filter.js'

/** A filter that matches nothing. */
const NOTHING: CheckedFilter = Object.freeze({ fact: Object.freeze([]) })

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
  for (const filter of filters) {
    // An empty `all` would be true of every event, but like any empty list it must match nothing.
    writeFilter(packer, filter.tags?.all?.length === 0 ? NOTHING : filter)
  }
}

/** Writes fact globs and ids. Earlier releases do not support them, and reject this form instead of misreading it. */
function writeExtension(
  packer: Packer,
  facts: CheckedFilter['fact'],
  ids: CheckedFilter['id'],
): void {
  packer.u8(FILTER_HAS.entity)
  packer.u32(1)
  packer.u8(PATTERN_KIND.extension)
  packer.u8(
    (facts === undefined ? 0 : EXTENSION_HAS.factPatterns) |
      (ids === undefined ? 0 : EXTENSION_HAS.ids),
  )
  if (facts !== undefined) writePatterns(packer, facts)
  if (ids === undefined) return
  packer.u32(ids.length)
  for (const id of ids) packer.raw(uuidBytes(id))
}

export function writeFilter(packer: Packer, filter: CheckedFilter): void {
  const { entity, scope, tags, payload, metadata, id } = filter
  // A range without bounds matches every event. It is left out, so that the engine still recognises a filter that would
  // delete everything.
  const clock = (filter.clock?.from ?? filter.clock?.to ?? filter.clock?.before) && filter.clock
  const fact = filter.fact?.every((one) => typeof one === 'string') ? filter.fact : undefined
  const factPatterns = fact === undefined ? filter.fact : undefined
  if (factPatterns !== undefined || id !== undefined) writeExtension(packer, factPatterns, id)
  packer.u8(
    (entity === undefined ? 0 : FILTER_HAS.entity) |
      (fact === undefined ? 0 : FILTER_HAS.fact) |
      (scope === undefined ? 0 : FILTER_HAS.scope) |
      (clock === undefined ? 0 : FILTER_HAS.clock) |
      (tags?.any === undefined ? 0 : FILTER_HAS.anyTag) |
      (tags?.all === undefined ? 0 : FILTER_HAS.allTags) |
      (payload === undefined ? 0 : FILTER_HAS.payload) |
      (metadata === undefined ? 0 : FILTER_HAS.metadata),
  )
  if (entity !== undefined) writePatterns(packer, entity)
  if (fact !== undefined) writeStrings(packer, fact)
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
}

/**
 * Encodes exact numbers so that earlier releases handle them safely. A long number keeps the `{ rawJSON }` form, which
 * those releases reject instead of rounding the number. A short number is marked with a capital E, and they read it as
 * an ordinary number.
 */
function forEngine(match: JsonMatch): JsonMatch {
  const spelled = (item: unknown): unknown => {
    if (!isRecord(item) || isLongNumber((item as ExactNumber).rawJSON)) return item
    const digits = (item as ExactNumber).rawJSON.toUpperCase()
    return new JsonText(digits.includes('E') ? digits : `${digits}E0`)
  }
  const hasExact = (wanted: unknown): boolean =>
    Array.isArray(wanted)
      ? wanted.some(isRecord)
      : isRecord(wanted) && Object.values(wanted).some(hasExact)
  if (!hasExact(match)) return match
  const members = Object.entries(match).map(([name, wanted]) => [
    name,
    Array.isArray(wanted)
      ? wanted.map(spelled)
      : isRecord(wanted)
        ? forEngine(wanted as JsonMatch)
        : wanted,
  ])
  return Object.fromEntries(members)
}

function writeJsonMatch(packer: Packer, match: JsonMatch, field: string): void {
  packer.u32(0)
  const start = packer.at
  new JsonWriter(packer).write(forEngine(match), field)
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
