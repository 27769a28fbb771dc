// Finds and validates the snapshots from which folds continue instead of replaying every event. Snapshots are a
// cache, so a failure to read one never fails a call.

import type { StoreContext } from '../../core/context.js'
import { dataKeys } from '../../personal/hook.js'
import { noteKeys } from '../../personal/read/key-use.js'
import type { EventType, Fold } from '../../types/index.js'
import { cloneToFold } from '../cloning.js'
import { decryptState, hasErased, refreshKeys } from '../encrypted-states.js'
import { DEFAULT_REVISION } from '../fingerprint.js'
import { findStates, type SnapshotLookup, type ValidSnapshot } from '../history.js'
import type { Bounds, FoldInput, StateAtOffset } from '../input.js'
import type { EventSizes, RecentState } from '../recent-states.js'
import { recentStates } from '../recent-states.js'
import { listWhile } from '../state-problems.js'
import { isOwn, verdictOn } from '../trust.js'
import { readCorrection } from './corrections.js'
import {
  decodeHead,
  displacedKeyOf,
  encryptedKeyOf,
  isKeyOfNewest,
  listSavedStates,
  loadCopy,
  readCopy,
  type SavedState,
  type StateKey,
} from './saved-states.js'

/** A load uses the cache only for a state of this many events. Replaying fewer is no slower than copying the state. */
export const RECENT_EVENTS = 50

export interface FoldSnapshot<S> extends StateAtOffset<S> {
  /** How many of its events are not yet in any saved state. */
  readonly unsaved: number
  /** The position of the newest event that it depends on, or -1 if it has no unsaved events. */
  readonly position: number
  /** Set for a state from the cache. */
  readonly sizes?: EventSizes | undefined
}

/** A snapshot to look up, with the state that this process has cached under its key. */
export interface SnapshotCandidate {
  readonly wanted: SnapshotLookup
  readonly isEncrypted: boolean
  readonly recent: RecentState | undefined
}

/**
 * Returns the snapshots that a fold may have: a plain one, and an encrypted one if the fold sees decrypted payloads.
 */
export function candidatesOf<S, E extends EventType>(
  context: StoreContext,
  { name }: Fold<S, E>,
  input: FoldInput<E>,
): SnapshotCandidate[] {
  if (name === undefined) return []
  const key = input.stateKey(name)
  const plain = candidateOf(context, key, false)
  return input.hasPlaintext ? [plain, candidateOf(context, encryptedKeyOf(key), true)] : [plain]
}

function candidateOf(
  context: StoreContext,
  key: StateKey,
  isEncrypted: boolean,
): SnapshotCandidate {
  const cached = recentStates(context).get(key)
  // A cached state is not used after an expiry. It could conceal that no saved state includes the expired events,
  // although other processes, and this one after a restart, could then not load the state.
  const isUseful =
    cached !== undefined &&
    cached.events >= RECENT_EVENTS &&
    cached.stamp.expiries === context.session.native.expiries
  // The cached state is copied at once, because a command may apply events to it during this load.
  const clone = isUseful && cloneToFold(cached.state)
  if (!clone) return { wanted: { key, mayBeSaved: true }, isEncrypted, recent: undefined }
  const { offset: version, stamp, facts, filters } = cached
  const origin = {
    version,
    deletionEpoch: stamp.deletionEpoch,
    ...(facts && { facts }),
    ...(filters && { filters }),
  }
  return {
    wanted: { key, recent: origin, mayBeSaved: false },
    isEncrypted,
    recent: { ...cached, state: clone.state },
  }
}

