// Validates text. Only valid Unicode can be stored as UTF-8.

import { invalidArgument } from '../errors/coded-error.js'
import { describe } from '../errors/describe.js'

export const NOT_UNICODE =
  'is not valid Unicode: it has half of a surrogate pair (String.prototype.toWellFormed() replaces it)'

export function notUnicode(argument: string): Error {
  return invalidArgument(argument, NOT_UNICODE)
}

/** Validates the name of a snapshot. */
export function snapshotName(value: unknown, argument: string): string {
  const name = wellFormed(value, argument)
  if (name.includes('\0')) throw invalidArgument(argument, 'contains a NUL character; names cannot')
  // The state log marks displaced states with this character.
  if (name.endsWith('\x01')) throw invalidArgument(argument, 'must not end in the character U+0001')
  return name
}

/** Validates that a value is a string of well-formed Unicode. */
export function wellFormed(value: unknown, argument: string): string {
  if (typeof value !== 'string') {
    throw invalidArgument(argument, `must be a string, not ${describe(value)}`)
  }
  if (!value.isWellFormed()) throw notUnicode(argument)
  return value
}
