// Chooses how a leader gets its state: at once if it can (basis.ts, guesses.ts), and otherwise by a load.

import { type LoadedState, loadState } from '../load.js'
import { type Basis, readBasisNow } from './basis.js'
import type { Command } from './command.js'
import { contention } from './contention.js'
import type { Turn } from './decision-locks.js'
import { guessBasis } from './guesses.js'
import type { StateRequest } from './request.js'
import type { CommandLock } from './shared-lock.js'

/** Returns a basis that needs no waiting, unless the command has to queue behind those of other processes. */
export function findBasisNow<S>(command: Command<S>, turn: Turn): Basis<S> | undefined {
  const { context, input, sharedLock } = command
  if (sharedLock?.isRequested === false && contention(context).has(input.key)) return undefined
  const isFirstTry = command.maySpeculate && !command.mustCatchUp && !command.hasDecided
  if (context.access.mode === 'connected') return isFirstTry ? guessBasis(command) : undefined
  // A stamp from just after this command's call is recent enough only if the command has not waited, and no other is
  // queued. Otherwise the stamp must be taken after all calls so far.
  const isAlone = isFirstTry && command.callerContext === undefined && turn.next === undefined
  return readBasisNow(command, isAlone ? command.ticket : command.locks.tickets)
}

/** Loads the state. If `lock` is given and the input is contended, the load first queues for that lock. */
export function loadCurrent<S>(
  { context, fold, input, options }: StateRequest<S>,
  lock?: CommandLock,
): Promise<LoadedState<S>> {
  const { idempotencyKey, signal, partial } = options
  const bounds = signal === undefined ? {} : { signal }
  return loadState(context, fold, input, bounds, partial, { idempotencyKey, lock })
}
