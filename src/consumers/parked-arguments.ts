// Validates the arguments that select dead letters, for a `Store` and for the HTTP client.

import { invalidArgument } from '../core/errors/coded-error.js'
import { describe, isRecord } from '../core/errors/describe.js'
import { integer, readFields } from '../core/validate/options.js'
import { wellFormed } from '../core/validate/text.js'
import type { Parked, ParkedOptions } from '../types/index.js'

const count = (value: unknown, argument: string): number =>
  integer(value, argument, 0, Number.MAX_SAFE_INTEGER)

/** Takes the key and the position of a dead letter. It may have any other fields, as those from `parked()` do. */
export function parkedEvent(given: unknown): Pick<Parked, 'key' | 'position'> {
  if (!isRecord(given))
    throw invalidArgument('event', `must be a dead letter from parked(), not ${describe(given)}`)
  const { key, position } = given as Partial<Parked>
  return { key: wellFormed(key, 'key'), position: count(position, 'position') }
}

export function parkedOptions(given: unknown = {}): ParkedOptions {
  const { after, position, limit } = readFields(given, 'options', ['after', 'position', 'limit'])
  return {
    ...(after !== undefined && { after: wellFormed(after, 'options.after') }),
    ...(position !== undefined && { position: count(position, 'options.position') }),
    ...(limit !== undefined && { limit: count(limit, 'options.limit') }),
  }
}
