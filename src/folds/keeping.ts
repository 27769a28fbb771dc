// Caches and saves the states that loads and commands have computed. A failure to do so never fails a call.

import type { StoreContext } from '../core/context.js'
import { hasCode } from '../core/errors/errors.js'
import { now } from '../core/loop/platform.js'
import { TIMEOUTS } from '../core/loop/timeouts.js'
import type { EventType, Fold, Problem } from '../types/index.js'
import { SAVE_STATE } from './calls.js'
import { cloneToFold } from './cloning.js'
import { encryptState, hasErased } from './encrypted-states.js'
import { DEFAULT_REVISION, fingerprintOf } from './fingerprint.js'
import { findStates } from './history.js'
import { type FoldInput, MatchInput, type StateAtOffset } from './input.js'
import { assertSavable } from './invariants.js'
import { EventSizes, type RecentState, recentStates, type Stamp } from './recent-states.js'
import { retainedBy } from './retained.js'
import { serialiseState } from './serialising.js'
import { RECENT_EVENTS } from './snapshots/finding.js'
import type { SnapshotOrigin } from './snapshots/outdated.js'
import {
  type CopiedState,
  encryptedKeyOf,
  type StateKey,
  withHead,
} from './snapshots/saved-states.js'
import { isUndisturbed } from './snapshots/stamps.js'
import { RUNTIME } from './snapshots/state-format.js'
import { listWhile } from './state-problems.js'

export const DEFAULT_SNAPSHOT_EVERY = 200
/** The largest state that `load()` and `execute()` save, because serialising it delays the call. */
const MAX_BYTES = 8 << 20
const MAX_UNSAVABLE = 1000

/** The last attempts to save states that could not be saved, so that they are not serialised again on every load. */
const unsavable = new WeakMap<object, Map<StateKey, FailedSave>>()

interface FailedSave {
  readonly offset: number
  readonly deletionEpoch: number
  readonly at: number
}

/** Whether a state may have changed since it could not be saved, and that was long enough ago. */
const isWorthRetrying = (failed: FailedSave, { offset, stamp }: RecentState<unknown>): boolean =>
  (offset !== failed.offset || stamp.deletionEpoch !== failed.deletionEpoch) &&
  now() - failed.at >= TIMEOUTS.listedRetry

/** Whether enough events were applied since the last save to save the state again. */
export function isDue<S, E extends EventType>(fold: Fold<S, E>, events: number): boolean {
  return fold.name !== undefined && events >= (fold.snapshotEvery ?? DEFAULT_SNAPSHOT_EVERY)
}

/** A state that was computed from a snapshot and the events after it. */
export interface FoldedState<S>
  extends StateAtOffset<S>,
    Pick<RecentState, 'position' | 'events' | 'unsaved' | 'sizes'> {
  readonly stamp: Stamp
}

/** Describes the state of a named fold for the cache, without copying it. */
export function recentOf<S, E extends EventType>(
  { session }: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  { state, offset, position, events, unsaved, stamp, keys, sizes }: FoldedState<S>,
  needsCheck = false,
): RecentState<S> {
  const key = input.stateKey(fold.name as string)
  return {
    key: keys ? encryptedKeyOf(key) : key,
    revision: fold.revision ?? DEFAULT_REVISION,
    madeBy: fingerprintOf(fold, session),
    facts: input.facts,
    filters: input.filters,
    stamp,
    keys: keys && [...keys],
    state,
    offset,
    position,
    events,
    unsaved,
    needsCheck,
    isTree: false,
    sizes,
    bytes: 0,
  }
}

/**
 * Caches and saves a loaded state if enough events were applied. Call this before the program gets the state, because
 * the program may change it.
 */
export function keepState<S, E extends EventType>(
  context: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  loaded: FoldedState<S>,
  applied: number,
): void {
  if (fold.name === undefined || (applied < RECENT_EVENTS && !isDue(fold, loaded.unsaved))) return
  if (!isUndisturbed(context, loaded.stamp) || hasErased(loaded.keys)) return
  const recent = recentOf(context, fold, input, loaded)
  saveIfDue(context, fold, input, recent)
  loaded.unsaved = recent.unsaved
  loaded.events = recent.events
  const clone = cloneToFold(loaded.state)
  if (clone === undefined) return void recentStates(context).delete(recent.key)
  // The cached copy needs its own `sizes`, because `retainedBy()` may reset them, while a command continues with the
  // original state, whose strings still retain their events.
  const kept = { ...recent, state: clone.state, sizes: new EventSizes(loaded.sizes) }
  recentStates(context).set(kept, retainedBy(kept.state, clone, kept.sizes))
}

