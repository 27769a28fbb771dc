// Appends the events of a handler's step. The step's first append stands, unless the attempt that made it has thrown: a
// later attempt may then store other facts, such as `charged` after `chargeFailed`. Each such decision has a numbered
// idempotency key, so none is stored twice.

import { appendOnce, receiptFor } from '../../core/append/idempotency.js'
import type { StoreContext } from '../../core/context.js'
import { readEvents } from '../../core/read/by-position.js'
import type { NewEvent, Receipt } from '../../types/index.js'

/** The last position that an attempt appended before it threw, or -1. A function looks it up only if it is needed. */
export type FailedUpTo = number | (() => Promise<number>)

export async function appendStep(
  context: StoreContext,
  stepKey: Uint8Array,
  failedUpTo: FailedUpTo,
  events: unknown,
  options: unknown,
): Promise<Receipt> {
  let receipt = await appendOnce(context, stepKey, events, options)
  for (let decision = 1; receipt.duplicate; decision++) {
    const key = Buffer.concat([stepKey, Buffer.from(String(decision))])
    if (!(await supersedes(context, key, receipt, failedUpTo, events))) break
    receipt = await appendOnce(context, key, events, options)
  }
  return receipt
}

/** Whether events belong under the `next` key, rather than being a repeat of the decision that has this receipt. */
async function supersedes(
  { session }: StoreContext,
  next: Uint8Array,
  { position, count }: Receipt,
  failedUpTo: FailedUpTo,
  events: unknown,
): Promise<boolean> {
  const positions = Array.from({ length: count }, (_, nth) => position + nth)
  const stored = new Set((await readEvents(session, positions, false)).map((event) => event?.fact))
  // The fact of a deleted event is not known, and a retry must not bring that event back.
  if (stored.has(undefined)) return false
  if (([events].flat() as NewEvent[]).every(({ fact }) => stored.has(fact))) return false
  const hasFailed = position <= (typeof failedUpTo === 'number' ? failedUpTo : await failedUpTo())
  return hasFailed || (await receiptFor(session, next)) !== undefined
}