/** Decodes what was found for each candidate. The result is undefined where the fold cannot use it. */
export async function snapshotsFrom<S, E extends EventType>(
  context: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  candidates: readonly SnapshotCandidate[],
  found: readonly (ValidSnapshot | null)[],
  bounds: Bounds,
): Promise<(FoldSnapshot<S> | undefined)[]> {
  const snapshots: (FoldSnapshot<S> | undefined)[] = []
  for (const [nth, candidate] of candidates.entries()) {
    const { saved: bytes } = found[nth] ?? {}
    const { recent } = candidate
    const saved = bytes
      ? await decoded(context, candidate.wanted.key, candidate, bytes)
      : found[nth] && recent && ofCache(recent)
    const search = { context, fold, input, candidate, bounds }
    const isReady = !saved || isOwn(context, fold, input, saved)
    const chosen = isReady ? saved : await choose(search, saved, snapshots[0]?.offset ?? -1)
    snapshots.push(chosen ? await snapshotOf(search, chosen) : undefined)
  }
  return snapshots
}

/** A state from the state log or the cache. */
type StateWithKeys = Omit<SavedState, 'name' | 'savedAt' | 'filters'> &
  Partial<Pick<RecentState, 'keys' | 'unsaved' | 'position' | 'sizes'>>

/** The members are listed, because a spread would take a seventh of a load's time. */
function ofCache(recent: RecentState): StateWithKeys {
  const { state, revision, madeBy, facts, keys, unsaved, position, sizes } = recent
  const [version, deletionEpoch] = [recent.offset, recent.stamp.deletionEpoch]
  return { state, revision, madeBy, facts, keys, unsaved, position, sizes, version, deletionEpoch }
}

/**
 * Decodes the value under `key`, with its data keys if it is an encrypted state. Returns undefined if it is
 * unreadable.
 */
async function decoded(
  { state, session }: StoreContext,
  key: StateKey,
  { wanted, isEncrypted }: SnapshotCandidate,
  bytes: Uint8Array,
): Promise<StateWithKeys | undefined> {
  try {
    const copy = await loadCopy(state, key, bytes)
    if (copy === undefined || !isEncrypted) return copy && readCopy(copy)
    const keys = dataKeys(session)
    const decrypted = keys && (await decryptState(wanted.key, copy, keys))
    const saved = decrypted && readCopy(decrypted)
    return decrypted && saved && { ...saved, keys: decrypted.keys }
  } catch {
    return undefined
  }
}

/** The search for the state that one candidate offers to a fold. */
interface Search<S, E extends EventType> {
  readonly context: StoreContext
  readonly fold: Fold<S, E>
  readonly input: FoldInput<E>
  readonly candidate: SnapshotCandidate
  readonly bounds: Bounds
}

/**
 * Returns the state to start from, given the newest one. If other code may have made that, the fold starts from an
 * earlier state that it trusts, or from the events, unless some of those are gone for good. `floor` is the offset of a
 * state that the fold has already.
 */
async function choose<S, E extends EventType>(
  search: Search<S, E>,
  newest: StateWithKeys,
  floor: number,
): Promise<StateWithKeys | undefined> {
  const { context, fold, input, bounds } = search
  const verdict = await verdictOn(context, fold, input, newest, bounds.signal)
  if (verdict.is === 'trusted') return newest
  const earlier = (await displacedState(search)) ?? (await lastCorrection(search))
  // A projection's record speaks only of its newest state, so it is not asked about an earlier one.
  if (earlier && (await input.hiddenAfter(earlier.version, {}, undefined)) === undefined)
    return earlier
  if (verdict.is !== 'doubtful') return undefined
  if ((await input.hiddenAfter(floor, {}, fold.name)) === undefined) return undefined
  if (verdict.evidence !== undefined) {
    const name = fold.name ?? ''
    const message = `A saved state of the fold '${name}' may be wrong, because ${verdict.evidence}. It is used anyway, because retention rules have hidden events that only it has: raise the revision of the fold, and add an upgrade function.`
    const { key } = search.candidate.wanted
    const isCurrent = stillDoubtful(context, input, key, newest.revision)
    listWhile(context.session, { code: 'FOLD_CHANGED', name, message }, key, isCurrent)
  }
  return newest
}

/** Returns a check that a state was not deleted, upgraded or corrected. One that merely continues it may be wrong too. */
function stillDoubtful(
  context: StoreContext,
  input: Pick<FoldInput<never>, 'entity' | 'isWithin'>,
  key: StateKey,
  revision: number,
): () => Promise<boolean> {
  return async () => {
    const [found] = await findStates(context, input, [{ key, mayBeSaved: true }], {})
    const head = found?.saved && decodeHead(found.saved)
    return head?.revision === revision && head.madeBy !== 'program'
  }
}

