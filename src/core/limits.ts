// The limits that are checked before an argument is copied. The engine has the same figures in `limits.rs`, and checks exactly.
import { limitExceeded } from './errors/errors.js'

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
  countValues(list.length)
  return list
}

/** Filters may share their lists, so a query that is small in the program can be huge once it is copied. */
export const MAX_QUERY_VALUES = 1024 * 1024
/** The argument that `withValueLimit()` is working on, and its values so far. */
let counted: string | undefined
let values = 0

/** Runs synchronous work on filters, and limits the values that it counts in total. A nested call shares the limit. */
export function withValueLimit<T>(argument: string, work: () => T): T {
  if (counted !== undefined) return work()
  counted = argument
  values = 0
  try {
    return work()
  } finally {
    counted = undefined
  }
}

export function countValues(count: number): void {
  values += count
  if (counted !== undefined && values > MAX_QUERY_VALUES)
    throw limitExceeded(counted, 'values', MAX_QUERY_VALUES, values)
}

const MAX_NAME_BYTES = 64 * 1024

/** Returns the name of a value that is to be saved, unless it is too long. */
export function withinNameLimit(name: string, argument: string): string {
  const bytes = name.length * 3 > MAX_NAME_BYTES ? Buffer.byteLength(name) : 0
  if (bytes > MAX_NAME_BYTES) throw limitExceeded(argument, 'bytes', MAX_NAME_BYTES, bytes)
  return name
}
