// Judges an attempt that has stored nothing. If its basis was right, its result or error is final. Otherwise the
// command decides again. A loaded or kept basis that was wrong is a conflict, and uses up an attempt. A guessed or
// pending one is the store's own speculation, so its failure is free.

import { coded, isRefused, mayBeWritten, TetralogError } from '../../core/errors/errors.js'
import { unlessAborted } from '../../core/loop/abort.js'
import type { LoadedState } from '../load.js'
import { isSameStamp } from '../snapshots/stamps.js'
import type { CommandAttempt } from './attempt.js'
import type { Basis, MemberBasis } from './basis.js'
import { catchUp } from './catching-up.js'
import type { Command } from './command.js'
import type { DecisionAppend } from './decision-append.js'
import { noteGuess } from './guesses.js'
import { isOfMembers, withOwnIndex } from './joint/conditions.js'
import { loadCurrent } from './loading.js'
import { findReceipt } from './repeats.js'

/** Errors of an append that depend on what was decided. They are reported only if the decision's basis was right. */
const DECISION_ERRORS = [
  'ERR_INVALID_ARGUMENT',
  'ERR_LIMIT_EXCEEDED',
  'ERR_CONDITION_FAILED',
  'ERR_ID_CONFLICT',
  'ERR_FORBIDDEN',
  'ERR_KEY',
]

/** Throws the error of an append, unless the command can start again. */
export async function throwUnlessStale<S>(
  command: Command<S>,
  attempt: CommandAttempt<S>,
  error: unknown,
): Promise<void> {
  const { input, members } = command
  const { basis, previous } = attempt
  if (!(error instanceof TetralogError) || mayBeWritten(error)) throw error
  const isGuarded = isRefused(error) || (members !== undefined && isOfMembers(error))
  if (!isGuarded && !input.isConflict(error)) {
    if (DECISION_ERRORS.includes(error.code) && !(await confirmBasis(command, attempt))) return
    throw members ? withOwnIndex(error) : error
  }
  if (basis.isGuess) noteGuess(command, false)
  if (basis.isGuess || previous) return
  if (mayRetry(command, attempt)) return
  if (!isGuarded) throw error
  const { offset } = basis.members?.[0]?.basis ?? basis
  throw inputChanged(input.entity, offset, members !== undefined)
}

/** Counts a conflict, and returns whether the command has an attempt left. */
function mayRetry<S>(command: Command<S>, attempt: CommandAttempt<S>): boolean {
  attempt.hasConflict = true
  command.speculations = 0
  return ++command.conflicts < command.options.attempts
}

/** Returns whether the basis of a decision was right, when no append's condition has verified that. */
export function confirmBasis<S>(
  command: Command<S>,
  attempt: CommandAttempt<S>,
): boolean | Promise<boolean> {
  const { basis, previous, isDiscarded } = attempt
  if (isDiscarded) return false
  if (basis.members) return confirmMembers(command, attempt, basis.members)
  if (previous) return confirmPending(command, previous)
  return (command.hasCaughtUp && !basis.isGuess) || confirmByLoad(command, basis)
}

/** A follower's basis was right if the append before it is stored, and no command with the follower's id is. */
async function confirmPending<S>(
  command: Command<S>,
  previous: DecisionAppend<S>,
): Promise<boolean> {
  const isStored = previous.receipt.then(
    (receipt) => previous.isStoredAsApplied(receipt),
    () => false,
  )
  if (!(await unlessAborted(isStored, command.options.signal))) return false
  if ((await findReceipt(command)) === undefined) return true
  command.speculations = 0
  return false
}

/** A guess, or the state of a node that had not caught up, was right if a load finds the same. */
async function confirmByLoad<S>(command: Command<S>, basis: Basis<S>): Promise<boolean> {
  command.options.signal?.throwIfAborted()
  if (!command.hasCaughtUp && (await catchUp(command))) return false
  const loaded = await loadCurrent(command)
  const isRight =
    loaded.offset === basis.offset &&
    isSameStamp(basis.stamp, loaded.stamp) &&
    (loaded.isChecked || (await findReceipt(command)) === undefined)
  if (basis.isGuess && isRight) noteGuess(command, true)
  return isRight
}

/**
 * The states of a joint command were read one by one, so another process may have changed two entities in between. They
 * belong together if each is still current now that all have been read.
 */
async function confirmMembers<S>(
  command: Command<S>,
  attempt: CommandAttempt<S>,
  members: readonly MemberBasis[],
): Promise<boolean> {
  command.options.signal?.throwIfAborted()
  command.context.session.refuseIfClosed()
  const wasBehind = !command.hasCaughtUp
  if (wasBehind && (await catchUp(command))) return false
  const loaded = await Promise.all(members.map(({ request }) => loadCurrent(request)))
  for (const [nth, { request, basis }] of members.entries()) {
    const { offset: actual, stamp } = loaded[nth] as LoadedState<unknown>
    if (wasBehind && (actual !== basis.offset || !isSameStamp(basis.stamp, stamp))) return false
    if (actual === basis.offset) continue
    if (mayRetry(command, attempt)) return false
    const { entity } = request.input
    const message = `'${entity}' has changed while the command decided: run it again.`
    const details = { entity, expected: basis.offset, actual, index: undefined }
    throw coded('ERR_WRONG_EXPECTED_VERSION', message, details)
  }
  return true
}

/**
 * Returns the error for a failed guard. It has the same code as any other conflict, so that callers handle both alike.
 */
export function inputChanged(entity: string | undefined, offset: number, isJoint = false): Error {
  const others = isJoint ? ' or of another entity of the command' : ''
  const events = entity === undefined ? 'Events of the query' : `Events of '${entity}'${others}`
  const message = `${events} were deleted, redacted, restored or expired after the command had loaded them: run it again.`
  return entity === undefined
    ? coded('ERR_CONDITION_FAILED', message, { position: offset, index: 0 })
    : coded('ERR_WRONG_EXPECTED_VERSION', message, {
        entity,
        expected: offset,
        actual: offset,
        index: undefined,
      })
}
