// Validates option objects and common kinds of option values. Each known key is read once, and unknown keys are
// rejected. 'tetralog/client' uses this file too, so it must not import from Node.js.

import { invalidArgument, wrapThrown } from '../errors/coded-error.js'
import { describe, isRecord } from '../errors/describe.js'
import { suggest } from './suggestion.js'

/** The fields of an object that a caller supplied, before their values are checked. */
export type Fields<K extends string> = { readonly [P in K]?: unknown }

/** Throws for the first own key that is not in `known`. */
export function refuseUnknownKeys(value: object, argument: string, known: readonly string[]): void {
  for (const key of Object.keys(value)) {
    if (!known.includes(key)) {
      const words = known.join(', ')
      throw invalidArgument(
        `${argument}.${key}`,
        `is not known; ${known.length === 1 ? 'there is only' : 'there are'} ${words}`,
        suggest(key, known),
      )
    }
  }
}

/**
 * Whether an object has more than `read` keys, in which case one may be unknown. Unlike Object.keys(), this allocates
 * nothing.
 */
export function hasMoreKeys(value: object, read: number): boolean {
  let count = 0
  for (const _ in value) if (++count > read) return true
  return false
}

/** Copies the known fields of an options object. Each of its getters is called once. */
export function readFields<K extends string>(
  value: unknown,
  argument: string,
  known: readonly K[],
): Fields<K> {
  try {
    if (!isRecord(value)) {
      throw invalidArgument(argument, `must be a plain object, not ${describe(value)}`)
    }
    refuseUnknownKeys(value, argument, known)
    const fields: { [P in K]?: unknown } = {}
    for (const key of known) {
      const field = (value as Fields<K>)[key]
      if (field === null) {
        throw invalidArgument(`${argument}.${key}`, 'is null: leave it out')
      }
      if (field !== undefined) fields[key] = field
    }
    return fields
  } catch (error) {
    throw wrapThrown(argument, error)
  }
}

/** Suggests the number to pass instead of a bigint, or of digits in a string. */
export function numberAdvice(value: unknown): string {
  const isNumeric =
    typeof value === 'bigint' || (typeof value === 'string' && /^-?\d+$/.test(value))
  return isNumeric ? `: use ${Number(value)}` : ''
}

/** Validates an integer from `min` to `max`, inclusive. */
export function integer(value: unknown, argument: string, min: number, max: number): number {
  if (typeof value !== 'number') {
    const advice = numberAdvice(value)
    throw invalidArgument(argument, `must be a number, not ${describe(value)}${advice}`)
  }
  if (!Number.isInteger(value) || value < min || value > max) {
    const top = max === Number.MAX_SAFE_INTEGER ? '2^53 - 1' : String(max)
    throw invalidArgument(argument, `must be an integer from ${min} to ${top}, not ${value}`)
  }
  // Turns -0 into 0.
  return value === 0 ? 0 : value
}

export function boolean(value: unknown, argument: string): boolean {
  if (typeof value !== 'boolean') {
    throw invalidArgument(argument, `must be true or false, not ${describe(value)}`)
  }
  return value
}

/** Validates that a value is one of `words`. The error suggests the closest one. */
export function oneOf<W extends string>(value: unknown, argument: string, words: readonly W[]): W {
  if (typeof value === 'string' && (words as readonly string[]).includes(value)) return value as W
  const list = words.map((word) => `'${word}'`).join(', ')
  throw invalidArgument(
    argument,
    `must be one of ${list}, not ${describe(value)}`,
    typeof value === 'string' ? suggest(value, words) : undefined,
  )
}

/** Validates an AbortSignal by its members, because it may come from another realm. */
export function abortSignal(value: unknown, argument: string): AbortSignal {
  try {
    if (isSignal(value)) return value
  } catch (error) {
    throw wrapThrown(argument, error)
  }
  const advice = value instanceof AbortController ? ': pass its signal' : ''
  throw invalidArgument(argument, `must be an AbortSignal, not ${describe(value)}${advice}`)
}

function isSignal(value: unknown): value is AbortSignal {
  const signal = value as Partial<AbortSignal> | null
  return (
    typeof signal === 'object' &&
    signal !== null &&
    typeof signal.aborted === 'boolean' &&
    typeof signal.addEventListener === 'function'
  )
}

/** Returns `options.signal`, if there is one. */
export function optionalSignal(signal: unknown): AbortSignal | undefined {
  return signal === undefined ? undefined : abortSignal(signal, 'options.signal')
}

export function optionalFunction<F>(value: unknown, argument: string): F | undefined {
  if (value === undefined || typeof value === 'function') return value as F | undefined
  throw invalidArgument(argument, `must be a function, not ${describe(value)}`)
}

/** Checks that a user's callback returned a value rather than a promise, and returns that value. */
export function syncResult<T>(result: T, argument: string): T {
  // This runs for every event of a fold. Sharing isThenable() would make the check megamorphic, and slow.
  const promise = result as Partial<Promise<unknown>> | null | undefined
  if (typeof promise?.then !== 'function') return result
  // Nothing awaits this promise, so a rejection would crash the process.
  promise.then(undefined, () => {})
  throw invalidArgument(
    argument,
    'returned a promise, but its result is needed at once: it must not be async',
  )
}
