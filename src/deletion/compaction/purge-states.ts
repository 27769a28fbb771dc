// Removes the traces of deleted events from the state log before a compaction purges them: saved states that contain
// them, and names, tags and values in the filters of saved states, projections and consumers.

import { readBucketRecord } from '../../bucket/record.js'
import { eraseFilterTerms, passDeletedEvents } from '../../consumers/compaction.js'
import type { WriterContext } from '../../core/context.js'
import { stateUnreadable } from '../../core/errors/errors.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { LogQuery } from '../../core/read/query.js'
import { readVersion } from '../../core/read/single-events.js'
import { holdName } from '../../folds/expiry-step.js'
import { programNeeds } from '../../folds/needs.js'
import { projectionRegistry } from '../../folds/projections/registry.js'
import { recentStates } from '../../folds/recent-states.js'
import { finishSaves } from '../../folds/saving.js'
import { newestExpired } from '../../folds/snapshots/expired.js'
import { FilterTerms } from '../../folds/snapshots/filter-terms.js'
import { isOutdated } from '../../folds/snapshots/outdated.js'
import { removalRecord } from '../../folds/snapshots/removals.js'
import { renewStates } from '../../folds/snapshots/renewal.js'
import { ruleRecords } from '../../folds/snapshots/rule-records.js'
import {
  decodeHead,
  filtersInName,
  hasPortableHead,
  isUnreadable,
  type ListedState,
  listSavedStates,
  plainKeyOf,
  removeParts,
  renewedState,
  STATES_OF_ENTITIES,
  STATES_OF_QUERIES,
  type StateKey,
  unreadableState,
} from '../../folds/snapshots/saved-states.js'
import { removePassedNotes } from '../../sql/projection/outdated.js'
import type { KeptFilter, UnreadableState } from '../../types/index.js'

/**
 * Advances consumers and saved states past the deletions so far. Returns the epoch up to which deletions may be purged,
 * the states that this runtime could not read, and the filters that keep terms of deleted events.
 */
export async function purgeStates(
  context: WriterContext,
  signal: AbortSignal | undefined,
): Promise<{
  readonly deletionEpoch: number
  readonly unreadable: readonly UnreadableState[]
  readonly keptFilters: readonly KeptFilter[]
}> {
  const { session, state, info } = context
  const { deletionEpoch, hasExpired } = session.native
  // The engine will refuse the compaction anyway.
  if (info.readOnly) return { deletionEpoch, unreadable: [], keptFilters: [] }
  await state.beginPurge(deletionEpoch)
  if (deletionEpoch > 0 || hasExpired)
    await Promise.all([
      passDeletedEvents(context),
      finishSaves(context),
      removePassedNotes(context, deletionEpoch),
    ])
  await Promise.all([
    renewStates(session, state, STATES_OF_ENTITIES),
    projectionRegistry(context).renew(),
  ])
  await projectionRegistry(context).removeExcess(programNeeds(context))
  const { unreadable } = await removeOutdatedStates(context, false, signal)
  const keptFilters =
    deletionEpoch > 0 || hasExpired ? await eraseTerms(context, deletionEpoch, signal) : []
  return { deletionEpoch, unreadable, keptFilters }
}

/**
 * Removes the saved states that contain deleted or redacted events, and returns their size in bytes. The remaining
 * states of queries get the current deletion epoch, because after the purge it is unknown what a deleted event matched.
 * States without a readable head stay, and are returned, because they may be the only record of expired events.
 */
