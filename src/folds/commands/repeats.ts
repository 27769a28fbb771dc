// Recognises a command whose id is already stored. Such a command does not decide again, and gets the earlier receipt.

import { isUnusedNow, receiptFor } from '../../core/append/idempotency.js'
import { unlessReadAborted } from '../../core/loop/stalled-calls.js'
import type { Receipt } from '../../types/index.js'
import type { Basis } from './basis.js'
import { loadCurrent } from './loading.js'
import { repeatedOutcome } from './outcome.js'
import type { CommandOutcome, CommandRequest } from './request.js'

/**
 * Whether the command's id has to be looked up. Ask this after the load, so that a repeated command never decides on a
 * state that already contains its own events.
 */
export function mayBeRepeat<S>({ context, options }: CommandRequest<S>, basis: Basis<S>): boolean {
  const key = options.idempotencyKey
  return key !== undefined && !basis.isChecked && !isUnusedNow(context.session, key)
}

/** Returns the receipt of an earlier command with the same id, if there is one. */
export async function findReceipt<S>(request: CommandRequest<S>): Promise<Receipt | undefined> {
  const { session } = request.context
  const { idempotencyKey: key, signal } = request.options
  const entity = request.members ? undefined : request.input.entity
  return key && unlessReadAborted(session, receiptFor(session, key, entity), signal)
}

/** Returns the outcome of an earlier command with the same id, if there is one. */
export async function findRepeated<S>(
  request: CommandRequest<S>,
): Promise<CommandOutcome<S> | undefined> {
  const receipt = await findReceipt(request)
  return receipt && repeatedOutcome(request, receipt, loadCurrent)
}
