// Predicts the states that an undeletion destroys: those that were made without the deleted events, and cannot be rebuilt
// because others have expired. The engine has no dry run for this, so any deletion within the same positions counts.

import type { CheckedFilter } from '../../log/read/checked-filter.js'
import { EVERYTHING } from '../../log/read/filter.js'
import { querySpec } from '../../log/read/spec.js'
import { listSavedStates, STATES_OF_ENTITIES } from '../../log/state/saved-states.js'
import type { Deleted, Deletion } from '../../types/index.js'
import { newestHeldAlone } from '../snapshots/encrypted.js'
import { isOutdated } from '../snapshots/outdated.js'
import type { DeletionContext } from './context.js'
import type { StateAtRisk } from './lost-projections.js'

/** How far the clock of a process that saves a state may be behind the writer's. */
const SKEW_MS = 60_000

export async function lossesOfUndeletion(
  context: DeletionContext,
  { at, firstPosition: from, lastPosition = 0 }: Deletion,
  projections: readonly StateAtRisk[],
): Promise<Pick<Deleted, 'lostStates' | 'lostReadModels'>> {
  const { session, state } = context
  const [lostStates, lostReadModels] = [new Set<string>(), new Set<string>()]
  if (from === undefined) return {}
  const mayChange = async (filters: readonly CheckedFilter[], asOf: number): Promise<boolean> =>
    from <= asOf &&
    session.native.isChangedSince(querySpec(filters, { from, asOf }, undefined), 0, undefined, true)
  for (const { name, filters = EVERYTHING, version } of projections)
    if (await mayChange(filters, Math.min(version, lastPosition))) lostReadModels.add(name)
  await state.settled()
  for await (const page of listSavedStates(state, STATES_OF_ENTITIES)) {
    for (const { name, head, entity } of page) {
      // A snapshot from before the deletion has the events.
      if (!head?.deletionEpoch || entity === undefined || head.savedAt + SKEW_MS < +at) continue
      const own = { entity: [{ exact: entity }], ...(head.facts && { fact: head.facts }) }
      const isLost =
        (await newestHeldAlone(context, name, head)) >= 0 &&
        (await mayChange([own], Math.min(await state.dependsOn('snapshot', name), lastPosition))) &&
        !(await isOutdated(session, head, entity))
      if (isLost) lostStates.add(entity)
    }
  }
  return { lostStates: [...lostStates], lostReadModels: [...lostReadModels] }
}