/** Returns the state under a key, if it is valid and the fold trusts it. */
async function trustedState<S, E extends EventType>(
  { context, fold, input, candidate, bounds }: Search<S, E>,
  key: StateKey,
): Promise<StateWithKeys | undefined> {
  const [found] = await findStates(context, input, [{ key, mayBeSaved: true }], bounds)
  const read = found?.saved && (await decoded(context, key, candidate, found.saved))
  // Only the program saves under a version, although early releases did not record who had saved a state.
  const saved = read && !isKeyOfNewest(key) ? { ...read, madeBy: 'program' as const } : read
  const verdict = saved && (await verdictOn(context, fold, input, saved, bounds.signal))
  return verdict?.is === 'trusted' ? saved : undefined
}

/** Returns this build's state that another build has replaced, unless a correction may have followed it. */
async function displacedState<S, E extends EventType>(
  search: Search<S, E>,
): Promise<StateWithKeys | undefined> {
  const { context, fold, input, candidate } = search
  if (fold.revision === undefined) return undefined
  const saved = await trustedState(search, displacedKeyOf(candidate.wanted.key))
  if (saved === undefined || input.entity === undefined) return saved
  return saved.correction === (await readCorrection(context.state)) ? saved : undefined
}

/** Returns the newest snapshot that the program has saved for the fold, which the fold's own have replaced since. */
async function lastCorrection<S, E extends EventType>(
  search: Search<S, E>,
): Promise<StateWithKeys | undefined> {
  const { context, input, candidate } = search
  if (input.entity === undefined || candidate.isEncrypted || context.access.isLimited)
    return undefined
  for await (const page of listSavedStates(context.state, candidate.wanted.key)) {
    for (const { name } of page) {
      const saved = isKeyOfNewest(name) ? undefined : await trustedState(search, name as StateKey)
      if (saved !== undefined) return saved
    }
  }
  return undefined
}

/** Prepares the state that a fold starts from, and upgrades it if it has an earlier revision. */
async function snapshotOf<S, E extends EventType>(
  { context, fold }: Search<S, E>,
  saved: StateWithKeys,
): Promise<FoldSnapshot<S> | undefined> {
  const { version: offset, revision, keys, unsaved = 0, position = -1, sizes } = saved
  if (keys !== undefined) await refreshKeys(dataKeys(context.session), keys)
  noteKeys(keys)
  const isCurrent = revision === (fold.revision ?? DEFAULT_REVISION)
  const state = isCurrent ? (saved.state as S) : fold.upgrade?.(saved.state, revision)
  if (state === undefined || hasErased(keys)) return undefined
  return { state, offset, unsaved, position, sizes, keys: keys && new Set(keys) }
}

export function newer<S>([one, other]: readonly (FoldSnapshot<S> | undefined)[]):
  | FoldSnapshot<S>
  | undefined {
  return (other?.offset ?? -2) > (one?.offset ?? -2) ? other : one
}

/** Returns a fold's newest plain snapshot and its newest encrypted one. Neither includes an event after `asOf`. */
export async function findSnapshots<S, E extends EventType>(
  context: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  bounds: Bounds,
): Promise<(FoldSnapshot<S> | undefined)[]> {
  const candidates = candidatesOf(context, fold, input)
  const wanted = candidates.map((one) => one.wanted)
  return snapshotsFrom(
    context,
    fold,
    input,
    candidates,
    await findStates(context, input, wanted, bounds),
    bounds,
  )
}

/** Returns a fold's newest snapshot from the state log, and discards the states cached in this process. */
export async function savedSnapshot<S, E extends EventType>(
  context: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  bounds: Bounds,
): Promise<FoldSnapshot<S> | undefined> {
  for (const { wanted } of candidatesOf(context, fold, input))
    recentStates(context).delete(wanted.key)
  return newer(await findSnapshots(context, fold, input, bounds))
}
