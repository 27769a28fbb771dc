// Validates option objects and common kinds of option values. Each known key is read once, and unknown keys are rejected.
// It imports nothing of Node.js, because 'tetralog/client' uses it too.

import { invalidArgument, wrapThrown } from '../coded-error.js'
import { describe, isRecord } from '../describe.js'
import { suggest } from './suggestion.js'

/** The fields of an object that a caller supplied, before their values are checked. */
export type Fields<K extends string> = { readonly [P in K]?: unknown }

/** Refuses the first own key that is not known. */
export function refuseUnknownKeys(value: object, argument: string, known: readonly string[]): void {
  for (const key of Object.keys(value)) {
    if (!known.includes(key)) {
      const words = known.join(', ')
      throw invalidArgument(
        `${argument}.${key}`,
        `is not known; there are ${words}`,
        suggest(key, known),
      )
    }
  }
}

/** Whether an object has more keys than were read from it, so that one may be unknown. Counting makes no garbage. */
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
        throw invalidArgument(`${argument}.${key}`, 'is null: leave it out, or give undefined')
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

/** Returns an integer between two bounds. NaN, infinities and fractions are refused. */
export function integer(value: unknown, argument: string, min: number, max: number): number {
  if (typeof value !== 'number') {
    const advice = numberAdvice(value)
    throw invalidArgument(argument, `must be a number, not ${describe(value)}${advice}`)
  }
  if (!Number.isInteger(value) || value < min || value > max) {
    const top = max === Number.MAX_SAFE_INTEGER ? '2^53 - 1' : String(max)
    throw invalidArgument(argument, `must be an integer from ${min} to ${top}, not ${value}`)
  }
  // Never -0.
  return value === 0 ? 0 : value
}

export function boolean(value: unknown, argument: string): boolean {
  if (typeof value !== 'boolean') {
    throw invalidArgument(argument, `must be true or false, not ${describe(value)}`)
  }
  return value
}

/** Returns one of a few words. The error for another one suggests the word that is nearest. */
export function oneOf<W extends string>(value: unknown, argument: string, words: readonly W[]): W {
  if (typeof value === 'string' && (words as readonly string[]).includes(value)) return value as W
  const list = words.map((word) => `'${word}'`).join(', ')
  throw invalidArgument(
    argument,
    `must be one of ${list}, not ${describe(value)}`,
    typeof value === 'string' ? suggest(value, words) : undefined,
  )
}

/** Returns an AbortSignal. It is known by its members, because it may come from another realm. */
export function abortSignal(value: unknown, argument: string): AbortSignal {
  try {
    if (isSignal(value)) return value
  } catch (error) {
    throw wrapThrown(argument, error)
  }
  const advice = value instanceof AbortController ? ': give its signal' : ''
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

/** Returns what a function of the caller has returned. Refuses a promise, because the value is needed at once. */
export function syncResult<T>(result: T, argument: string): T {
  // Not isThenable(): this runs for each event of a fold, and is fast only while it sees few kinds of objects.
  const promise = result as Partial<Promise<unknown>> | null | undefined
  if (typeof promise?.then !== 'function') return result
  // Nobody else waits for it, so its error would end the process.
  promise.then(undefined, () => {})
  throw invalidArgument(
    argument,
    'returned a promise, but its result is needed at once: it must not be async',
  )
}
