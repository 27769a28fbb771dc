// Saves a client the round trip of a load. The client decides on its cached state without verifying it, and the server
// refuses the append if that guess was wrong. The command then loads, and has used up no attempt.

import { recentStates } from '../recent-states.js'
import { isUndisturbed } from '../snapshots/stamps.js'
import { type Basis, copyBasis, findKept } from './basis.js'
import { OwnState } from './own-state.js'
import type { StateRequest } from './request.js'

/** Returns the cached state, if it is probably current. */
export function guessBasis<S>(request: StateRequest<S>): Basis<S> | undefined {
  const { context } = request
  const kept = recentStates(context).areMostlyCurrent ? findKept(request) : undefined
  if (kept === undefined || kept.needsCheck || !isUndisturbed(context, kept.stamp)) return undefined
  // Only a load would find an event that records an erasure.
  if (kept.keys !== undefined) return undefined
  return copyBasis(new OwnState(request, kept, true), kept.offset, true)
}

/** Records how a guess has turned out. A client stops guessing while too many are wrong. */
export function noteGuess<S>({ context }: StateRequest<S>, wasRight: boolean): void {
  recentStates(context).noteUse(wasRight)
}
