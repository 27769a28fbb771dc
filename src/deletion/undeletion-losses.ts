// Predicts the states that an undeletion destroys: those that were made without the deleted events, and cannot be rebuilt
// because others have expired.

import { readUuid } from '../core/codec/uuid.js'
import type { WriterContext } from '../core/context.js'
import type { CheckedFilter } from '../core/read/checked-filter.js'
import { EVERYTHING } from '../core/read/filter.js'
import { newestHeldAlone } from '../folds/snapshots/encrypted.js'
import { isOutdated } from '../folds/snapshots/outdated.js'
import { listSavedStates, STATES_OF_ENTITIES } from '../folds/snapshots/saved-states.js'
import type { Deleted, Deletion } from '../types/index.js'
import { deletionReading } from './deletions.js'
import type { StateAtRisk } from './lost-projections.js'

/** How far the clock of a process that saves a state may be behind the writer's. */
const SKEW_MS = 60_000

type Losses = Pick<Deleted, 'lostStates' | 'lostReadModels'>

export async function lossesOfUndeletion(
  context: WriterContext,
  id: Uint8Array,
  projections: readonly StateAtRisk[],
): Promise<Losses> {
  if (!context.session.addon.hasExpired) return {}
  const uuid = readUuid(id, 0)
  for await (const one of deletionReading(context))
    if (one.id === uuid && one.kind !== 'retention') return lossesOf(context, id, one, projections)
  return {}
}

async function lossesOf(
  context: WriterContext,
  id: Uint8Array,
  { at }: Deletion,
  projections: readonly StateAtRisk[],
): Promise<Losses> {
  const { session, state } = context
  const [lostStates, lostReadModels] = [new Set<string>(), new Set<string>()]
  const mayChange = (filters: readonly CheckedFilter[], asOf: number): Promise<boolean> =>
    session.addon.wouldRestore(id, session.specOf(filters, { asOf }))
  for (const { name, filters = EVERYTHING, version } of projections)
    if (await mayChange(filters, version)) lostReadModels.add(name)
  await state.settled()
  for await (const page of listSavedStates(state, STATES_OF_ENTITIES)) {
    for (const { name, head, entity } of page) {
      // A snapshot from before the deletion has the events.
      if (!head?.deletionEpoch || entity === undefined || head.savedAt + SKEW_MS < +at) continue
      const own = { entity: [{ exact: entity }], ...(head.facts && { fact: head.facts }) }
      const isLost =
        (await newestHeldAlone(context, name, head)) >= 0 &&
        (await mayChange([own], await state.dependsOn('snapshot', name))) &&
        !(await isOutdated(session, head, entity))
      if (isLost) lostStates.add(entity)
    }
  }
  return {
    ...(lostStates.size > 0 && { lostStates: [...lostStates] }),
    ...(lostReadModels.size > 0 && { lostReadModels: [...lostReadModels] }),
  }
}
