// Finds the basis, which is the state on which a leader decides. It is a cached state that has been verified, a cached
// state that a client guesses to be current (guesses.ts), or a loaded state.

import { dataKeys } from '../../personal/hook.js'
import { hasErased } from '../encrypted-states.js'
import type { StateAtOffset } from '../input.js'
import { recentOf } from '../keeping.js'
import type { LoadedState } from '../load.js'
import { loadNow } from '../load-now.js'
import type { RecentState, Stamp } from '../recent-states.js'
import { recentStates } from '../recent-states.js'
import { encryptedKeyOf } from '../snapshots/saved-states.js'
import { isSameStamp, stampNow, stampSince } from '../snapshots/stamps.js'
import { isOwn } from '../trust.js'
import { firstCopy, OwnState } from './own-state.js'
import type { MemberRequest, StateRequest } from './request.js'
import { changeDetector } from './state-changes.js'

export interface Basis<S> extends StateAtOffset<S> {
  readonly stamp: Stamp
  /** The fold's own state, if `state` is a copy of it. */
  readonly own: OwnState<S> | undefined
  /** Set if `state` is no copy. It is then loaded again for the caller if `decide` may have changed it. */
  readonly original?: { readonly position: number; hasChanged(): boolean }
  /** Whether a client has taken the state from its cache without asking the server. */
  readonly isGuess: boolean
  /** Whether a server has looked up the command's id, or will do so with the append. */
  readonly isChecked: boolean
  /** Set for a joint command. Its `offset` is a position after which no member had an event. */
  readonly members?: readonly MemberBasis[]
}

/** One entity's part in an attempt of a joint command. */
export interface MemberBasis {
  readonly request: MemberRequest
  readonly basis: Basis<unknown>
  /** The position of the entity's newest event, or a later one. It is -1 if there is none, or if it is unknown. */
  readonly position: number
  /** Once the command has decided, the index of the entity's first event in the append, and the number of its events. */
  first: number
  count: number
}

/** Returns a basis with a copy of the fold's own state. */
export function copyBasis<S>(own: OwnState<S>, offset: number, isGuess: boolean): Basis<S> {
  return { state: own.copy(), offset, stamp: own.entry.stamp, own, isGuess, isChecked: isGuess }
}

/** Returns the state that an earlier command or load has left in the cache. It may be outdated. */
export function findKept<S>({ context, fold, input }: StateRequest<S>): RecentState<S> | undefined {
  if (fold.name === undefined || input.entity === undefined || context.access.isLimited)
    return undefined
  const key = input.stateKey(fold.name)
  const encrypted = input.hasPlaintext ? recentStates(context).get(encryptedKeyOf(key)) : undefined
  // An erasure removes a state from the cache, but the key cache learns of it only while it follows the vault.
  if (encrypted && !(dataKeys(context.session)?.isFollowing && !hasErased(encrypted.keys)))
    return undefined
  const kept = encrypted ?? recentStates(context).get(key)
  return kept && isOwn(context, fold, input, kept) ? (kept as RecentState<S>) : undefined
}

/**
 * Returns an entity's state if that needs no waiting, because the cached state is current or the history is short. The
 * state reflects every write that had finished before the command with the ticket `since` was called.
 */
export function readBasisNow<S>(request: StateRequest<S>, since: number): Basis<S> | undefined {
  const { context, fold, input } = request
  const { entity } = input
  if (entity === undefined) return undefined
  const stamp = fold.name === undefined ? stampNow(context, false) : stampSince(context, since)
  if (stamp === undefined) return undefined
  const kept = findKept(request)
  if (kept && isCurrent(kept, stamp, context.session.points.version(entity))) {
    recentStates(context).noteUse(true)
    return copyBasis(new OwnState(request, kept, true), kept.offset, false)
  }
  const loaded = loadNow(context, fold, input, stamp, kept)
  return loaded && basisAfterLoad(request, loaded, kept, false)
}

const isCurrent = (kept: RecentState, stamp: Stamp, offset: number): boolean =>
  kept.offset === offset && isSameStamp(kept.stamp, stamp)

/** Makes a loaded state the basis. With `isRetry`, the next command on the entity does not guess its state. */
export function loadedBasis<S>(
  request: StateRequest<S>,
  loaded: LoadedState<S>,
  isRetry: boolean,
): Basis<S> {
  return basisAfterLoad(request, loaded, findKept(request), isRetry)
}

/** `before` is the cached state that the loaded state replaces. */
function basisAfterLoad<S>(
  request: StateRequest<S>,
  loaded: LoadedState<S>,
  before: RecentState<S> | undefined,
  isRetry: boolean,
): Basis<S> {
  const { context, fold, input, options } = request

  const { offset, stamp, isChecked } = loaded
  const wasOutdated = before !== undefined && !isCurrent(before, stamp, offset)
  if (before !== undefined) recentStates(context).noteUse(!wasOutdated)
  const clone = firstCopy(request, loaded.state)
  if (clone === undefined) {
    if (before !== undefined) recentStates(context).delete(before.key)
    const { state, position } = loaded
    const original = { position, hasChanged: changeDetector(state) }
    return { state, offset, stamp, own: undefined, original, isGuess: false, isChecked }
  }
  // Repeated commands come in series, as when a consumer has restarted, so the next command should not guess.
  const mayBeRepeat = options.idempotencyKey !== undefined && !isChecked
  const entry = recentOf(context, fold, input, loaded, isRetry || wasOutdated || mayBeRepeat)
  entry.isTree = clone.isTree
  if (before !== undefined && before.key !== entry.key) recentStates(context).delete(before.key)
  const own = new OwnState(request, entry, false)
  own.isUncacheable = loaded.isPartial
  if (before !== undefined || recentStates(context).admits()) own.admit()
  own.offer(clone)
  return { state: clone.state, offset, stamp, own, isGuess: false, isChecked }
}
