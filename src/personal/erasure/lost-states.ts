// Handles the encrypted snapshots of entities that an erasure makes unreadable. The writer has no vault, so only the
// process that erases can identify them.

import type { StoreContext } from '../../core/context.js'
import { streamReading } from '../../core/read/plain-readings.js'
import { readHead } from '../../core/read/single-events.js'
import { DELETE_SNAPSHOTS } from '../../folds/calls.js'
import { hasErased, partsOfEncrypted } from '../../folds/encrypted-states.js'
import {
  fallbackOf,
  isEncryptedSnapshot,
  newestHeldAlone,
} from '../../folds/snapshots/encrypted.js'
import { isOutdated } from '../../folds/snapshots/outdated.js'
import { ruleRecords } from '../../folds/snapshots/rule-records.js'
import {
  isDisplaced,
  listSavedStates,
  loadCopy,
  type SavedHead,
  STATES_OF_ENTITIES,
  type StateKey,
} from '../../folds/snapshots/saved-states.js'
import { dataKeys } from '../hook.js'

/** An encrypted snapshot that an erasure makes unreadable. */
interface ErasedSnapshot {
  readonly name: string
  readonly entity: string
  readonly head: SavedHead
  /** The snapshot's subjects that are not part of this erasure. */
  readonly others: readonly string[]
}

/**
 * Returns the entities, other than the subjects themselves, that can no longer be loaded because of the erasure. This
 * happens only where an encrypted snapshot is the sole record of expired events, which earlier releases allowed. A
 * limited token cannot read snapshots, and gets an empty list.
 */
export async function statesLostWith(
  context: StoreContext,
  subjects: readonly string[],
): Promise<string[]> {
  const { session } = context
  if (context.access.isLimited || subjects.length === 0) return []
  // Catch up first, because a rule in another process may have just expired events.
  await readHead(session)
  if (!session.native.hasExpired) return []
  const erased = new Set(subjects)
  const lost = new Set<string>()
  for await (const { name, entity, head, others } of snapshotsWith(context, erased)) {
    if (erased.has(entity) || (await newestHeldAlone(context, name, head)) < 0) continue
    if (!hasErased(await dataKeys(session)?.fetch(others))) lost.add(entity)
  }
  return [...lost]
}

/**
 * Removes unreadable snapshots that would delay retention rules for no benefit: the snapshots of the subjects' own
 * entities, and snapshots of only erased events. Other snapshots stay until a load replaces them, because they keep
 * rules from expiring the events that the load needs. Call this after the keys are destroyed, and outside
 * `order.run()`.
 */
export async function removeErasedSnapshots(
  context: StoreContext,
  subjects: readonly string[],
): Promise<void> {
  const { session, state, order, writer } = context
  if (!context.access.maySaveState || subjects.length === 0) return
  if ((await ruleRecords(session, state).readable()).length === 0) return
  const erased = new Set(subjects)
  for await (const { entity, head } of snapshotsWith(context, erased)) {
    const { version, name } = head
    const { plain, missing } = await fallbackOf(context, entity, head)
    // This snapshot keeps no rule from expiring events, so it does no harm.
    if (missing >= 0 || (plain !== undefined && plain.version >= version)) continue
    if (erased.has(entity) || (plain === undefined && (await hasOnlyErased(context, entity, head))))
      await order.run(() => writer.call(DELETE_SNAPSHOTS, { entity, version, name }))
  }
}

/** Whether all events in a snapshot are erased. */
async function hasOnlyErased(
  { session }: StoreContext,
  entity: string,
  { version: last, facts }: SavedHead,
): Promise<boolean> {
  for await (const { version, fact, erased } of streamReading(session, entity, {})) {
    if (version > last) break
    if (!erased && facts?.includes(fact) !== false) return false
  }
  return true
}

/** Lists the encrypted snapshots that include any of the erased subjects, and that no deletion has outdated. */
async function* snapshotsWith(
  { session, state }: StoreContext,
  erased: ReadonlySet<string>,
): AsyncGenerator<ErasedSnapshot> {
  // Folds save their states in the background, so wait for those writes.
  await state.settled()
  for await (const page of listSavedStates(state, STATES_OF_ENTITIES)) {
    for (const { name, value, head, entity } of page) {
      if (!value || !head || !entity || !isEncryptedSnapshot(name) || isDisplaced(name)) continue
      const copy = await loadCopy(state, name as StateKey, value)
      const { subjects = [] } = (copy && partsOfEncrypted(copy.state)) ?? {}
      const others = subjects.filter((subject) => !erased.has(subject))
      if (others.length < subjects.length && !(await isOutdated(session, head, entity)))
        yield { name, entity, head, others }
    }
  }
}
