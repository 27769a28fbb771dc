// Validates clocks and encodes them as bytes. A Date is encoded like the store's own clock, as a big-endian u64 of
// nanoseconds since 1970, so the two can be compared.
import { isDate } from 'node:util/types'
import type { Bytes, ClockRange } from '../../types/index.js'
import { isTemporal } from '../codec/lost-in-json.js'
import { describe } from '../errors/describe.js'
import { invalidArgument, wrapThrown } from '../errors/errors.js'
import { isBytes } from './bytes.js'
import { NS_PER_MS, PreciseDate, readTime } from './time.js'

export const MAX_NS = 0xffff_ffff_ffff_ffffn
export const MAX_MS = Number(MAX_NS / NS_PER_MS)
const MAX_BYTES = 64
/** Numbers in this range are plausible as seconds since 1970, but not as milliseconds. */
const SECONDS = { start: 1e8, end: 1e11 }

/** Whether a value is a Date, of this realm or of another one. */
export function isDateValue(value: unknown): value is Date {
  return value instanceof Date || isDate(value)
}

/** Writes the 8 bytes of a date's clock. */
export function writeDate(view: DataView, at: number, date: Date, argument: string): void {
  const ns = nsOfMs(Date.prototype.getTime.call(date), argument, 'date')
  view.setBigUint64(at, date instanceof PreciseDate ? atMostMax(date.firstNs) : ns, false)
}

/** Converts milliseconds since 1970 to nanoseconds. `what` names the kind of value in errors. */
export function nsOfMs(ms: number, argument: string, what: string): bigint {
  if (Number.isNaN(ms)) throw invalidArgument(argument, `is not a valid ${what}`)
  if (ms < 0) throw invalidArgument(argument, 'is before 1970, where clocks begin')
  if (ms > MAX_MS) throw invalidArgument(argument, 'is after the year 2554, where clocks end')
  // Fractions of a millisecond are kept, as far as a double can represent them.
  const whole = Math.floor(ms)
  return atMostMax(BigInt(whole) * NS_PER_MS + BigInt(Math.round((ms - whole) * 1e6)))
}

const atMostMax = (ns: bigint): bigint => (ns > MAX_NS ? MAX_NS : ns)

/** Copying a clock here is faster than making a view of it. */
const scratch = new DataView(new ArrayBuffer(8))

export function clockOfNs(ns: bigint): Bytes {
  scratch.setBigUint64(0, ns, false)
  const bytes = new Uint8Array(8)
  for (let at = 0; at < 8; at++) bytes[at] = scratch.getUint8(at)
  return bytes
}

export function nsOfClock(clock: Uint8Array): bigint {
  for (let at = 0; at < 8; at++) scratch.setUint8(at, clock[at] as number)
  return scratch.getBigUint64(0, false)
}

/** Returns a clock as a copy of its bytes, so that the caller may change the original afterwards. */
export function clockBytes(value: unknown, argument: string): Bytes {
  try {
    return bytesOf(value, argument)
  } catch (error) {
    throw wrapThrown(argument, error)
  }
}

function bytesOf(value: unknown, argument: string): Bytes {
  if (isDateValue(value)) {
    const bytes = new Uint8Array(8)
    writeDate(new DataView(bytes.buffer), 0, value, argument)
    return bytes
  }
  if (isBytes(value, argument)) return Uint8Array.from(value)
  throw refusedClock(value, argument)
}

/** Creates the error for a value that is not a clock, with advice on converting a number, string or bigint. */
export function refusedClock(value: unknown, argument: string): Error {
  return invalidArgument(
    argument,
    `must be a Date or a Uint8Array, not ${describe(value)}${adviceFor(value)}`,
  )
}

function adviceFor(value: unknown): string {
  if (isTemporal(value) && 'epochNanoseconds' in value)
    return ': use clock.fromNs() with its epochNanoseconds'
  if (typeof value === 'bigint') return `: use clock.fromNs(${value}n)`
  if (typeof value === 'number' && !Number.isNaN(new Date(value).getTime())) {
    return value < SECONDS.end && value > SECONDS.start
      ? `: use new Date(${value} * 1000), if these are seconds`
      : `: use new Date(${value})`
  }
  if (typeof value !== 'string') return ''
  const time = readTime(value)
  if (typeof time === 'string') return time === '' ? '' : `: ${time}`
  // A Date would drop the digits below a millisecond.
  return time.ns % NS_PER_MS > 0n && time.ns <= MAX_NS
    ? `: use clock.fromNs(${time.ns}n)`
    : `: use new Date(${describe(value)})`
}

/**
 * Returns the bytes of one bound of a clock range.
 *
 * Bytes are used unchanged. A Date covers its whole millisecond, including clocks that are longer than 8 bytes: `from`
 * and `to` include all of it, and `before` excludes all of it. A date before 1970 sorts before every clock, and one
 * after 2554 after every clock.
 */
export function clockBound(value: unknown, bound: keyof ClockRange, argument: string): Bytes {
  try {
    if (!isDateValue(value)) return bytesOf(value, argument)
    const ms = Date.prototype.getTime.call(value)
    if (ms < 0) return new Uint8Array(0)
    if (ms > MAX_MS) return new Uint8Array(MAX_BYTES + 1).fill(0xff)
    const first = bytesOf(value, argument)
    if (bound !== 'to') return first
    const last = new Uint8Array(MAX_BYTES).fill(0xff)
    const ns = value instanceof PreciseDate ? value.lastNs : nsOfClock(first) + NS_PER_MS - 1n
    last.set(clockOfNs(atMostMax(ns)))
    return last
  } catch (error) {
    throw wrapThrown(argument, error)
  }
}
