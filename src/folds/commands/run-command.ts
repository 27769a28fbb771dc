// The algorithm of `execute()`: take the turn, load the state, decide, append on the condition that the state is still
// current, and retry if it is not. Each step has a file of its own, and docs/internals/commands.md lists their rules.

import { commandBudget } from '../../core/loop/turn-budget.js'
import { withAbortGrace } from './aborting.js'
import { CommandAttempt } from './attempt.js'
import { loadedBasis } from './basis.js'
import { catchUp } from './catching-up.js'
import type { Command } from './command.js'
import { confirmBasis, throwUnlessStale } from './conflicts.js'
import type { Turn } from './decision-locks.js'
import { runFollowers } from './followers.js'
import { jointBasis } from './joint/basis.js'
import { findBasisNow, loadCurrent } from './loading.js'
import { awaitOutcome, type CommandResult, outcomeWithoutAppend, toResult } from './outcome.js'
import { findRepeated, mayBeRepeat } from './repeats.js'
import type { CommandOutcome } from './request.js'
import { leaveTurn, mustYield, prepareRetry, prepareToLead, takeTurn } from './turns.js'

export async function runCommand<S>(command: Command<S>): Promise<CommandResult<S>> {
  command.turn = await takeTurn(command)
  try {
    for (;;) {
      // While the command waited, the one before it may have made its attempt for it.
      const attempt = command.followerAttempt ?? (await lead(command, command.turn))
      command.followerAttempt = undefined
      if (!(attempt instanceof CommandAttempt)) return toResult(command, attempt)
      const { append } = attempt
      if (append !== undefined) {
        try {
          return toResult(command, await withAbortGrace(append, awaitOutcome(append)))
        } catch (error) {
          await throwUnlessStale(command, attempt, error)
        } finally {
          append.end()
        }
      } else if (await confirmBasis(command, attempt)) {
        if (attempt.failure) throw attempt.failure.error
        const outcome = outcomeWithoutAppend(command, attempt)
        return toResult(command, 'then' in outcome ? await outcome : outcome)
      }
      await prepareRetry(command, attempt.hasConflict)
    }
  } finally {
    leaveTurn(command)
  }
}

/** Loads, decides and appends. If a command with the same id is already stored, this returns its outcome instead. */
async function lead<S>(
  command: Command<S>,
  turn: Turn,
): Promise<CommandAttempt<S> | CommandOutcome<S>> {
  if (!command.isPrepared) await prepareToLead(command)
  if (mustYield(command)) await commandBudget.nextTurn()
  const ticketLimit = command.locks.tickets
  const stored = command.mustCatchUp && (await catchUp(command))
  if (stored) return stored

  const basis = command.members
    ? await jointBasis(command, command.members)
    : (findBasisNow(command, turn) ??
      loadedBasis(command, await loadCurrent(command, command.sharedLock), command.hasDecided))
  const repeated = mayBeRepeat(command, basis) && (await findRepeated(command))
  if (repeated) return repeated

  const attempt = new CommandAttempt(command, basis, undefined)
  attempt.decide()
  if (attempt.isAsync) await attempt.awaitDecision()

  attempt.queueAppend(turn)
  runFollowers(command, attempt, turn, ticketLimit)
  return attempt
}
