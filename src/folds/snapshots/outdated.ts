// Checks whether a saved state includes events that have since been deleted, or lacks some that were undeleted.

import { fromNative } from '../../core/errors/errors.js'
import { EVERYTHING } from '../../core/read/filter.js'
import type { Session } from '../../core/read/session.js'
import { streamSpec } from '../../core/read/spec.js'
import type { SavedHead } from './saved-states.js'

/** The events that a state was computed from. */
export type SnapshotOrigin = Pick<SavedHead, 'deletionEpoch' | 'version' | 'filters' | 'facts'>

/**
 * Whether a deletion, redaction or undelete since the state's epoch may affect events that match its filters or facts.
 * `entity` is undefined for the state of a query. Set `countsUndone` if the events were read over a period that began
 * at that epoch: the state may then lack events that were deleted and undeleted within it.
 */
export async function isOutdated(
  session: Session,
  { deletionEpoch = 0, version, filters = EVERYTHING, facts }: SnapshotOrigin,
  entity: string | undefined,
  countsUndone = false,
): Promise<boolean> {
  const { native } = session
  try {
    // Another process may have deleted events a moment ago.
    if (!native.catchUpNow()) await native.head()
    // The fast path: most stores have had no deletion since the state was saved.
    if (session.isAtEpoch(deletionEpoch)) return false
    const events =
      entity === undefined
        ? session.specOf(filters, { asOf: version })
        : streamSpec(entity, {}, version + 1)
    return await native.isChangedSince(events, deletionEpoch, facts && [...facts], countsUndone)
  } catch (error) {
    throw fromNative(error)
  }
}
