// Anybody who may append can store an envelope that can never be decrypted. Readers that serve all tenants, such as
// projections, skip such an event when they catch its error, so that intact events need no check in advance.

import { causesOf } from '../../core/errors/causes.js'

const positions = new WeakMap<object, number>()

/** Marks an error as the fault of the event at a position, rather than of the reader's keys. */
export function undecryptable(error: Error, position: number): Error {
  positions.set(error, position)
  return error
}

/** Whether an error, or its cause, says that this event can never be decrypted. */
export const isUndecryptable = (
  error: unknown,
  { position }: { readonly position: number },
): boolean =>
  causesOf(error)
    .slice(0, 2)
    .some((one) => positions.get(one) === position)
