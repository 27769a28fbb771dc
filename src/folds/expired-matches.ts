// Decides whether the state of a query would lack expired events.

import type { StoreContext } from '../core/context.js'
import type { CheckedFilter } from '../core/read/checked-filter.js'
import { countMissed, countPurged } from '../core/read/missed.js'
import { MAY_OWN_PURGED } from './calls.js'
import type { Stamp } from './recent-states.js'
import { isSameStamp, knownStamp } from './snapshots/stamps.js'

/** The cache is cleared at this size. */
const MAX_KNOWN = 1000

/** For each store, whether any expired event has one of some facts. It is valid for as long as the stamp is. */
const byStore = new WeakMap<StoreContext, { stamp: Stamp; known: Map<string, boolean> }>()

/**
 * Returns `certain` if expired events in a range match the filters, and `possible` if purged ones may. Only the fact of a
 * purged event is known, the kinds of entity that its rule names, and whether it belongs to an entity that is named in full.
 */
export async function expiredMatches(
  context: StoreContext,
  filters: readonly CheckedFilter[],
  range: { readonly after: number; readonly asOf?: number },
): Promise<'certain' | 'possible' | undefined> {
  const { session, writer, access } = context
  // Lost events count as expired, but their stubs say more about them. A limited client gets no count of expiries.
  if (
    !access.isLimited &&
    (session.native.expiries === 0 || !(await hasExpiredFact(context, filters)))
  )
    return undefined
  if ((await countMissed(session, filters, range)) > 0) {
    const purged = await countPurged(session, filters, range)
    // Counted again, because a compaction may have run in between.
    return (await countMissed(session, filters, range)) > purged ? 'certain' : 'possible'
  }
  // The newest purged event of an entity and fact stands for the earlier ones, which may lie before `asOf`.
  const isInDoubt =
    (range.asOf !== undefined &&
      (await countPurged(session, filters, { after: range.after })) > 0) ||
    (access.isLimited === true && (await writer.call(MAY_OWN_PURGED, filters)))
  return isInDoubt ? 'possible' : undefined
}

/** Most queries name facts that never expire, and the cached answer spares them a search in each load. */
async function hasExpiredFact(
  context: StoreContext,
  filters: readonly CheckedFilter[],
): Promise<boolean> {
  if (!filters.every(({ fact }) => fact?.every((one) => typeof one === 'string'))) return true
  const stamp = knownStamp(context, 0)
  let cache = byStore.get(context)
  if (cache === undefined || !isSameStamp(stamp, cache.stamp) || cache.known.size >= MAX_KNOWN) {
    cache = { stamp, known: new Map() }
    byStore.set(context, cache)
  }
  const fact = filters.flatMap((filter) => filter.fact ?? [])
  const key = fact.join('\0')
  const hasAny = cache.known.get(key) ?? (await countMissed(context.session, [{ fact }], {})) > 0
  cache.known.set(key, hasAny)
  return hasAny
}
