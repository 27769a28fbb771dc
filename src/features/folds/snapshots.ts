// Snapshots of folds, which are used in place of the events that they contain. They only save time, so no call fails
// because of them.

import { warn } from '../../base/warnings.js'
import type { DataKey } from '../../log/codec/envelope.js'
import type { StoreContext } from '../../log/context.js'
import type { RecentState } from '../../log/recent-states.js'
import {
  type CopiedState,
  encryptedKeyOf,
  readCopy,
  type SavedState,
  type StateKey,
  stateOf,
  wholeCopy,
  withHead,
} from '../../log/state/saved-states.js'
import type { NativeStore } from '../../native/binding.js'
import type { EventType, Fold } from '../../types/index.js'
import { SAVE_STATE } from './calls.js'
import { copied } from './copying.js'
import { decryptState, encryptState, hasErased, refreshKeys } from './encrypted-states.js'
import { doubtAbout, fingerprintOf, OTHER_FUNCTIONS } from './fingerprint.js'
import { type FoundState, findStates, type WantedState } from './history.js'
import { type Bounds, type FoldInput, MatchInput, type StateAtOffset } from './input.js'

const REVISION = 1
export const EVERY_EVENTS = 200
/** Number of events after which a state is kept in memory. Applying fewer takes no longer than copying it. */
const RECENT_EVENTS = 50
/** The largest state that is saved beside a call, which copying holds up. */
const MAX_BYTES = 8 << 20
const MAX_UNSAVABLE = 1000

/** States that could not be saved, so that they are not copied each time. */
const unsavable = new Set<StateKey>()
const warned = new Set<string>()

export interface Snapshot<S> extends StateAtOffset<S> {
  /** Number of events in it that no saved state has. */
  readonly unsaved: number
}

/** A snapshot to look for, with the state that this process has under its name. */
export interface Candidate {
  readonly wanted: WantedState
  readonly isEncrypted: boolean
  readonly recent: RecentState | undefined
}

/** Returns the snapshots that a fold may have: one without decrypted payloads, and perhaps one with them. */
export function candidatesOf<S, E extends EventType>(
  open: StoreContext,
  { name }: Fold<S, E>,
  input: FoldInput<E>,
): Candidate[] {
  if (name === undefined) return []
  const key = input.stateKey(name)
  const plain = candidateOf(open, key, false)
  return input.hasPlaintext ? [plain, candidateOf(open, encryptedKeyOf(key), true)] : [plain]
}

function candidateOf(open: StoreContext, key: StateKey, isEncrypted: boolean): Candidate {
  const recent = open.recentStates.get(key)
  // Before a rule hides events, the state may be saved with them, perhaps by another process.
  const mayBeSaved = recent === undefined || recent.expiries !== open.session.native.expiries
  // An erasure can take an encrypted state at any moment, so it must not stand in for events that have expired since.
  if (recent === undefined || (isEncrypted && mayBeSaved))
    return { wanted: { key, mayBeSaved }, isEncrypted, recent: undefined }
  const { version, forgettings = 0, facts, filters } = recent.head
  const origin = { version, forgettings, ...(facts && { facts }), ...(filters && { filters }) }
  return { wanted: { key, recent: origin, mayBeSaved }, isEncrypted, recent }
}

/** Makes snapshots of what was found for some candidates, as far as the fold can use them. */
export async function snapshotsFrom<S, E extends EventType>(
  open: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  candidates: readonly Candidate[],
  found: readonly (FoundState | null)[],
): Promise<(Snapshot<S> | undefined)[]> {
  const snapshots: (Snapshot<S> | undefined)[] = []
  for (const [nth, candidate] of candidates.entries()) {
    const { saved: bytes } = found[nth] ?? {}
    const { recent } = candidate
    const saved = bytes
      ? await decoded(open, candidate, bytes).catch(() => undefined)
      : found[nth] && recent && { ...stateOf(recent), keys: recent.keys }
    const unsaved = bytes ? 0 : (recent?.unsaved ?? 0)
    snapshots.push(saved ? await usable(open, fold, input, saved, unsaved) : undefined)
  }
  return snapshots
}

type StateWithKeys = SavedState & { readonly keys?: readonly DataKey[] | undefined }

