// The writer's handlers that save the states of folds. Several processes may save states of one fold, in any order, so
// each save is checked against what is already stored.

import { clusterNode } from '../cluster/interface/node.js'
import type { Call } from '../core/calls/writer.js'
import type { WriterContext } from '../core/context.js'
import type { KeepExisting, ValueSetter } from '../core/state/state-log.js'
import type { EncodedState, ProjectionCopy } from './calls.js'
import { projectionRegistry } from './projections/registry.js'
import { recentStates } from './recent-states.js'
import { keepDisplaced, keepDisplacedProjection } from './snapshots/displacing.js'
import { isEncryptedSnapshot } from './snapshots/encrypted.js'
import { isOutdated } from './snapshots/outdated.js'
import { isKept, keepsStored } from './snapshots/replacing.js'
import {
  decodeHead,
  entityOfState,
  plainKeyOf,
  type SavedHead,
  STATES_OF_QUERIES,
  type StateKey,
  saveEncoded,
  saveLarge,
} from './snapshots/saved-states.js'
import { isNeededElsewhere } from './snapshots/unreadable.js'

/** Saves a state that `load()` or `execute()` computed, unless it is outdated or the stored state is better. */
export async function saveState(
  context: WriterContext,
  state: EncodedState,
  { isOverRpc }: Call,
): Promise<void> {
  const { key, bytes, dependsOn, openedAt } = state
  const head = decodeHead(bytes)
  if (head === undefined) return
  // The state may arrive after a compaction, and must not bring deleted data back into the files.
  const mayBeLate = isOverRpc || context.state.isReplicated
  const isLate = () => isOutdated(context.session, head, entityOfState(key))
  if (mayBeLate && (await isLate())) return
  const isBetter = keepsStored(
    context,
    key,
    head,
    ({ savedAt }) => !mayBeLate || savedAt < openedAt,
  )
  const keeps: KeepExisting = async (present, read) =>
    (await isNeededElsewhere(context, key, present, bytes)) || isBetter(present, read)
  // A node may learn of a deletion only while this write waits for the journal.
  let replaced: Uint8Array | undefined
  const unless: KeepExisting = async (present, read) => {
    const isDropped =
      (context.state.isReplicated && (await isLate())) || (await keeps(present, read))
    replaced = isDropped ? undefined : present
    return isDropped
  }
  await saveUnless(context, state, head, unless)
  // Only time is lost if this fails.
  await keepDisplaced(context, key, replaced, head, dependsOn).catch(() => {})
}

async function saveUnless(
  context: WriterContext,
  { key, fold, bytes, dependsOn }: EncodedState,
  head: SavedHead,
  unless: KeepExisting,
): Promise<void> {
  if (isEncryptedSnapshot(key)) {
    return projectionRegistry(context).encryptedSnapshots.save(
      key,
      head,
      unless,
      (state, condition) =>
        saveEncoded({ state, path: context.path }, key, bytes, dependsOn, condition),
    )
  }
  if (!key.startsWith(STATES_OF_QUERIES)) return saveEncoded(context, key, bytes, dependsOn, unless)
  const { records } = projectionRegistry(context)
  // A projection saves its own state, and retention rules rely on its recorded position, so a load must not replace it.
  if ((await records.all()).get(plainKeyOf(key))?.projection !== undefined) return
  await Promise.all([
    saveEncoded(context, key, bytes, dependsOn, unless),
    records.noteCached(plainKeyOf(key), fold),
  ])
}

/** Saves a projection's state. Returns false if deletions may have outdated it since it was serialised. */
export async function saveProjection(
  context: WriterContext,
  { key, copy }: ProjectionCopy,
  { isOverRpc }: Call,
): Promise<boolean> {
  const { session } = context
  const cluster = clusterNode(context)
  let isValid = true
  await whileSaving(context, key, async (state) => {
    const { deletionEpoch } = session.native
    isValid = !(await isOutdated(session, copy.head, undefined))
    if (!isValid) return
    // Save with the current epoch: a compaction may already have renewed the previous state, and be about to purge.
    const renewed = { ...copy, head: { ...copy.head, deletionEpoch } }
    await saveUnlessAhead(
      context,
      state,
      { key, copy: renewed },
      cluster !== undefined || isOverRpc === true,
    )
  })
  return isValid
}

/** Waits for the projections' saves that are in progress on any node. Later saves get the current deletion epoch. */
export async function finishSaves(context: WriterContext): Promise<void> {
  const records = await projectionRegistry(context).records.all()
  for (const [key, { projection }] of [...records]) {
    if (projection !== undefined) await whileSaving(context, key, async () => {})
  }
}

/** Runs `save` while no other save is in progress, because a state's parts and its record are separate values. */
function whileSaving(
  context: WriterContext,
  key: StateKey,
  save: (state: ValueSetter) => Promise<void>,
): Promise<void> {
  const { state } = context
  const cluster = clusterNode(context)
  return projectionRegistry(context).whileSaving(() =>
    cluster === undefined
      ? save(state)
      : cluster.leases.during(`model/${key}`, (fencingToken) => save(state.fenced(fencingToken))),
  )
}

async function saveUnlessAhead(
  context: WriterContext,
  state: ValueSetter,
  { key, copy }: ProjectionCopy,
  hasOthers: boolean,
): Promise<void> {
  const { path } = context
  const { version: position } = copy.head
  await projectionRegistry(context).register(key)
  // Another instance of the same projection may have saved a later state.
  const projection = (await projectionRegistry(context).records.all()).get(key)?.projection
  if (projection !== undefined && projection.position > position) return
  await context.state.settled()
  const saved = await context.state.get('snapshot', key).catch(() => undefined)
  if (hasOthers) {
    // If the recorded position is behind the saved state, a projection has started without using that state, as after a
    // rollback.
    const hasStartedAfter = ({ version }: SavedHead) => (projection?.position ?? version) < version
    if (await isKept(context, saved, keepsStored(context, key, copy.head, hasStartedAfter))) return
  }
  // Only time is lost if this fails.
  await keepDisplacedProjection(context, state, key, saved, copy.head).catch(() => {})
  const before =
    projection === undefined
      ? await projectionRegistry(context).records.parts(key)
      : projection.parts
  const parts = await saveLarge({ state, path }, key, copy, position, before)
  recentStates(context).delete(key)
  await projectionRegistry(context).records.noteSaved(key, position, parts)
}
