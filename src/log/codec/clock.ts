// The public helper for clocks of 8 bytes.

import { describe } from '../../base/describe.js'
import { invalidArgument } from '../../base/errors.js'
import { strictMethods } from '../../base/validate/arity.js'
import { isBytes } from '../../base/validate/bytes.js'
import {
  clockBytes,
  clockOfNs,
  isDateValue,
  MAX_NS,
  nsOfClock,
  nsOfMs,
} from '../../base/validate/clock.js'
import { NS_PER_MS } from '../../base/validate/time.js'
import type { Bytes } from '../../types/index.js'

/** Reads a clock that a caller supplied. */
function nsOf(value: unknown): bigint {
  if (!isBytes(value, 'clock')) {
    throw invalidArgument('clock', `must be a Uint8Array, not ${describe(value)}`)
  }
  if (value.length !== 8) {
    throw invalidArgument(
      'clock',
      `has ${value.length} ${value.length === 1 ? 'byte' : 'bytes'}, but only clocks of 8 bytes are nanoseconds since 1970`,
    )
  }
  return nsOfClock(value)
}

/**
 * Makes and reads clocks of 8 bytes, which are big-endian u64 nanoseconds since 1970, the scale of the store's own
 * clock. They reach to the year 2554.
 *
 * @example
 * ```ts
 * import { clock } from 'tetralog'
 *
 * const morning = clock.fromDate(new Date('2026-11-21T08:00:00Z'))
 * console.log(clock.toDate(morning).toISOString()) // 2026-11-21T08:00:00.000Z
 * console.log(clock.compare(morning, clock.fromMs(Date.now()))) // -1, 0 or 1
 * ```
 */
export const clock = Object.freeze(
  strictMethods({
    fromDate(date: Date): Bytes {
      if (!isDateValue(date)) {
        throw invalidArgument('date', `must be a Date, not ${describe(date)}`)
      }
      return clockBytes(date, 'date')
    },

    fromMs(ms: number): Bytes {
      if (typeof ms !== 'number') {
        throw invalidArgument('ms', `must be a number, not ${describe(ms)}`)
      }
      return clockOfNs(nsOfMs(ms, 'ms', 'number'))
    },

    fromNs(ns: bigint): Bytes {
      if (typeof ns !== 'bigint') {
        throw invalidArgument('ns', `must be a bigint, not ${describe(ns)}`)
      }
      if (ns < 0n || ns > MAX_NS) {
        throw invalidArgument('ns', `must be from 0n to 2n ** 64n - 1n, not ${ns}n`)
      }
      return clockOfNs(ns)
    },

    toDate(clock: Uint8Array): Date {
      return new Date(Number(nsOf(clock) / NS_PER_MS))
    },

    toNs(clock: Uint8Array): bigint {
      return nsOf(clock)
    },

    compare(a: Uint8Array, b: Uint8Array): number {
      if (!isBytes(a, 'a')) throw invalidArgument('a', `must be a Uint8Array, not ${describe(a)}`)
      if (!isBytes(b, 'b')) throw invalidArgument('b', `must be a Uint8Array, not ${describe(b)}`)
      return Buffer.compare(a, b)
    },
  }),
) as {
  /**
   * Makes the clock of a date.
   *
   * @throws {TetralogError} ERR_INVALID_ARGUMENT if the date is invalid or lies outside 1970 to 2554.
   */
  fromDate(date: Date): Bytes
  /** Takes milliseconds since 1970, as `Date.now()` returns them. Fractions are kept to the nanosecond. */
  fromMs(ms: number): Bytes
  /** Takes nanoseconds since 1970, from 0 to 2^64 - 1. */
  fromNs(ns: bigint): Bytes
  /** Returns the time, rounded down to the millisecond. The clock must have 8 bytes. */
  toDate(clock: Uint8Array): Date
  /** Returns the nanoseconds since 1970. The clock must have 8 bytes. */
  toNs(clock: Uint8Array): bigint
  /** Compares as the store does: bytewise, a shorter prefix first. Returns -1, 0 or 1. */
  compare(a: Uint8Array, b: Uint8Array): number
}
