// Detects different folds that have the same name, revision and source text, such as closures of one function or
// instances of one class. A second object with the same name proves nothing, because an inline fold is a new object in
// every call. The proof is a saved state that differs from a replay of its events.
import { isDeepStrictEqual } from 'node:util'
import { deserialize, serialize } from 'node:v8'
import type { StoreContext } from '../core/context.js'
import { unlessAborted } from '../core/loop/abort.js'
import { perProcess } from '../core/loop/platform.js'
import { streamReading } from '../core/read/plain-readings.js'
import type { EventType, Fold } from '../types/index.js'
import { hasErased } from './encrypted-states.js'
import { fingerprintOf, type NameInUse, nameInUse } from './fingerprint.js'
import { applyRead, initialOf } from './fold.js'
import type { FoldInput } from './input.js'
import type { RecentState } from './recent-states.js'
import { sharedObjectsOf } from './shared-objects.js'
import { lossAmong, newestExpired } from './snapshots/expired.js'
import { isOutdated } from './snapshots/outdated.js'
import { listSavedStates, type SavedState } from './snapshots/saved-states.js'

/** No more replays are tried after this many were inconclusive. */
const MAX_ATTEMPTS = 10

export type ComparedState = Pick<SavedState, 'state' | 'version' | 'deletionEpoch' | 'madeBy'> &
  Partial<Pick<RecentState, 'keys'>>

interface Comparison {
  attemptsLeft: number
  running?: { readonly context: StoreContext; readonly done: Promise<void> } | undefined
}

/**
 * Each name has two comparisons: one for its first fold object, and one for all later objects. Either side may be the
 * one that loads the other's state.
 */
const comparisons = perProcess(() => new WeakMap<NameInUse, readonly [Comparison, Comparison]>())
const ambiguousNames = perProcess(() => new WeakSet<NameInUse>())

/**
 * Whether a state that another fold object has made must not be used, because different folds share its name. This
 * may replay the state's events to find out.
 */
export async function mayBeOfOtherFold<S, E extends EventType>(
  context: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  saved: ComparedState,
  signal: AbortSignal | undefined,
): Promise<boolean> {
  const fingerprint = fingerprintOf(fold, context.session)
  const name = nameInUse(fold)
  if (!name?.hasOthers) return false
  const both = comparisons.get(name) ?? [
    { attemptsLeft: MAX_ATTEMPTS },
    { attemptsLeft: MAX_ATTEMPTS },
  ]
  comparisons.set(name, both)
  const comparison = both[name.first === fingerprint.maker ? 0 : 1]
  if (!comparison.running && comparison.attemptsLeft > 0 && !ambiguousNames.has(name)) {
    comparison.attemptsLeft--
    const conclude = (isEqual: boolean | undefined): void => {
      comparison.running = undefined
      if (isEqual !== undefined) comparison.attemptsLeft = 0
      if (isEqual === false) ambiguousNames.add(name)
    }
    // A check must not fail a call.
    const done = equalsReplay(context, fold, input, saved).then(conclude, () => conclude(undefined))
    comparison.running = { context, done }
  }
  // Another store may be unavailable, so its comparison is not awaited.
  if (comparison.running?.context === context) await unlessAborted(comparison.running.done, signal)
  return ambiguousNames.has(name)
}

/**
 * Whether a saved state equals a replay of its events. Returns undefined if the result proves nothing, for example
 * because a correct state could differ.
 */
async function equalsReplay<S, E extends EventType>(
  context: StoreContext,
  fold: Fold<S, E>,
  input: FoldInput<E>,
  { state, version, deletionEpoch = 0, keys }: ComparedState,
): Promise<boolean | undefined> {
  const { session } = context
  const { entity, filters, facts, hasPlaintext } = input
  const before = { state: initialOf(fold, input), sizes: undefined }
  // A replay would apply events to the program's own object a second time.
  const changesShared = sharedObjectsOf(fold).some(({ isChanged }) => isChanged)
  if (fold.upgrade !== undefined || changesShared) return undefined
  if (!(await isComplete(context, input)) || (await isCorrected(context, fold, input)))
    return undefined
  const last =
    entity === undefined
      ? { version, position: version }
      : await streamReading(session, entity, { from: version, decrypt: false }).first()
  if (last?.version !== version) return undefined
  const bounds = { asOf: last.position }
  const range = await input.rangeAfter(-1, bounds)
  const cursor = input.read(range, bounds)
  const replay = await applyRead(fold, before, cursor, {
    hasPlaintext,
    ...(filters && { filters }),
  })
  // Equality proves nothing if the state is still the initial one, because both folds may have ignored all events.
  if (isDeepStrictEqual(copyOf(replay.state), copyOf(state)))
    return isDeepStrictEqual(copyOf(state), copyOf(fold.initial())) ? undefined : true
  // Events may have been deleted, expired or erased during the replay.
  const origin = { deletionEpoch, version, facts, ...(filters && { filters }) }
  const isDisturbed =
    (await isOutdated(session, origin, entity, true)) ||
    !(await isComplete(context, input)) ||
    hasErased(keys)
  return isDisturbed ? undefined : false
}

/** Serialises and deserialises a state, so that the comparison ignores what a snapshot would not preserve. */
const copyOf = (state: unknown): unknown => deserialize(serialize(state))

/** Whether none of an input's events has expired or was lost. */
async function isComplete<E extends EventType>(
  { session }: StoreContext,
  { entity, filters = [] }: FoldInput<E>,
): Promise<boolean> {
  if (!session.native.hasExpired) return true
  if (entity !== undefined) return (await newestExpired(session, entity)) < 0
  const mayHaveExpired = await session.native.mayHaveExpired(session.specOf(filters))
  return !mayHaveExpired && (await lossAmong(session, filters, {})) === undefined
}

/**
 * Whether the program has saved a snapshot under the fold's name. Such a snapshot is also stored under its version, so
 * it is found even after the fold has saved newer states.
 */
async function isCorrected<S, E extends EventType>(
  { state, access }: StoreContext,
  { name = '' }: Fold<S, E>,
  input: FoldInput<E>,
): Promise<boolean> {
  if (input.entity === undefined || access.isLimited) return false
  for await (const page of listSavedStates(state, input.stateKey(name)))
    if (page.some(({ head }) => typeof head?.madeBy !== 'object')) return true
  return false
}
