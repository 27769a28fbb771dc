// Finds the state on which a command decides. If its fold has a name and its input is an entity, the state is kept for the
// next command. `decide` then gets a copy, because it may change what it gets.
import type { StoreContext } from '../../../log/context.js'
import type { RecentState, Stamp } from '../../../log/recent-states.js'
import { isSameStamp, isUndisturbed, stampNow } from '../../snapshots/stamps.js'
import { cloneState } from '../cloning.js'
import type { StateAtOffset } from '../input.js'
import { recentOf, saveIfDue } from '../keeping.js'
import type { LoadedState } from '../load.js'
import { isOwn } from '../snapshots.js'
import type { CommandRequest } from './request.js'

/** The appends before a command in its turn, whose events it has seen although they are not stored yet. */
export interface Predecessor {
  /** The guard token of the last one. */
  readonly token: number
  /** Resolves with true once all are stored as they were seen, and applied to the kept state. It never rejects. */
  readonly isStored: Promise<boolean>
}

/** What a command decides on. */
export interface Basis<S> extends StateAtOffset<S> {
  readonly stamp: Stamp
  /** The state to which the command's stored events are applied, unless that is `state` itself. */
  readonly kept: RecentState<S> | undefined
  /** Whether a client has taken the state from its cache without asking the server. */
  readonly isGuess: boolean
  readonly predecessor: Predecessor | undefined
}

/** Whether appends can be made conditional on deletions. A limited token does not learn how many there are. */
export const guardsDeletions = (context: StoreContext): boolean =>
  !context.isLimited && context.takesGuards()

function keptOf<S>({ context, fold, input }: CommandRequest<S>): RecentState<S> | undefined {
  if (fold.name === undefined || input.entity === undefined || !guardsDeletions(context))
    return undefined
  const kept = context.recentStates.get(input.stateKey(fold.name))
  return kept && isOwn(context, fold, input, kept) ? (kept as RecentState<S>) : undefined
}

/** Returns the kept state if a load would give the same. A client cannot know that, and needs `mayGuess`. */
export function keptBasis<S>(request: CommandRequest<S>, mayGuess: boolean): Basis<S> | undefined {
  const { context, fold, input } = request
  const { session, recentStates } = context
  const kept = keptOf(request)
  if (kept === undefined) return undefined
  const { offset, stamp } = kept
  const isGuess = session.isRemote
  const isUsable = isGuess
    ? mayGuess && recentStates.areMostlyCurrent && !kept.isDoubted && isUndisturbed(context, stamp)
    : session.points.version(input.key) === offset && isSameStamp(stamp, stampNow(context, true))
  const clone = isUsable && cloneState(kept.state)
  if (!clone) return undefined
  if (!isGuess) recentStates.noteUse(true)
  saveIfDue(context, fold, input, kept)
  return {
    state: clone.state,
    offset,
    keys: undefined,
    stamp,
    kept,
    isGuess,
    predecessor: undefined,
  }
}

/** Keeps a loaded state if it is likely to be used again, which is certain if other commands are `waiting`. */
export function loadedBasis<S>(
  request: CommandRequest<S>,
  loaded: LoadedState<S>,
  waiting: boolean,
): Basis<S> {
  const { context, fold, input } = request
  const { recentStates } = context
  const { offset, keys, stamp } = loaded
  const before = keptOf(request)
  const wasOutdated =
    before !== undefined && (before.offset !== offset || !isSameStamp(stamp, before.stamp))
  if (before !== undefined) recentStates.noteUse(!wasOutdated)
  const clone =
    fold.name !== undefined &&
    input.entity !== undefined &&
    keys === undefined &&
    !loaded.isPartial &&
    (waiting || (guardsDeletions(context) && (before !== undefined || recentStates.admits()))) &&
    isUndisturbed(context, stamp) &&
    cloneState(loaded.state)
  // Repeated commands come in series, as when a consumer has restarted, so the next command should not guess.
  const mayBeRepeat = request.options.idempotencyKey !== undefined && !loaded.isChecked
  const kept = clone
    ? recentOf(context, fold, input, loaded, wasOutdated || mayBeRepeat)
    : undefined
  if (clone && kept) cache(context, kept, clone.bytes)
  else if (before) recentStates.delete(before.key)
  return {
    state: (clone || loaded).state,
    offset,
    keys,
    stamp,
    kept,
    isGuess: false,
    predecessor: undefined,
  }
}

/** Offers a state to later turns, if they could tell whether it is still right. */
export function cache(context: StoreContext, kept: RecentState, bytes: number): void {
  if (guardsDeletions(context)) context.recentStates.set(kept, bytes)
}
