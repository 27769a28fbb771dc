// The limits that are checked before an argument is copied. The engine has the same figures in `limits.rs`, and checks exactly.
import { limitExceeded } from './errors.js'

export const MAX_BYTES_OF = {
  entity: 1024,
  scope: 1024,
  fact: 256,
  contentType: 256,
  tag: 256,
  clock: 64,
} as const
export const MAX_TAGS = 64
export const MAX_APPEND_BYTES = 64 * 1024 * 1024
const MAX_ENTRIES = 65_536

/** Returns a list of filters, values, conditions or entities, unless it is too long. */
export function withinLimit<T>(list: readonly T[], argument: string): readonly T[] {
  if (list.length > MAX_ENTRIES) throw limitExceeded(argument, 'entries', MAX_ENTRIES, list.length)
  return list
}