/** Decodes a value of the state log, with its data keys if it is an encrypted state. */
async function decoded(
  { state, session }: StoreContext,
  { wanted: { key }, isEncrypted }: Candidate,
  bytes: Uint8Array,
): Promise<StateWithKeys | undefined> {
  const copy = await wholeCopy(state, key, bytes)
  if (copy === undefined || !isEncrypted) return copy && readCopy(copy)
  const decrypted = session.keys && (await decryptState(key, copy, session.keys))
  const saved = decrypted && readCopy(decrypted)
  return decrypted && saved && { ...saved, keys: decrypted.keys }
}

async function usable<S, E extends EventType>(
  open: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  saved: StateWithKeys,
  unsaved: number,
): Promise<Snapshot<S> | undefined> {
  const { version: offset, keys } = saved
  if (keys !== undefined) await refreshKeys(open.session.keys, keys)
  const state = isOwn(open, fold, input, saved)
    ? (saved.state as S)
    : await stateOfToday(open, fold, input, saved)
  if (state === undefined || hasErased(keys)) return undefined
  return { state, offset, unsaved, keys: keys && new Set(keys) }
}

export function newer<S>([one, other]: readonly (Snapshot<S> | undefined)[]):
  | Snapshot<S>
  | undefined {
  return (other?.offset ?? -2) > (one?.offset ?? -2) ? other : one
}

/** Returns a fold's newest snapshot without decrypted payloads, and the newest with them. Neither has an event after `asOf`. */
export async function snapshotsOf<S, E extends EventType>(
  open: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  bounds: Bounds,
): Promise<(Snapshot<S> | undefined)[]> {
  const candidates = candidatesOf(open, fold, input)
  const wanted = candidates.map((one) => one.wanted)
  return snapshotsFrom(open, fold, input, candidates, await findStates(open, input, wanted, bounds))
}

/** Returns the newest snapshot of a fold in the state log, whatever was made in this process. */
export async function savedSnapshot<S, E extends EventType>(
  open: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  bounds: Bounds,
): Promise<Snapshot<S> | undefined> {
  for (const { wanted } of candidatesOf(open, fold, input)) open.recentStates.delete(wanted.key)
  return newer(await snapshotsOf(open, fold, input, bounds))
}

/** Whether a fold has made a state in this process. */
function isOwn<S, E extends EventType>(
  { session }: StoreContext,
  fold: Fold<S, E>,
  { facts }: FoldInput<E>,
  saved: SavedState,
): boolean {
  const isSame = saved.facts === facts && saved.revision === (fold.revision ?? REVISION)
  return isSame && saved.madeBy === fingerprintOf(fold, session.hasUpcast)
}

/** Returns a saved state, which `upgrade` may have to change, or `undefined` if it cannot be used. */
async function stateOfToday<S, E extends EventType>(
  open: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  { state, revision, facts, madeBy }: SavedState,
): Promise<S | undefined> {
  const today = fold.revision ?? REVISION
  if (revision !== today) return revision < today ? fold.upgrade?.(state, revision) : undefined
  // Whoever saves a snapshot under the name of a fold says what it is.
  if (madeBy === 'program') return state as S
  const isAbout = (fact: string): boolean => facts === undefined || facts.includes(fact)
  const hasAll = input.facts === undefined ? facts === undefined : input.facts.every(isAbout)
  if (!hasAll) return undefined
  const hasMore = facts?.length !== input.facts?.length
  const doubt =
    doubtAbout(madeBy, fingerprintOf(fold, open.session.hasUpcast)) ??
    (hasMore ? 'the fold was about other facts then' : undefined)
  if (doubt === undefined) return state as S
  // The events are the source of truth, unless some are gone for good.
  const isLast = (await input.hiddenAfter(-1, {}, fold.name)) !== undefined
  warnOfDoubt(fold.name ?? '', doubt, isLast)
  return isLast ? (state as S) : undefined
}

/** Whether a state is to be saved when a number of events were applied since the last one. */
export function isDue<S, E extends EventType>(fold: Fold<S, E>, events: number): boolean {
  return fold.name !== undefined && events >= (fold.snapshotEvery ?? EVERY_EVENTS)
}

/** A state that was made from a snapshot and some events. */
export interface FoldedState<S> extends StateAtOffset<S> {
  /** Number of these events. */
  readonly count: number
  /** The position of the newest event that it depends on. */
  readonly position: number
}

