// Advances saved states that are still valid to the current deletion epoch. This must happen before a compaction,
// because afterwards it is unknown which filters and facts a purged event matched.
import type { Session } from '../../core/read/session.js'
import type { StateLog } from '../../core/state/state-log.js'
import { isOutdated } from './outdated.js'
import { listSavedStates, renewedState } from './saved-states.js'

/** Renews the states whose names start with a prefix. */
export async function renewStates(
  session: Session,
  state: StateLog,
  prefix: string,
): Promise<void> {
  const { deletionEpoch } = session.native
  if (deletionEpoch === 0) return
  // Folds save their states in the background, so wait for those writes.
  await state.settled()
  for await (const page of listSavedStates(state, prefix)) {
    for (const { name, value, head, entity } of page) {
      if (!value || !head || (head.deletionEpoch ?? 0) >= deletionEpoch) continue
      // A purged event's entity stays known, so an entity's state needs renewing only if it is limited to some facts.
      const isAtRisk =
        entity === undefined ||
        (head.facts !== undefined &&
          (await isOutdated(session, { ...head, facts: undefined }, entity)))
      if (!isAtRisk || (await isOutdated(session, head, entity))) continue
      await state.replace('snapshot', name, value, renewedState(value, head, deletionEpoch))
    }
  }
}
