// Before a compaction purges events, this takes what is left of them out of the state log: saved states that contain them, and
// names, tags and values in the filters of saved states, projections and consumers.

import type { CheckedFilter } from '../../log/read/filter.js'
import { LogQuery } from '../../log/read/query.js'
import { readVersion } from '../../log/read/single-events.js'
import { ruleRecords } from '../../log/state/rule-records.js'
import {
  decodeHead,
  filtersInName,
  type ListedState,
  listSavedStates,
  plainKeyOf,
  removeParts,
  renewedState,
  STATES_OF_ENTITIES,
  STATES_OF_QUERIES,
  type StateKey,
} from '../../log/state/saved-states.js'
import { eraseFilterTerms, passDeletedEvents } from '../consumers/state/erasure.js'
import { finishSaves } from '../folds/saving.js'
import { newestExpired } from '../snapshots/expired.js'
import { FilterTerms } from '../snapshots/filter-terms.js'
import { isOutdated } from '../snapshots/outdated.js'
import { renewStates } from '../snapshots/renewal.js'
import type { DeletionContext } from './context.js'

/** Brings consumers and saved states past the deletions so far. Returns the epoch up to which deletions may be purged. */
export async function purgeStates(
  open: DeletionContext,
  signal: AbortSignal | undefined,
): Promise<number> {
  const { session, state, info, models } = open
  const { deletionEpoch, hasExpired } = session.native
  // The engine refuses the compaction.
  if (info.readOnly) return deletionEpoch
  if (deletionEpoch > 0 || hasExpired)
    await Promise.all([passDeletedEvents(open), finishSaves(open)])
  await Promise.all([renewStates(session, state, STATES_OF_ENTITIES), models.renew()])
  await models.removeExcess()
  await removeOutdatedStates(open, false, signal)
  if (deletionEpoch > 0 || hasExpired) await eraseTerms(open, deletionEpoch, signal)
  return deletionEpoch
}

/**
 * Removes the saved states of events that were deleted or redacted since. Returns their bytes. The others over queries get the
 * current deletion epoch, because it is unknown what a removed event matched.
 */
export async function removeOutdatedStates(
  open: DeletionContext,
  dryRun: boolean,
  signal: AbortSignal | undefined,
): Promise<number> {
  const { session, state, recentStates } = open
  // Folds save theirs in the background.
  await state.settled()
  let bytes = 0
  const { deletionEpoch } = session.native
  if (deletionEpoch === 0) return bytes
  const examine = async ({ name, value, head, entity }: ListedState): Promise<void> => {
    if (value === undefined || head === undefined) {
      const isUseless = () =>
        entity === undefined ? open.models.isLeftOver(name) : isDeleted(open, entity)
      if (!dryRun && (await isUseless())) await state.set('snapshot', name, undefined, -1)
      return
    }
    // A state about some facts outlives the deletion of others, but its name must not outlive the entity.
    const isOrphan = async () =>
      entity !== undefined && head.facts !== undefined && (await isDeleted(open, entity))
    if ((await isOutdated(session, head, entity)) || (await isOrphan())) {
      bytes += value.length
      if (dryRun) return
      // A newer one may have been saved meanwhile.
      const isRemoved = await state.replace('snapshot', name, value, undefined)
      if (isRemoved) await removeParts(state, name as StateKey, head.parts)
    } else if (!dryRun && entity === undefined && (head.forgettings ?? 0) < deletionEpoch) {
      if (await state.replace('snapshot', name, value, renewedState(value, head, deletionEpoch)))
        return
      // A concurrent compaction may have given it an earlier epoch.
      await state.settled()
      const present = await state.get('snapshot', name)
      if (present) await examine({ name, value: present, head: decodeHead(present), entity })
    }
  }
  for await (const page of listSavedStates(state, '')) {
    signal?.throwIfAborted()
    await Promise.all(page.map(examine))
  }
  if (!dryRun) recentStates.clear()
  return bytes
}

/** Whether all events of an entity are deleted. Those that have only expired may live on in its states. */
async function isDeleted({ session }: DeletionContext, entity: string): Promise<boolean> {
  if (entity === '' || (await readVersion(session, entity)) >= 0) return false
  return (await newestExpired(session, entity)) < 0
}

/** Erases the terms of hidden events from all stored filters, as far as nothing needs them, and warns of the others. */
async function eraseTerms(
  open: DeletionContext,
  deletionEpoch: number,
  signal: AbortSignal | undefined,
): Promise<void> {
  const { session, state, models, recentStates } = open
  const terms = new FilterTerms(session, state)
  await models.eraseTerms(terms)
  await eraseFilterTerms(open, terms)
  for (const { name, match } of await ruleRecords(session, state).readable())
    terms.keep(`the retention rule '${name}'`, await terms.erased(match))
  await removeCachedQueries(open, terms, signal)
  recentStates.clear()
  await terms.finish(deletionEpoch)
}

/** Removes the states of `load()` and `execute()` over queries that name something which no visible event has. */
async function removeCachedQueries(
  { session, state, models: { records } }: DeletionContext,
  terms: FilterTerms,
  signal: AbortSignal | undefined,
): Promise<void> {
  const names = new Set<string>()
  for await (const page of listSavedStates(state, STATES_OF_QUERIES))
    for (const { name } of page) names.add(name)
  /** Keys whose record is lost. They may be those of projections, whose states keep expired events. */
  const unknown = new Set<string>()
  for await (const page of state.find('model', STATES_OF_QUERIES)) {
    for (const { name, value } of page) {
      if (name !== STATES_OF_QUERIES) names.add(name)
      if (value === undefined) unknown.add(name)
    }
  }
  const known = await records.all()
  const hasEvents = async (filters: readonly CheckedFilter[]): Promise<boolean> =>
    (await new LogQuery(session, filters, { limit: 1 }).count()) > 0
  const unused: [StateKey, string][] = []
  for (const name of names) {
    signal?.throwIfAborted()
    // The name of a part goes on after the last NUL.
    const key = plainKeyOf(name.slice(0, name.lastIndexOf('\0') + 1) as StateKey)
    const filters = filtersInName(name)
    if (known.get(key)?.model !== undefined) continue
    if (filters !== undefined) {
      // A query that is in use keeps its expired events, even if it lists a value that no event has had.
      const isKept = unknown.has(key) || (session.native.hasExpired && (await hasEvents(filters)))
      const gone = await (isKept ? terms.erased(filters) : terms.unseen(filters))
      if (gone.length === 0) continue
    }
    unused.push([key, name])
  }
  // Together, because each commit of a node is a round trip to its journal.
  await Promise.all(
    unused.flatMap(([key, name]) => [
      records.removeCached(key),
      state.set('snapshot', name, undefined, -1),
    ]),
  )
}