/** How often events were hidden by people and by rules when a state was made. */
export type Seen = Pick<NativeStore, 'deletionEpoch' | 'expiries'>

/** Keeps a state, if it was made of enough events. Nobody has changed it yet. */
export function keepState<S, E extends EventType>(
  open: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  made: FoldedState<S>,
  unsavedBefore: number,
  seen: Seen,
): void {
  const { deletionEpoch, expiries } = seen
  const unsaved = unsavedBefore + made.count
  const isSaved = isDue(fold, unsaved)
  if (fold.name === undefined || made.count === 0) return
  if (!isSaved && made.count < RECENT_EVENTS) return
  const { native } = open.session
  // Events that were deleted since must not come back to the files, and what a rule has hidden may be missing.
  if (native.deletionEpoch !== deletionEpoch || native.expiries !== expiries) return
  const { keys } = made
  const key = keys ? encryptedKeyOf(input.stateKey(fold.name)) : input.stateKey(fold.name)
  if (unsavable.has(key) || hasErased(keys)) return
  try {
    const copy = copyState(open, fold, input, made, deletionEpoch)
    const mustSave = isSaved && open.maySaveState && !open.info.readOnly
    const { head, state } = mustSave && keys ? encryptState(key, copy, keys) : copy
    if (state.length > MAX_BYTES) throw new Error('one has more than 8 MiB')
    const recent = { ...copy, unsaved: isSaved ? 0 : unsaved, expiries, keys: keys && [...keys] }
    open.recentStates.set(key, recent)
    if (mustSave) save(open, key, fold.name, withHead(head, state), made.position)
  } catch (error) {
    if (unsavable.size === MAX_UNSAVABLE) unsavable.clear()
    unsavable.add(key)
    warnUnsaved(fold.name, error as Error)
  }
}

/** Warns once that the states of a fold cannot be saved. */
export function warnUnsaved(fold: string, { message }: Error): void {
  const reason = message.replace(/\.$/, '')
  const advice = 'All events are applied each time.'
  const text = `States of the fold '${fold}' cannot be saved, because ${reason}. ${advice}`
  warnOnce('TETRALOG_NO_SNAPSHOT', fold, text)
}

/** Saves a state in the background. If that fails, the next one comes after as many events. */
function save(
  open: StoreContext,
  key: StateKey,
  fold: string,
  bytes: Uint8Array,
  restsOn: number,
): void {
  const saved = open.writer.call(SAVE_STATE, { key, fold, bytes, restsOn })
  const unregister = open.shutdown.add('projections', () => saved)
  saved.then(unregister, unregister)
}

/** Copies a state as it is saved. Throws an error that says why it cannot be, or would come back as another one. */
export function copyState<S, E extends EventType>(
  { time, session }: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  { state, offset }: StateAtOffset<S>,
  deletionEpoch: number,
): CopiedState {
  const { name = '', revision = REVISION } = fold
  const head = {
    name,
    revision,
    version: offset,
    savedAt: time.now(),
    forgettings: deletionEpoch,
    madeBy: fingerprintOf(fold, session.hasUpcast),
    ...(input.facts && { facts: input.facts }),
    ...(input instanceof MatchInput && { filters: input.filters }),
  }
  return { head, state: copied(state) }
}

/** Warns once that a state is not taken as it is, or that it has to be. */
export function warnOfDoubt(fold: string, doubt: string, isUsed: boolean): void {
  const advice = isUsed
    ? 'It is used anyway, because retention rules have hidden events that only it has: raise the revision of the fold, and give it an upgrade'
    : 'It is rebuilt from the events: give each fold a name of its own, and raise the revision of one that has changed'
  // Changes of a release are corrected by rebuilding the state, but two folds would go on doing so.
  if (isUsed || doubt === OTHER_FUNCTIONS) {
    warnOnce(
      'TETRALOG_FOLD_CHANGED',
      fold,
      `A saved state of the fold '${fold}' may be wrong, because ${doubt}. ${advice}.`,
    )
  }
}

function warnOnce(code: `TETRALOG_${string}`, fold: string, message: string): void {
  const key = `${code} ${fold}`
  if (warned.has(key)) return
  warned.add(key)
  warn(code, message)
}
