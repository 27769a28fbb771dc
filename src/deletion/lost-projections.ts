// Finds the projections whose state a deletion destroys. That happens when the saved state is the only record of
// expired events, and may also contain deleted ones, so that it can be neither used nor rebuilt.

import type { StoreContext, WriterContext } from '../core/context.js'
import { EVERYTHING } from '../core/read/filter.js'
import { countMissed } from '../core/read/missed.js'
import { projectionRegistry } from '../folds/projections/registry.js'
import { isOutdated } from '../folds/snapshots/outdated.js'
import { decodeHead, type SavedHead, STATES_OF_QUERIES } from '../folds/snapshots/saved-states.js'
import { decodeStateRecord } from '../folds/state-records.js'
import type { Deleted } from '../types/index.js'

export type StateAtRisk = Pick<SavedHead, 'name' | 'filters' | 'version' | 'deletionEpoch'>

/** Returns the projections' valid states that are the only record of expired events, whether saved or in memory. */
export async function projectionsAtRisk(context: WriterContext): Promise<readonly StateAtRisk[]> {
  const { session, state } = context
  const heads: StateAtRisk[] = []
  const { native } = session
  if (!native.hasExpired) return heads
  for (const filters of projectionRegistry(context).unsaved) {
    const { deletionEpoch } = native
    if ((await countMissed(session, filters, {})) > 0)
      heads.push({ name: '(unnamed)', filters, version: native.newest(), deletionEpoch })
  }
  for await (const page of state.list('model', STATES_OF_QUERIES)) {
    for (const { name, value } of page) {
      if (decodeStateRecord(value).projection?.hidden === undefined) continue
      const saved = await state.get('snapshot', name)
      const head = saved && decodeHead(saved)
      if (head !== undefined && !(await isOutdated(session, head, undefined))) heads.push(head)
    }
  }
  return heads
}

/** Adds the projections that lost their state to a deletion's result. A dry run predicts them with `wouldChange`. */
export async function withLostProjections(
  { session }: StoreContext,
  deleted: Deleted,
  atRisk: readonly StateAtRisk[],
  wouldChange?: (queries: Uint8Array[]) => Promise<readonly boolean[]>,
): Promise<Deleted> {
  if (atRisk.length === 0) return deleted
  const eventsOf = ({ filters = EVERYTHING, version }: StateAtRisk): Uint8Array =>
    new Uint8Array(session.specOf(filters, { asOf: version }))
  const isLost = await (wouldChange?.(atRisk.map(eventsOf)) ??
    Promise.all(atRisk.map((head) => isOutdated(session, head, undefined))))
  const names = new Set(atRisk.filter((_, nth) => isLost[nth]).map(({ name }) => name))
  return names.size === 0 ? deleted : { ...deleted, lostReadModels: [...names].sort() }
}
