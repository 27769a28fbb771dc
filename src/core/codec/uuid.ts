// Parses, formats and generates UUIDs. Parsing accepts either case, and formatting uses lower case.

import { hash } from 'node:crypto'
import { describe } from '../errors/describe.js'
import { invalidArgument } from '../errors/errors.js'
import { dateNow, perProcess, randomUUID } from '../loop/platform.js'
import { refuseExtraArguments } from '../validate/arity.js'
import { wellFormed } from '../validate/text.js'

export const NIL_UUID = '00000000-0000-0000-0000-000000000000'

const DIGITS = Buffer.from('0123456789abcdef')
const DASH = 45

/** A lookup table avoids branches, which the processor cannot predict for random digits. */
const VALUES = new Int8Array(128).fill(-1)
for (const char of '0123456789abcdefABCDEF') VALUES[char.charCodeAt(0)] = Number.parseInt(char, 16)

/** Returns the value of a hexadecimal digit, or -1 for any other character. */
const digit = (unit: number): number => VALUES[unit] ?? -1

export function writeUuid(bytes: Uint8Array, at: number, value: unknown, argument: string): void {
  if (!parseUuid(bytes, at, value)) throw notUuid(argument, value)
}

export function notUuid(argument: string, value: unknown): Error {
  const advice =
    typeof value === 'string' && value !== '' ? ': uuidFrom() derives one from any text' : ''
  return invalidArgument(argument, uuidProblem(value) + advice)
}

export const uuidProblem = (value: unknown): string =>
  `must be a UUID like '0190163d-8694-739b-aea5-966c26f8ad91', not ${describe(value)}`

const scratch = new Uint8Array(16)

export const isUuid = (value: unknown): value is string => parseUuid(scratch, 0, value)

/** Returns the 16 bytes of a UUID. */
export function uuidBytes(id: unknown): Uint8Array {
  const bytes = new Uint8Array(16)
  writeUuid(bytes, 0, id, 'id')
  return bytes
}

/** Writes the 16 bytes of a UUID. Returns false if the value is not a UUID. */
export function parseUuid(bytes: Uint8Array, at: number, value: unknown): boolean {
  if (typeof value !== 'string' || value.length !== 36) return false
  let i = 0
  for (let byte = 0; byte < 16; byte++) {
    if (i === 8 || i === 13 || i === 18 || i === 23) {
      if (value.charCodeAt(i++) !== DASH) return false
    }
    const first = digit(value.charCodeAt(i))
    const second = digit(value.charCodeAt(i + 1))
    if (first < 0 || second < 0) return false
    bytes[at + byte] = (first << 4) | second
    i += 2
  }
  return true
}

/** The character of a byte's first digit. */
function high(byte: number | undefined): number {
  return DIGITS[(byte as number) >> 4] as number
}

/** The character of a byte's second digit. */
function low(byte: number | undefined): number {
  return DIGITS[(byte as number) & 15] as number
}

// Passes all characters in one call. Decoding them from memory takes twice as long, and so does joining strings.
// biome-ignore format: a line for each group of digits
export function readUuid(bytes: Uint8Array, at: number): string {
  const b0 = bytes[at], b1 = bytes[at + 1], b2 = bytes[at + 2], b3 = bytes[at + 3]
  const b4 = bytes[at + 4], b5 = bytes[at + 5], b6 = bytes[at + 6], b7 = bytes[at + 7]
  const b8 = bytes[at + 8], b9 = bytes[at + 9], b10 = bytes[at + 10], b11 = bytes[at + 11]
  const b12 = bytes[at + 12], b13 = bytes[at + 13], b14 = bytes[at + 14], b15 = bytes[at + 15]
  return String.fromCharCode(
    high(b0), low(b0), high(b1), low(b1), high(b2), low(b2), high(b3), low(b3), DASH,
    high(b4), low(b4), high(b5), low(b5), DASH,
    high(b6), low(b6), high(b7), low(b7), DASH,
    high(b8), low(b8), high(b9), low(b9), DASH,
    high(b10), low(b10), high(b11), low(b11), high(b12), low(b12),
    high(b13), low(b13), high(b14), low(b14), high(b15), low(b15),
  )
}

/** 6f0b8f2c-5a3d-4e0c-9b1f-7d2a4c6e8135, the namespace of UUIDs that are made from text. */
const NAMESPACE = Buffer.from('6f0b8f2c5a3d4e0c9b1f7d2a4c6e8135', 'hex')

/**
 * Derives a UUID from text. The same text always produces the same UUID, so you can turn an order number or a client's
 * `Idempotency-Key` into the `id` of an event or a command.
 *
 * The result is a UUIDv5 (RFC 9562) in the namespace `6f0b8f2c-5a3d-4e0c-9b1f-7d2a4c6e8135`. Programs in other
 * languages can therefore compute it too, for example with Python's `uuid.uuid5(namespace, text)`.
 *
 * @param text Any string that is not empty.
 * @throws {TetralogError} ERR_INVALID_ARGUMENT if `text` is empty, or is not a string of valid Unicode.
 *
 * @example
 * ```ts
 * import { uuidFrom } from 'tetralog'
 *
 * console.log(uuidFrom('req-17')) // a282ca78-47fd-5e93-a4db-db9024ad5312
 * ```
 */
export function uuidFrom(text: string): string
export function uuidFrom(...args: [string]): string {
  refuseExtraArguments('uuidFrom', args, 1)
  const [text] = args
  if (wellFormed(text, 'text') === '') {
    throw invalidArgument(
      'text',
      'is empty: every caller with a missing value would get the same UUID',
    )
  }
  // A digest as a Buffer would take longer to allocate than to compute.
  const digest = hash('sha1', Buffer.concat([NAMESPACE, Buffer.from(text)]), 'binary')
  const bytes = scratch
  for (let at = 0; at < 16; at++) bytes[at] = digest.charCodeAt(at)
  bytes[6] = ((bytes[6] as number) & 0x0f) | 0x50
  bytes[8] = ((bytes[8] as number) & 0x3f) | 0x80
  return readUuid(bytes, 0)
}

/** The millisecond of the last version 7 UUID, and its counter within that millisecond. */
const last = perProcess(() => ({ ms: 0, count: 0 }))
const MAX_COUNT = 0xfff

/**
 * Generates a random UUIDv7 (RFC 9562), for entity names that sort by time. UUIDs from one thread sort in the order in
 * which they were generated, even if the system clock is set back.
 *
 * @example
 * ```ts
 * import { uuidV7 } from 'tetralog'
 *
 * console.log(`order:${uuidV7()}` < `order:${uuidV7()}`) // true
 * ```
 */
export function uuidV7(): string {
  const ms = Math.max(dateNow(), last.count < MAX_COUNT ? last.ms : last.ms + 1)
  last.count = ms === last.ms ? last.count + 1 : 0
  last.ms = ms
  const time = ms.toString(16).padStart(12, '0')
  // The second half of a UUID of version 4 has the same variant, and 62 random bits.
  return `${time.slice(0, 8)}-${time.slice(8)}-${(0x7000 + last.count).toString(16)}${randomUUID().slice(18)}`
}

const ANY_FORM =
  /^(?:urn:uuid:)?\{?([\da-f]{8})-?([\da-f]{4})-?([\da-f]{4})-?([\da-f]{4})-?([\da-f]{12})\}?$/i

/** Normalises a UUID that is written in any of the usual forms. Returns undefined for other text. */
export function uuidOf(text: string): string | undefined {
  return ANY_FORM.exec(text)?.slice(1).join('-').toLowerCase()
}
