// Snapshots of folds, which are used in place of the events that they contain. They only save time, so no call fails
// because of them.

import { warn } from '../../base/warnings.js'
import type { DataKey } from '../../log/codec/envelope.js'
import type { StoreContext } from '../../log/context.js'
import {
  type CopiedState,
  encryptedKeyOf,
  newestCopy,
  readCopy,
  type SavedState,
  type StateKey,
  stateOf,
  withHead,
} from '../../log/state/saved-states.js'
import type { NativeStore } from '../../native/binding.js'
import type { EventType, Fold } from '../../types/index.js'
import { isOutdated } from '../snapshots/outdated.js'
import { SAVE_STATE } from './calls.js'
import { copied } from './copying.js'
import { decryptState, encryptState, hasErased, refreshKeys } from './encrypted-states.js'
import { doubtAbout, fingerprintOf, OTHER_FUNCTIONS } from './fingerprint.js'
import {
  type Bounds,
  EntityInput,
  type FoldInput,
  MatchInput,
  type StateAtOffset,
} from './input.js'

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

/** Returns the newest snapshot of a fold, if it contains no event after `asOf`. */
export function newestSnapshot<S, E extends EventType>(
  open: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  bounds: Bounds,
): Promise<Snapshot<S> | undefined> {
  const plain = snapshotOf(open, fold, input, bounds, 'plain')
  if (!input.hasPlaintext) return plain
  return Promise.all([plain, snapshotOf(open, fold, input, bounds, 'encrypted')]).then(newer)
}

export function newer<S>([one, other]: readonly (Snapshot<S> | undefined)[]):
  | Snapshot<S>
  | undefined {
  return (other?.offset ?? -2) > (one?.offset ?? -2) ? other : one
}

/** Reads a state from the state log, with its data keys if it is an encrypted one. */
async function storedState(
  { state, session, isLimited }: StoreContext,
  key: StateKey,
  kind: 'plain' | 'encrypted',
): Promise<(SavedState & { readonly keys?: readonly DataKey[] }) | undefined> {
  // The server would refuse it, and log that.
  if (isLimited) return undefined
  const copy = await newestCopy(state, key)
  if (copy === undefined || kind === 'plain') return copy && readCopy(copy)
  const decrypted = session.keys && (await decryptState(key, copy, session.keys))
  const saved = decrypted && readCopy(decrypted)
  return decrypted && saved && { ...saved, keys: decrypted.keys }
}

/** Returns the newest snapshot without decrypted payloads, or the newest with them. */
export async function snapshotOf<S, E extends EventType>(
  open: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  { asOf }: Bounds,
  kind: 'plain' | 'encrypted',
): Promise<Snapshot<S> | undefined> {
  if (fold.name === undefined) return undefined
  const plainKey = input.stateKey(fold.name)
  const key = kind === 'plain' ? plainKey : encryptedKeyOf(plainKey)
  const recent = open.recentStates.get(key)
  let saved = recent && stateOf(recent)
  let unsaved = recent?.unsaved ?? 0
  let keys = recent?.keys
  // Before a rule hides events, the state may be saved with them, perhaps by another process.
  if (recent?.expiries !== open.session.native.expiries) {
    const stored = await storedState(open, key, kind).catch(() => undefined)
    if (stored !== undefined && stored.version > (saved?.version ?? -2)) {
      saved = stored
      unsaved = 0
      keys = stored.keys
    }
  }
  if (saved === undefined) return undefined
  if (keys !== undefined) await refreshKeys(open.session.keys, keys)
  const entity = input instanceof EntityInput ? input.entity : undefined
  if (await isOutdated(open.session, saved, entity)) return undefined
  const { version: offset } = saved
  if (asOf !== undefined && !(await input.isWithin(offset, asOf))) return undefined
  const state = isOwn(open, fold, input, saved)
    ? (saved.state as S)
    : await stateOfToday(open, fold, input, saved)
  if (state === undefined || hasErased(keys)) return undefined
  return { state, offset, unsaved, keys: keys && new Set(keys) }
}

/** Returns the newest snapshot of a fold in the state log, whatever was made in this process. */
export async function savedSnapshot<S, E extends EventType>(
  open: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  bounds: Bounds,
): Promise<Snapshot<S> | undefined> {
  if (fold.name !== undefined) {
    const key = input.stateKey(fold.name)
    open.recentStates.delete(key)
    open.recentStates.delete(encryptedKeyOf(key))
  }
  return newestSnapshot(open, fold, input, bounds)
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
