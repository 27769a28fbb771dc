// The public helper for clocks of 8 bytes.

import type { Bytes } from '../../types/index.js'
import { describe } from '../errors/describe.js'
import { invalidArgument } from '../errors/errors.js'
import { strictMethods } from '../validate/arity.js'
import { isBytes } from '../validate/bytes.js'
import { clockBytes, clockOfNs, isDateValue, MAX_NS, nsOfClock, nsOfMs } from '../validate/clock.js'
import { NS_PER_MS } from '../validate/time.js'

/** Validates an 8-byte clock, and returns its nanoseconds. */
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
 * Converts between times and clocks. An event's `clock` is a byte string that says when it happened. These functions
 * use the store's own encoding: 8 bytes that hold the nanoseconds since 1970 as a big-endian u64, which lasts until the
 * year 2554.
 *
 * @example
 * ```ts
 * import { clock } from 'tetralog'
 *
 * const morning = clock.fromDate(new Date('2026-11-21T08:00:00Z'))
 * const justAfter = clock.fromNs(clock.toNs(morning) + 1n)
 * console.log(clock.compare(morning, justAfter)) // -1
 * console.log(clock.toDate(justAfter).toISOString()) // 2026-11-21T08:00:00.000Z
 * ```
 */
export const clock = strictMethods({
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
}) as {
  /**
   * Creates the clock for a date.
   *
   * @throws {TetralogError} ERR_INVALID_ARGUMENT if the date is invalid, or outside the years 1970 to 2554.
   */
  fromDate(date: Date): Bytes
  /**
   * Creates a clock from milliseconds since 1970, as `Date.now()` returns them. Fractions are kept to the nanosecond.
   *
   * @throws {TetralogError} ERR_INVALID_ARGUMENT if the time is outside the years 1970 to 2554.
   */
  fromMs(ms: number): Bytes
  /**
   * Creates a clock from nanoseconds since 1970.
   *
   * @throws {TetralogError} ERR_INVALID_ARGUMENT unless the value is from 0 to 2^64 - 1.
   */
  fromNs(ns: bigint): Bytes
  /**
   * Returns a clock's time, rounded down to the millisecond.
   *
   * @throws {TetralogError} ERR_INVALID_ARGUMENT unless the clock has 8 bytes.
   */
  toDate(clock: Uint8Array): Date
  /**
   * Returns a clock's time in nanoseconds since 1970.
   *
   * @throws {TetralogError} ERR_INVALID_ARGUMENT unless the clock has 8 bytes.
   */
  toNs(clock: Uint8Array): bigint
  /**
   * Compares two clocks of any length as the store does: byte by byte, with a prefix sorting before the longer clock.
   *
   * @returns -1 if `a` sorts before `b`, 0 if they are equal, and 1 if it sorts after.
   */
  compare(a: Uint8Array, b: Uint8Array): number
}
