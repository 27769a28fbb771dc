// Orders the commands on one input. A command waits for the input's lock in its own store (decision-locks.ts). One hold
// of that lock is a turn, and the command that holds it is the leader. If other processes may run commands too, a
// command that has had a conflict also takes the lock that they all share (shared-lock.ts). A joint command
// takes the locks of all its members.

import { unlessAborted } from '../../core/loop/abort.js'
import { type AsyncContext, presentContext } from '../../core/loop/context.js'
import { commandBudget } from '../../core/loop/turn-budget.js'
import { type DecisionLocks, type LockRequest, Turn } from './decision-locks.js'
import { type PendingDecision, refuseNested } from './nesting.js'
import { holdBack, Priority } from './priority.js'
import type { CommandRequest } from './request.js'
import type { CommandLock } from './shared-lock.js'

/**
 * A command that is allowed fewer attempts than this takes the shared lock at once, and never speculates, which means
 * deciding on a guessed or pending state.
 */
const MIN_OPTIMISTIC_ATTEMPTS = 4

/** A command over a query claims priority after this many conflicts. One is usual among processes, and their lock prevents more. */
const CONFLICTS_FOR_PRIORITY = 2

/** A command's claim on its inputs. */
export interface TurnTaker
  extends LockRequest,
    Pick<CommandRequest<unknown>, 'context' | 'input' | 'options' | 'members'> {
  /** The keys of its locks. */
  readonly keys: readonly string[]
  readonly conflicts: number
  readonly locks: DecisionLocks
  /** Set if other processes may run commands on the same input. */
  readonly sharedLock: CommandLock | undefined
  /** Settles when the store's earlier calls have settled. The decision must see their effects. */
  readonly earlierCalls: Promise<void> | undefined
  /** The retried decision from which the command was called. */
  readonly within: PendingDecision | undefined
  /** Undefined while the command waits for a turn. */
  turn: Turn | undefined
  /** The further turns of a joint command. */
  otherTurns: readonly Turn[] | undefined
  priority: Priority | undefined
  /** The caller's async context. It is captured when the command has to wait, because a leader may then run its `decide`. */
  callerContext: AsyncContext | undefined
  /** Whether `prepareToLead()` has run or is unnecessary. */
  isPrepared: boolean
}

/** Returns a turn of the command's own, or one that it has joined as a follower. */
export function takeTurn(command: TurnTaker): Turn | Promise<Turn> {
  const { locks, options, within } = command
  // A command within `decide` would wait for the very command that waits for it.
  const mayWait = (locks.priorities.size > 0 || locks.heldBack.size > 0) && !within
  const held = mayWait && holdBack(locks, command.keys, options.signal, () => queue(command))
  if (!held) return queue(command)
  command.callerContext ??= presentContext()
  return held
}

async function queueForAll(command: TurnTaker): Promise<Turn> {
  const [first, ...others] = await command.locks.acquireAll(command.keys, command.options.signal)
  command.otherTurns = others
  return first as Turn
}

function queue(command: TurnTaker): Turn | Promise<Turn> {
  if (command.members) return queueForAll(command)
  const turn = command.locks.acquire(command.input.key, command.options.signal, command)
  if (!(turn instanceof Turn)) command.callerContext ??= presentContext()
  return turn
}

/** Whether the first attempt already needs the shared lock. Taking it also rejects a read-only token, before `decide` runs. */
export const needsSharedLock = ({ context, options }: TurnTaker): boolean =>
  options.attempts < MIN_OPTIMISTIC_ATTEMPTS || context.access.hasReadToken === true

/** Waits for everything that has to precede a command's first load. */
export async function prepareToLead(command: TurnTaker): Promise<void> {
  command.isPrepared = true
  refuseNested(command.within, command.locks, command.keys)
  await unlessAborted(command.earlierCalls, command.options.signal)
  if (needsSharedLock(command)) await command.sharedLock?.take()
}

/** Whether a leader has to let the event loop run first. A loop of commands that append nothing would otherwise block it. */
export const mustYield = ({ context }: TurnTaker): boolean =>
  context.access.mode !== 'connected' && commandBudget.isSpentSampled()

/** Waits until the command has a turn for its next attempt and, after a conflict, priority over other processes. */
export async function prepareRetry(command: TurnTaker, hasConflict: boolean): Promise<void> {
  const { turn, sharedLock, context } = command
  if (turn?.isShared) {
    // The command queues again before it leaves the turn, so that it stays ahead of later calls.
    const next = queue(command)
    turn.leave()
    command.turn = undefined
    command.turn = await next
  }
  if (!hasConflict) return
  const { filters } = command.input
  const { attempts, signal } = command.options
  const isStarved = command.conflicts >= Math.min(CONFLICTS_FOR_PRIORITY, attempts - 1)
  if (
    filters &&
    isStarved &&
    !(command.priority && command.locks.priorities.has(command.priority))
  ) {
    // The commands for which it is about to wait may need its locks.
    sharedLock?.release()
    command.priority = new Priority(command.locks, filters)
    await command.priority.begin(signal)
  }
  await sharedLock?.afterConflict(context.session.catchUp !== undefined)
}

export function leaveTurn({ turn, otherTurns, priority, sharedLock }: TurnTaker): void {
  priority?.end()
  if (otherTurns) for (const other of otherTurns) other.leave()
  if (turn === undefined) sharedLock?.release()
  // The shared lock is held until the turn ends, because the command's followers still need it.
  else if (sharedLock?.isRequested) turn.onEnd = () => sharedLock.release()
  turn?.leave()
}
