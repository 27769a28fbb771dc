// Lets the commands that wait for an entity share one sync. Once the leader, which holds the turn, has queued its
// append, it runs the waiting commands as its followers, in one synchronous loop. Each follower decides on a state that
// includes the pending events of the commands before it, and its append fails unless the previous append succeeds. A
// follower whose basis turns out to be wrong queues again.
import { isAsyncFunction } from 'node:util/types'
import { isUnusedNow } from '../../core/append/idempotency.js'
import { now } from '../../core/loop/platform.js'
import { CommandAttempt, hasTransaction } from './attempt.js'
import { type Basis, copyBasis } from './basis.js'
import type { Command } from './command.js'
import type { DecisionAppend } from './decision-append.js'
import type { Turn } from './decision-locks.js'

/** A turn takes at most this many commands, and starts no more followers after this many milliseconds. */
const MAX_COMMANDS = 128
const MAX_MS = 4

/**
 * Runs the waiting commands as followers. Only those with a ticket below `ticketLimit` may follow: they were called
 * before the leader read its state, so that state is recent enough for them. Nothing here may throw, because the
 * leader's append is already queued.
 */
export function runFollowers<S>(
  leader: Command<S>,
  { append, isAsync }: CommandAttempt<S>,
  turn: Turn,
  ticketLimit: number,
): void {
  if (isAsync || !append?.packed) return
  const until = now() + MAX_MS
  let lastCommand = leader
  let last = append
  for (let count = 1; count < MAX_COMMANDS && now() < until; count++) {
    const next = turn.next as Command<S> | undefined
    if (next?.fold !== leader.fold || next.ticket >= ticketLimit) return
    if ((next.mustCatchUp && !leader.mustCatchUp) || !mayFollow(next)) return
    const advance = last.advance ?? inCallerContext(lastCommand, () => last.applyInAdvance())
    const { own, offset } = last.basis
    // `apply` may have aborted the next command.
    if (advance === undefined || own === undefined || turn.next !== next) return
    const basis = copyBasis(own, offset + advance.events.length, false)
    turn.takeNext()
    const attempt = inCallerContext(next, () => follow(next, basis, last, turn))
    if (attempt.isDiscarded) return
    if (attempt.append === undefined) continue
    lastCommand = next
    last = attempt.append
  }
}

/** Whether a command can decide on pending events. A `decide` that is not declared `async` may still return a promise. */
function mayFollow<S>(command: Command<S>): boolean {
  const { access, session } = command.context
  const key = command.options.idempotencyKey
  if (!command.maySpeculate || isAsyncFunction(command.decide) || hasTransaction(command))
    return false
  try {
    // A client leaves it to the engine to recognise a repeated append.
    return key === undefined || access.mode === 'connected' || isUnusedNow(session, key)
  } catch {
    // The command meets the error again in a turn of its own.
    return false
  }
}

/** Decides on pending events and queues the append. The command finds this attempt when its wait for the turn ends. */
function follow<S>(
  command: Command<S>,
  basis: Basis<S>,
  previous: DecisionAppend<S>,
  turn: Turn,
): CommandAttempt<S> {
  const attempt = new CommandAttempt(command, basis, previous)
  attempt.decide()
  if (!attempt.isDiscarded) attempt.queueAppend(turn)
  command.followerAttempt = attempt
  command.speculations = attempt.isDiscarded ? 0 : command.speculations - 1
  return attempt
}

const inCallerContext = <S, T>({ callerContext }: Command<S>, step: () => T): T =>
  callerContext ? callerContext.runInAsyncScope(step) : step()
