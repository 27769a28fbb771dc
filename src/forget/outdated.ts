// Whether a saved state has events that readers do not see any more, or lacks some that were brought back.
import { EVERYTHING } from '../arguments/filter.js'
import { fromNative } from '../engine/errors.js'
import type { Session } from '../read/session.js'
import { querySpec, streamSpec } from '../read/spec.js'
import type { SavedHead } from '../state/saved-states.js'

type Made = Pick<SavedHead, 'forgettings' | 'version' | 'filters' | 'facts'>

/** `entity` is undefined for a state over filters. Deletions outdate it if its filters or facts may match their events. */
export async function isOutdated(
  { native }: Session,
  { forgettings = 0, version, filters = EVERYTHING, facts }: Made,
  entity: string | undefined,
): Promise<boolean> {
  // Most stores have no deletions, or none since.
  if (native.forgettings === forgettings) return false
  const events =
    entity === undefined
      ? querySpec(filters, { asOf: version }, undefined)
      : streamSpec(entity, {}, version + 1)
  try {
    return await native.isChangedSince(native.read(events), forgettings, facts && [...facts])
  } catch (error) {
    throw fromNative(error)
  }
}
