// The basis of a joint command consists of one basis for each member. A joint command never guesses, and never decides on
// pending events.

import { readHead } from '../../../core/read/single-events.js'
import { type Basis, loadedBasis, type MemberBasis, readBasisNow } from '../basis.js'
import type { Command } from '../command.js'
import { contention } from '../contention.js'
import { loadCurrent } from '../loading.js'
import type { MemberRequest } from '../request.js'
import { byName } from './members.js'

/** Returns the basis of a joint command. `S` is the object of its members' states. */
export async function jointBasis<S>(
  command: Command<S>,
  members: readonly MemberRequest[],
): Promise<Basis<S>> {
  const { context, sharedLock, locks, hasDecided } = command
  const isQueued = sharedLock?.isRequested
  const find = (request: MemberRequest): MemberBasis | Promise<MemberBasis> => {
    const mustLoad =
      context.access.mode === 'connected' ||
      (isQueued === false && contention(context).has(request.input.key))
    const basis = mustLoad ? undefined : readBasisNow(request, locks.tickets)
    if (basis) return memberBasis(request, basis)
    return loadCurrent(request, sharedLock).then((loaded) =>
      memberBasis(request, loadedBasis(request, loaded, hasDecided)),
    )
  }
  // A member's error must not leave the loads of the others without a handler.
  const found = await Promise.all(members.map(async (request) => find(request)))
  // One member has waited for the locks, so the states of the others are from before that.
  if (sharedLock?.isRequested !== isQueued) return jointBasis(command, members)

  const bases = found.map(({ basis }) => basis)
  const states = bases.map(({ state }) => state)
  const least = (counter: 'deletionEpoch' | 'expiries'): number =>
    Math.min(...bases.map(({ stamp }) => stamp[counter]))
  // A saved snapshot does not record the position of its last event.
  const isLocated = found.every(({ basis, position }) => position >= 0 || basis.offset < 0)
  return {
    state: byName(members, states) as S,
    offset: isLocated
      ? Math.max(...found.map(({ position }) => position))
      : await readHead(context.session),
    stamp: {
      ...(bases[0] as Basis<unknown>).stamp,
      deletionEpoch: least('deletionEpoch'),
      expiries: least('expiries'),
    },
    own: undefined,
    isGuess: false,
    isChecked: bases.every(({ isChecked }) => isChecked),
    members: found,
  }
}

function memberBasis(request: MemberRequest, basis: Basis<unknown>): MemberBasis {
  return {
    request,
    basis,
    position: (basis.own?.entry ?? basis.original)?.position ?? -1,
    first: 0,
    count: 0,
  }
}
