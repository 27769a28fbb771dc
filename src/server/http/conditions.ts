// The conditions of an append over HTTP.

import { isRecord } from '../../base/describe.js'
import type { Fields } from '../../base/validate/options.js'
import type { Store } from '../../store.js'
import { HttpError } from '../core/problem.js'
import { matchOf } from './filters.js'

/** So many filters may search payloads in a log of any length. */
const FREE_SEARCHES = 8
/** Events that more filters may search together. The writer does it, so all other appends wait meanwhile. */
const MAX_SEARCHED_EVENTS = 5_000_000

const listOf = (value: unknown): readonly unknown[] => (Array.isArray(value) ? value : [value])

/** Returns `unless` as the store takes it. Other languages send null for an `after` that is not set. */
export function conditionsOf(unless: unknown): unknown {
  const plain = (given: unknown): unknown => {
    if (!isRecord(given) || !('match' in given)) return given
    return {
      ...given,
      match: matchOf(given.match),
      after: (given as Fields<'after'>).after ?? undefined,
    }
  }
  return Array.isArray(unless) ? unless.map(plain) : plain(unless)
}

/** Refuses conditions that would make the writer read the log many times over. The store refuses what is malformed. */
export async function refuseCostlyConditions(store: Store, unless: unknown): Promise<void> {
  const starts = listOf(unless).flatMap((condition) => {
    const { match, after } = (condition ?? {}) as Fields<'match' | 'after'>
    const searches = [...listOf(match).filter(isSearch), ...listOf(match).flatMap(entityGlobsOf)]
    return searches.map(() => (typeof after === 'number' ? after : -1))
  })
  if (starts.length <= FREE_SEARCHES) return
  const head = await store.head()
  const actual = starts.reduce((sum, after) => sum + Math.max(head - after, 0), 0)
  if (actual <= MAX_SEARCHED_EVENTS) return
  const detail = `unless would search the payloads or names of ${actual} events, over the limit of ${MAX_SEARCHED_EVENTS}: add entity or tags to its filters, use fewer globs, or give a later after.`
  const fields = { argument: 'unless', limit: MAX_SEARCHED_EVENTS, actual }
  throw new HttpError(413, 'ERR_LIMIT_EXCEEDED', detail, fields)
}

/** Each may pass over the names of all entities. */
function entityGlobsOf(filter: unknown): unknown[] {
  const { entity } = (filter ?? {}) as Fields<'entity'>
  return listOf(entity).filter((one) => isRecord(one) && 'glob' in one)
}

/** Whether a filter asks for ids, or members of payloads or metadata, and neither names nor tags narrow it down. */
function isSearch(filter: unknown): boolean {
  const { entity, tags, payload, metadata, id } = (filter ?? {}) as Fields<string>
  const isName = (one: unknown): boolean =>
    typeof one === 'string' ? !one.endsWith('*') : isRecord(one) && 'exact' in one
  return (
    (payload ?? metadata ?? id) !== undefined && tags === undefined && !listOf(entity).every(isName)
  )
}
