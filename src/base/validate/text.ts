// Validates text. Only valid Unicode can be stored as UTF-8.

import { invalidArgument } from '../coded-error.js'
import { describe } from '../describe.js'

export const NOT_UNICODE =
  'is not valid Unicode: it has half of a surrogate pair (String.prototype.toWellFormed() replaces it)'

/** Makes the error for text with half of a surrogate pair. */
export function notUnicode(argument: string): Error {
  return invalidArgument(argument, NOT_UNICODE)
}

/** Returns the name of a snapshot. */
export function snapshotName(value: unknown, argument: string): string {
  const name = wellFormed(value, argument)
  if (name.includes('\0')) throw invalidArgument(argument, 'contains a NUL character; names cannot')
  return name
}

/** Returns a string that can be stored, or throws. */
export function wellFormed(value: unknown, argument: string): string {
  if (typeof value !== 'string') {
    throw invalidArgument(argument, `must be a string, not ${describe(value)}`)
  }
  if (!value.isWellFormed()) throw notUnicode(argument)
  return value
}
