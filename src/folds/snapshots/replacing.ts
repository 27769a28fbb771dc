// Decides whether a new saved state replaces the stored one. Folds, projections and programs save in any order, from
// any process, and with any revision, and every such save goes through this check.
import { coded, invalidArgument } from '../../core/errors/errors.js'
import { readVersion } from '../../core/read/single-events.js'
import type { KeepExisting } from '../../core/state/state-log.js'
import { CORRECTION, decodeCorrection } from './corrections.js'
import { newestHeldAlone } from './encrypted.js'
import type { SnapshotSource } from './expired.js'
import { newestExpired } from './expired.js'
import { isOutdated } from './outdated.js'
import {
  decodeHead,
  encryptedKeyOf,
  entityOfState,
  type SavedHead,
  type StateKey,
} from './saved-states.js'

/**
 * Returns a function that says whether to keep the stored state and drop `next`. `hasStartedAfter` says whether the
 * saving program was started after the stored state was saved, which distinguishes a rollback from a rolling
 * deployment. It rejects if `next` is a correction that a fold's later snapshot would leave without effect.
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
    if (next.madeBy === 'program' && typeof stored.madeBy === 'object')
      throw tooLate(key, next, stored)
    return true
  }
}

function tooLate(key: string, { name, version }: SavedHead, stored: SavedHead): Error {
  const entity = entityOfState(key) as string
  const message = `The snapshot was not saved, because the fold '${name}' has a later one, and would ignore it. Save it at the entity's current version, as in const { version } = await store.load(fold, entity).`
  const versions = { expected: version, actual: stored.version }
  return coded('ERR_WRONG_EXPECTED_VERSION', message, { entity, ...versions, index: undefined })
}

/** Returns a condition for the writes of a correction, which rejects if its fold would not use it. */
export function refusingIneffective(
  context: SnapshotSource,
  key: StateKey,
  next: SavedHead,
  hasRevision: boolean,
): KeepExisting {
  return async (_, read) => {
    for (const name of [key, encryptedKeyOf(key)]) {
      const bytes = await read(name)
      const stored = bytes && decodeHead(bytes)
      if (typeof stored?.madeBy !== 'object') continue
      if (!hasRevision && stored.revision !== next.revision) {
        const problem = `is left out, so the fold '${next.name}' would ignore the snapshot: add revision: ${stored.revision}`
        throw invalidArgument('snapshot.revision', problem)
      }
      await keepsStored(context, name, next)(bytes, read)
    }
    return false
  }
}

/** Applies the result of `keepsStored()` to the stored value. The caller must hold a lock against other saves. */
export async function isKept(
  { state }: SnapshotSource,
  present: Uint8Array | undefined,
  test: KeepExisting,
): Promise<boolean> {
  return test(present, (name) => state.get('snapshot', name))
}
