// Saves the states of folds where the store is written. Several processes may save states of one fold, in any order.

import {
  decodeHead,
  entityOfState,
  plainKeyOf,
  type SavedHead,
  STATES_OF_QUERIES,
  type StateKey,
  saveEncoded,
  saveLarge,
} from '../../log/state/saved-states.js'
import type { ValueSetter } from '../../log/state/state-log.js'
import type { Call } from '../../log/writer.js'
import { isEncryptedSnapshot } from '../snapshots/encrypted.js'
import { isOutdated } from '../snapshots/outdated.js'
import type { EncodedState, ModelCopy } from './calls.js'
import type { FoldContext } from './context.js'

/** Saves a state that `load()` or `execute()` has made. */
export async function saveState(
  open: FoldContext,
  { key, fold, bytes, restsOn }: EncodedState,
  { isOverRpc }: Call,
): Promise<void> {
  const head = isOverRpc || open.state.hasRivals ? decodeHead(bytes) : undefined
  // It may arrive after a compaction, and must not bring deleted data back to the files.
  if (head !== undefined && (await isOutdated(open.session, head, entityOfState(key)))) return
  const unless = head && ((saved: Uint8Array) => isAhead(open, key, saved, head))
  if (isEncryptedSnapshot(key)) {
    const own = head ?? decodeHead(bytes)
    if (own === undefined) return
    return open.models.encryptedSnapshots.save(key, own, unless, (state, condition) =>
      saveEncoded({ state, path: open.path }, key, bytes, restsOn, condition),
    )
  }
  if (!key.startsWith(STATES_OF_QUERIES)) return saveEncoded(open, key, bytes, restsOn, unless)
  const { records } = open.models
  // A read model takes care of its own state, and rules rely on how new that is.
  if ((await records.all()).get(plainKeyOf(key))?.model !== undefined) return
  await Promise.all([
    saveEncoded(open, key, bytes, restsOn, unless),
    records.notePassing(plainKeyOf(key), fold),
  ])
}

/** Saves the state of a read model. Returns false if deletions may have outdated it since it was copied. */
export async function saveModel(
  open: FoldContext,
  { key, copy }: ModelCopy,
  { isOverRpc }: Call,
): Promise<boolean> {
  const { session, cluster } = open
  let isValid = true
  await whileSaving(open, key, async (state) => {
    const { deletionEpoch } = session.native
    isValid = !(await isOutdated(session, copy.head, undefined))
    if (!isValid) return
    // A compaction may have renewed the state that this one replaces, and be about to purge.
    const renewed = { ...copy, head: { ...copy.head, forgettings: deletionEpoch } }
    await saveUnlessAhead(
      open,
      state,
      { key, copy: renewed },
      cluster !== undefined || isOverRpc === true,
    )
  })
  return isValid
}

/** Waits for the states that read models are saving, on any node. Later ones get the current deletion epoch. */
export async function finishSaves(open: FoldContext): Promise<void> {
  const records = await open.models.records.all()
  for (const [key, { model }] of [...records]) {
    if (model !== undefined) await whileSaving(open, key, async () => {})
  }
}

/** Excludes other saves of a state, because its parts and its record are several values. */
function whileSaving(
  { models, cluster, state }: FoldContext,
  key: StateKey,
  save: (state: ValueSetter) => Promise<void>,
): Promise<void> {
  return models.whileSaving(() =>
    cluster === undefined
      ? save(state)
      : cluster.leases.during(`model/${key}`, (fencingToken) => save(state.fenced(fencingToken))),
  )
}

async function saveUnlessAhead(
  open: FoldContext,
  state: ValueSetter,
  { key, copy }: ModelCopy,
  hasOthers: boolean,
): Promise<void> {
  const { models, path } = open
  const { version: position } = copy.head
  // Another projection of the same fold and events may be further.
  const model = (await models.records.all()).get(key)?.model
  if (model !== undefined && model.position > position) return
  if (hasOthers) {
    await open.state.settled()
    const saved = await open.state.get('snapshot', key).catch(() => undefined)
    if (saved !== undefined && (await isAhead(open, key, saved, copy.head))) return
  }
  const before = model === undefined ? await models.records.parts(key) : model.parts
  const parts = await saveLarge({ state, path }, key, copy, position, before)
  open.recentStates.delete(key)
  await models.records.noteSaved(key, position, parts)
}

/** Whether the saved state is of a higher revision than a new one, or goes further. */
async function isAhead(
  { session }: FoldContext,
  key: StateKey,
  bytes: Uint8Array,
  head: SavedHead,
): Promise<boolean> {
  const saved = decodeHead(bytes)
  if (saved === undefined) return false
  if (saved.revision !== head.revision) return saved.revision > head.revision
  return saved.version > head.version && !(await isOutdated(session, saved, entityOfState(key)))
}