/** Saves a state in the background. After a failure, the next attempt comes after another `snapshotEvery` events. */
export function saveIfDue<S, E extends EventType>(
  context: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  recent: RecentState<S>,
): void {
  const { key, keys, stamp, position: dependsOn } = recent
  // If events were deleted or erased meanwhile, the state must not bring them back into the files. If some expired, it may lack
  // them.
  if (!isDue(fold, recent.unsaved) || !isUndisturbed(context, stamp) || hasErased(keys)) return
  recent.unsaved = 0
  recent.events = Number.POSITIVE_INFINITY
  if (!context.access.maySaveState || context.info.readOnly) return
  const failed = unsavable.get(context.session)?.get(key)
  if (failed !== undefined && !isWorthRetrying(failed, recent)) return
  const name = fold.name as string
  try {
    const plain = copyToSave(context, fold, input, recent, stamp.deletionEpoch)
    const copy = keys ? encryptState(key, plain, new Set(keys)) : plain
    const skipped = input.skipped?.count ?? 0
    assertSavable({ key, copy, plainKey: input.stateKey(name), keys, skipped })
    const { head, state } = copy
    if (state.length > MAX_BYTES) throw new Error('one is larger than 8 MiB')
    const bytes = withHead(
      input.entity === undefined ? head : { ...head, correction: stamp.correction },
      state,
    )
    const saved = context.writer.call(SAVE_STATE, {
      key,
      fold: name,
      bytes,
      dependsOn,
      openedAt: context.info.openedAt,
    })
    const unregister = context.shutdown.add('projections', () => saved)
    saved.then(unregister, unregister)
    if (failed !== undefined) unsavable.get(context.session)?.delete(key)
  } catch (error) {
    const { session } = context
    const known = unsavable.get(session) ?? new Map<StateKey, FailedSave>()
    if (known.size === MAX_UNSAVABLE) known.clear()
    const [{ offset, facts, filters }, { deletionEpoch }] = [recent, stamp]
    unsavable.set(session, known.set(key, { offset, deletionEpoch, at: now() }))
    const origin = {
      version: offset,
      deletionEpoch,
      ...(facts && { facts }),
      ...(filters && { filters }),
    }
    const problem = unsavedProblem(name, error as Error, keys !== undefined)
    listWhile(session, problem, key, stillUnsaved(context, input, key, origin))
  }
}

/** Returns a check that neither has a later state been saved, nor has a deletion outdated this one. */
function stillUnsaved(
  context: StoreContext,
  input: Pick<FoldInput<never>, 'entity' | 'isWithin'>,
  key: StateKey,
  recent: SnapshotOrigin,
): () => Promise<boolean> {
  return async () => {
    const [found] = await findStates(context, input, [{ key, recent, mayBeSaved: true }], {})
    return Boolean(found && !found.saved)
  }
}

export function unsavedProblem(fold: string, error: Error, hasPlaintext: boolean): Problem {
  // The message may name the state's members, which may be personal data. A broken invariant quotes no data.
  const reason =
    hasPlaintext && !hasCode(error, 'ERR_INTERNAL')
      ? 'one is too large, or has a value that a copy would change, such as a class instance or a frozen constant'
      : error.message.replace(/\.$/, '')
  const advice = 'All events are applied each time.'
  const message = `States of the fold '${fold}' cannot be saved, because ${reason}. ${advice}`
  return { code: 'NO_SNAPSHOT', name: fold, message }
}

/** Serialises a state with its header. Throws an error that says why, if it cannot be serialised faithfully. */
export function copyToSave<S, E extends EventType>(
  { time, session }: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  { state, offset }: Omit<StateAtOffset<S>, 'keys'>,
  deletionEpoch: number,
): CopiedState {
  const { name = '', revision = DEFAULT_REVISION } = fold
  const head = {
    name,
    revision,
    version: offset,
    savedAt: time.now(),
    runtime: RUNTIME,
    deletionEpoch,
    madeBy: fingerprintOf(fold, session),
    ...(input.facts && { facts: input.facts }),
    ...(input instanceof MatchInput && { filters: input.filters }),
  }
  return { head, state: serialiseState(state) }
}