export async function removeOutdatedStates(
  context: WriterContext,
  dryRun: boolean,
  signal: AbortSignal | undefined,
): Promise<{ readonly bytes: number; readonly unreadable: readonly UnreadableState[] }> {
  const { session, state } = context
  // Folds save their states in the background, so wait for those writes.
  await state.settled()
  let bytes = 0
  const { deletionEpoch } = session.native
  if (deletionEpoch === 0) return { bytes, unreadable: [] }
  /** Keyed without the version, so that a snapshot that is kept under several versions is listed once. */
  const unreadable = new Map<string, UnreadableState>()
  // In a store with a bucket, the program's kept snapshots get no portable head. The engine would count the rewrite as
  // removed data, and the compaction would then remove the bucket's restore points.
  const { directory } = context
  const hasBucket = directory !== undefined && (await readBucketRecord(directory)) !== undefined
  const mayAddHead = (name: string) => !hasBucket || name.endsWith('\0')
  const examine = async (listed: ListedState): Promise<void> => {
    const { name, value, head, entity } = listed
    if (value === undefined || head === undefined) {
      const isUseless =
        entity === undefined
          ? !dryRun && (await projectionRegistry(context).isLeftOver(name))
          : await isDeleted(context, entity)
      if (isUseless) {
        if (!dryRun) await state.set('snapshot', name, undefined, -1)
      } else if (isUnreadable(listed)) {
        const described = unreadableState(name, listed.value)
        if (!dryRun && entity === undefined) await refuseIfNeeded(context, name, described)
        unreadable.set(name.split('\0', 3).join('\0'), described)
      }
      return
    }
    // A state that is limited to some facts survives the deletion of events with other facts. But its key contains the
    // entity's name, so it must be removed when the whole entity is deleted.
    const isOrphan = async () =>
      entity !== undefined && head.facts !== undefined && (await isDeleted(context, entity))
    if ((await isOutdated(session, head, entity)) || (await isOrphan())) {
      bytes += value.length
      if (dryRun) return
      if (entity !== undefined && head.madeBy === 'program')
        await state.commit(await removalRecord(context, entity), [])
      // Compare before removing, because a newer state may have been saved meanwhile.
      if (await state.replace('snapshot', name, value, undefined))
        return removeParts(state, name as StateKey, head.parts)
    } else {
      const savedEpoch = head.deletionEpoch ?? 0
      const epoch = entity === undefined ? Math.max(savedEpoch, deletionEpoch) : savedEpoch
      // A state of an earlier release gets a portable head, so that any runtime can check whether it is outdated.
      const needsHead = !hasPortableHead(value) && mayAddHead(name)
      if (dryRun || (epoch === savedEpoch && !needsHead)) return
      if (await state.replace('snapshot', name, value, renewedState(value, head, epoch))) return
    }
    // The value changed. A concurrent compaction may have renewed it to an earlier epoch, so examine it again.
    await state.settled()
    const present = await state.get('snapshot', name)
    if (present) await examine({ name, value: present, head: decodeHead(present), entity })
  }
  for await (const page of listSavedStates(state, '')) {
    signal?.throwIfAborted()
    await Promise.all(page.map(examine))
  }
  if (!dryRun) recentStates(context).clear()
  const keys = [...unreadable.keys()].sort()
  return { bytes, unreadable: keys.map((key) => unreadable.get(key) as UnreadableState) }
}

/**
 * Refuses the compaction if an unreadable state is a projection's only record of expired events. Such a state cannot
 * get the current deletion epoch, so the projection could not use it after the purge.
 */
async function refuseIfNeeded(
  context: WriterContext,
  key: string,
  state: UnreadableState,
): Promise<void> {
  const { projection, name = '' } =
    (await projectionRegistry(context).records.read(key as StateKey)) ?? {}
  if (projection?.hidden === undefined) return
  const advice = `nothing was purged, so compact once with that runtime as the writer, or give up the state with retention.release('${holdName(name, key)}')`
  throw stateUnreadable(state, projection.hidden.entity, projection.hidden.version, advice)
}

/**
 * Whether all events of an entity are deleted. Expired events do not count as deleted, because its states may still
 * need them.
 */
async function isDeleted({ session }: WriterContext, entity: string): Promise<boolean> {
  if (entity === '' || (await readVersion(session, entity)) >= 0) return false
  return (await newestExpired(session, entity)) < 0
}

/**
 * Erases the terms (names, tags, ids and values) of hidden events from all stored filters that are not in use, and
 * returns the filters that keep some because they are in use.
 */
async function eraseTerms(
  context: WriterContext,
  deletionEpoch: number,
  signal: AbortSignal | undefined,
): Promise<readonly KeptFilter[]> {
  const { session, state } = context
  const terms = new FilterTerms(session, state)
  await projectionRegistry(context).eraseTerms(terms)
  await eraseFilterTerms(context, terms)
  for (const { name, match } of await ruleRecords(session, state).readable())
    terms.keep({ kind: 'retention', name }, await terms.erased(match))
  await removeCachedQueries(context, terms, signal)
  recentStates(context).clear()
  await terms.finish(deletionEpoch)
  return terms.keptFilters
}

/** Removes the states that `load()` and `execute()` saved for queries with a term that no visible event has. */
async function removeCachedQueries(
  context: WriterContext,
  terms: FilterTerms,
  signal: AbortSignal | undefined,
): Promise<void> {
  const { session, state } = context
  const { records } = projectionRegistry(context)
  const names = new Set<string>()
  for await (const page of listSavedStates(state, STATES_OF_QUERIES))
    for (const { name } of page) names.add(name)
  /** Keys whose record is lost. They may belong to projections, whose states preserve expired events. */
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
    // The name of a part is its state's key, which ends with a NUL, plus a suffix.
    const key = plainKeyOf(name.slice(0, name.lastIndexOf('\0') + 1) as StateKey)
    const filters = filtersInName(name)
    if (known.get(key)?.projection !== undefined) continue
    if (filters !== undefined) {
      // If the query still has visible events, its state may be the only record of expired ones. The state is then
      // removed only for an erased term, and not for a value that no event has ever had.
      const isKept = unknown.has(key) || (session.native.hasExpired && (await hasEvents(filters)))
      const gone = await (isKept ? terms.erased(filters) : terms.unseen(filters))
      if (gone.length === 0) continue
    }
    unused.push([key, name])
  }
  // Remove them concurrently, because on a node each commit is a round trip to the journal.
  await Promise.all(
    unused.flatMap(([key, name]) => [
      records.removeCached(key),
      state.set('snapshot', name, undefined, -1),
    ]),
  )
}
