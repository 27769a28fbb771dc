// Lets the commands that wait for an entity share one sync. Once the leader, which holds the turn, has queued its
// append, it runs the waiting commands as its followers, in one synchronous loop. Each follower decides on a state that
// includes the pending events of the commands before it, and its append fails unless the previous append succeeds. A
// follower whose basis turns out to be wrong queues again.
import { now } from '../../core/loop/platform.js'
import type { CommandAttempt } from './attempt.js'
import { type Basis, basisOf } from './basis.js'
import type { DecisionAppend } from './decision-append.js'
import type { LockRequest, Turn } from './decision-locks.js'
import type { CommandRequest } from './request.js'

/** A turn takes at most this many commands, and starts no more followers after this many milliseconds. */
const MAX_COMMANDS = 128
const MAX_MS = 4

/** The parts of a waiting command that a leader needs in order to run it as a follower. */
export interface QueuedCommand<S> extends LockRequest, CommandRequest<S> {
  /** Whether its node has to catch up with the journal first. */
  readonly mustCatchUp: boolean
  /**
   * Whether the command can decide on pending events. Neither this getter nor the methods below may throw, because the
   * leader's append is already queued.
   */
  readonly mayFollow: boolean
  /** Decides on pending events, and queues the append. */
  follow(basis: Basis<S>, previous: DecisionAppend<S>, turn: Turn): CommandAttempt<S>
  /** Runs a step in the async context of the command's caller. */
  inContext<T>(step: () => T): T
}

/**
 * Runs the waiting commands as followers. Only those with a ticket below `ticketLimit` may follow: they were called
 * before the leader read its state, so that state is recent enough for them.
 */
export function runFollowers<S>(
  leader: QueuedCommand<S>,
  first: DecisionAppend<S>,
  turn: Turn,
  ticketLimit: number,
): void {
  const until = now() + MAX_MS
  let lastCommand = leader
  let last = first
  for (let count = 1; count < MAX_COMMANDS && now() < until; count++) {
    const next = turn.next as QueuedCommand<S> | undefined
    if (next?.fold !== leader.fold || next.ticket >= ticketLimit) return
    if ((next.mustCatchUp && !leader.mustCatchUp) || !next.mayFollow) return
    const advance = last.advance ?? lastCommand.inContext(() => last.applyInAdvance())
    const { own, offset } = last.basis
    // `apply` may have aborted the next command.
    if (advance === undefined || own === undefined || turn.next !== next) return
    const basis = basisOf(own, offset + advance.events.length, false)
    turn.takeNext()
    const attempt = next.inContext(() => next.follow(basis, last, turn))
    if (attempt.isDiscarded) return
    if (attempt.append === undefined) continue
    lastCommand = next
    last = attempt.append
  }
}
