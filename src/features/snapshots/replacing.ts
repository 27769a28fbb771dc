// Decides whether a new saved state replaces the stored one. Folds, projections and programs save in any order, from
// any process, and with any revision, and every such save goes through this check.
import { warn } from '../../base/warnings.js'
import { readVersion } from '../../log/read/single-events.js'
import { CORRECTION, decodeCorrection } from '../../log/state/corrections.js'
import { decodeHead, entityOfState, type SavedHead } from '../../log/state/saved-states.js'
import type { KeepExisting } from '../../log/state/state-log.js'
import { newestHeldAlone, type SnapshotSource } from './encrypted.js'
import { newestExpired } from './expired.js'
import { isOutdated } from './outdated.js'

/**
 * Returns a function that says whether to keep the stored state and drop `next`. `hasStartedAfter` says whether the
 * saving program was started after the stored state was saved, which distinguishes a rollback from a rolling
 * deployment.
 */
export function keepsStored(
  context: SnapshotSource,
  key: string,
  next: SavedHead,
  hasStartedAfter: (stored: SavedHead) => boolean = () => true,
): KeepExisting {
  const { session } = context
  const entity = entityOfState(key)

  async function hasMoreEvents({ version, facts }: SavedHead): Promise<boolean> {
    if (version <= next.version) return false
    if (entity === undefined || facts === undefined) return true
    // The stored state's version may be that of a deleted event whose fact the fold ignores, so check that the entity
    // really has a later event than `next`.
    if ((await readVersion(session, entity)) > next.version) return true
    return (await newestExpired(session, entity, next.version)) >= 0
  }

  // After a rollback, a state of a higher revision must be replaced, or retention rules would rely on a state that no
  // running code can load.
  async function isNeededRevision(stored: SavedHead): Promise<boolean> {
    if (stored.revision <= next.revision || next.madeBy === 'program') return false
    if (!hasStartedAfter(stored)) return true
    return entity !== undefined && (await newestHeldAlone(context, key, stored)) >= 0
  }

  return async (bytes, read) => {
    const stored = bytes && decodeHead(bytes)
    const mayLackCorrection =
      next.correction !== undefined &&
      next.correction !== stored?.correction &&
      next.correction !== decodeCorrection(await read(CORRECTION))
    // The correction may have been to delete this snapshot.
    if (stored === undefined) return mayLackCorrection
    const isBetter =
      mayLackCorrection || (await hasMoreEvents(stored)) || (await isNeededRevision(stored))
    if (!isBetter || (await isOutdated(session, stored, entity))) return false
    if (next.madeBy === 'program' && typeof stored.madeBy === 'object') warnOfIgnored(next)
    return true
  }
}

function warnOfIgnored({ name, version }: SavedHead): void {
  warn(
    'TETRALOG_SNAPSHOT_IGNORED',
    `The fold '${name}' ignores the snapshot that was saved at version ${version}, because it has a later one. To correct its state, save a snapshot at the entity's current version.`,
  )
}

/** Applies the result of `keepsStored()` to the stored value. The caller must hold a lock against other saves. */
export async function isKept(
  { state }: SnapshotSource,
  present: Uint8Array | undefined,
  test: KeepExisting,
): Promise<boolean> {
  return test(present, (name) => state.get('snapshot', name))
}
