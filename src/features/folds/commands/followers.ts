// Lets the commands that wait for an entity share one sync. Once the holder of the turn, the leader, has queued its append,
// it runs the waiting commands, its followers, in one synchronous loop. Each decides on the events of those before it,
// and its append fails unless the previous one succeeds. A follower whose decision does not stand queues again.
import { now } from '../../../base/platform.js'
import type { LockRequest, Turn } from '../../../log/decision-locks.js'
import type { CommandAttempt } from './attempt.js'
import { type Basis, basisOf } from './basis.js'
import type { DecisionAppend } from './decision-append.js'
import type { CommandRequest } from './request.js'

/** The most commands in a turn, and the time after which no further one begins. */
const MAX_COMMANDS = 128
const MAX_MS = 4

/** A command, as the other commands on its input see it. */
export interface QueuedCommand<S> extends LockRequest, CommandRequest<S> {
  /** Whether its node has to catch up with the journal first. */
  readonly mustCatchUp: boolean
  /** Whether it can decide on pending events. Neither this nor the methods may throw, because the leader's append is already queued. */
  readonly mayFollow: boolean
  /** Decides on pending events, and queues the append. */
  follow(basis: Basis<S>, previous: DecisionAppend<S>, turn: Turn): CommandAttempt<S>
  /** Runs a step in the async context of the command's caller. */
  inContext<T>(step: () => T): T
}

/** Only commands with a ticket below `horizon` may follow. They were called before the leader read its state. */
export function runFollowers<S>(
  leader: QueuedCommand<S>,
  first: DecisionAppend<S>,
  turn: Turn,
  horizon: number,
): void {
  const until = now() + MAX_MS
  let author = leader
  let last = first
  for (let count = 1; count < MAX_COMMANDS && now() < until; count++) {
    const next = turn.next as QueuedCommand<S> | undefined
    if (next?.fold !== leader.fold || next.ticket >= horizon) return
    if ((next.mustCatchUp && !leader.mustCatchUp) || !next.mayFollow) return
    const advance = last.advance ?? author.inContext(() => last.applyInAdvance())
    const { own, offset } = last.basis
    // `apply` may have aborted the next command.
    if (advance === undefined || own === undefined || turn.next !== next) return
    const basis = basisOf(own, offset + advance.events.length, false)
    turn.takeNext()
    const attempt = next.inContext(() => next.follow(basis, last, turn))
    if (attempt.isDiscarded) return
    if (attempt.append === undefined) continue
    author = next
    last = attempt.append
  }
}
