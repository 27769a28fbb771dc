// The wire format of Protocol Buffers, as far as the calls need it: integers without a sign, strings, bytes and messages.
import { isUtf8 } from 'node:buffer'
import { GrpcError } from './status.js'

const VARINT = 0
const FIXED_64 = 1
const DELIMITED = 2
const GROUP_START = 3
const GROUP_END = 4
const FIXED_32 = 5

const MAX_KEY = 2 ** 32 - 1
const MAX_GROUP_DEPTH = 100

/** A message on a stream begins with a flag for compression and its length. */
export const PREFIX_BYTES = 5

export const NO_BYTES: Buffer = Buffer.alloc(0)

function malformed(problem: string): GrpcError {
  return new GrpcError(
    'INTERNAL',
    `The request is not a valid message for this call: ${problem}. Generate the client from the service's .proto file.`,
  )
}

/** Reads the fields of a stranger's message. It trusts no length, and each step uses up at least a byte. */
export class Reader {
  /** The number of the field that `next()` has come to. */
  field = 0
  readonly #bytes: Buffer
  #at = 0
  #wireType = 0

  constructor(bytes: Buffer) {
    this.#bytes = bytes
  }

  /** Goes to the next field, whose value has to be read or skipped. Returns false at the end. */
  next(): boolean {
    if (this.#at === this.#bytes.length) return false
    const key = this.#varint()
    if (key < 8 || key > MAX_KEY) throw malformed('a field has no valid number')
    this.field = key >>> 3
    this.#wireType = key & 7
    return true
  }

  /** Numbers above 2^53 − 1 become that one, which no log reaches either. */
  uint64(): number {
    this.#expect(VARINT)
    return this.#varint()
  }

  /** Returns a view, not a copy. */
  bytes(): Buffer {
    this.#expect(DELIMITED)
    const start = this.#pass(this.#varint())
    return this.#bytes.subarray(start, this.#at)
  }

  string(): string {
    this.#expect(DELIMITED)
    const start = this.#pass(this.#varint())
    const text = this.#bytes.toString('utf8', start, this.#at)
    if (text.includes('\ufffd') && !isUtf8(this.#bytes.subarray(start, this.#at))) {
      throw malformed(`field ${this.field} is not UTF-8`)
    }
    return text
  }

  message(): Reader {
    return new Reader(this.bytes())
  }

  /** Passes a field that a newer client may know. */
  skip(depth = 0): void {
    if (this.#wireType === VARINT) this.#varint()
    else if (this.#wireType === DELIMITED) this.#pass(this.#varint())
    else if (this.#wireType === FIXED_64) this.#pass(8)
    else if (this.#wireType === FIXED_32) this.#pass(4)
    else if (this.#wireType === GROUP_START) this.#skipGroup(depth + 1)
    else throw malformed(`field ${this.field} has the wire type ${this.#wireType}`)
  }

  /** Passes all fields that are left. */
  skipRest(): void {
    while (this.next()) this.skip()
  }

  #skipGroup(depth: number): void {
    if (depth > MAX_GROUP_DEPTH) throw malformed('its groups are nested too deeply')
    const { field } = this
    while (this.next()) {
      if (this.#wireType === GROUP_END && this.field === field) return
      this.skip(depth)
    }
    throw malformed('it ends inside of a group')
  }

  #expect(wireType: number): void {
    if (this.#wireType === wireType) return
    throw malformed(`field ${this.field} has the wire type ${this.#wireType}, not ${wireType}`)
  }

  /** Returns where the bytes begin that it has passed. */
  #pass(length: number): number {
    const start = this.#at
    if (length > this.#bytes.length - start)
      throw malformed(`it ends inside of field ${this.field}`)
    this.#at += length
    return start
  }

  #varint(): number {
    let value = 0
    for (let index = 0, weight = 1; ; index++, weight *= 128) {
      const byte = this.#bytes[this.#at++]
      if (byte === undefined) throw malformed('it ends inside of a number')
      if (index === 9 && byte > 1) throw malformed('a number has more than 64 bits')
      value += (byte & 127) * weight
      if (byte < 128) return Math.min(value, Number.MAX_SAFE_INTEGER)
    }
  }
}

function varintBytes(value: number): number {
  let bytes = 1
  for (let limit = 128; value >= limit; limit *= 128) bytes++
  return bytes
}

/** The size of a field with an integer. All fields here have numbers below 16, so a key has one byte. */
export function uint64Size(value: number): number {
  return 1 + varintBytes(value)
}

/** The size of a field with a string, bytes or a message of some length. */
export function delimitedSize(length: number): number {
  return 1 + varintBytes(length) + length
}

/** Writes fields into memory that grows. Values that are 0 or empty are written too, which every reader takes. */
export class Writer {
  #bytes = NO_BYTES
  #at = 0

  get length(): number {
    return this.#at
  }

  /** Returns what was written, and begins anew. */
  take(): Buffer {
    const written = this.#bytes.subarray(0, this.#at)
    this.#bytes = NO_BYTES
    this.#at = 0
    return written
  }

  /** Begins a message on a stream. Returns what `endMessage` needs. */
  beginMessage(): number {
    this.reserve(PREFIX_BYTES)
    this.#bytes[this.#at] = 0
    this.#at += PREFIX_BYTES
    return this.#at
  }

  endMessage(start: number): void {
    this.#bytes.writeUInt32BE(this.#at - start, start - 4)
  }

  uint64(field: number, value: number): void {
    this.#keyAndNumber((field << 3) | VARINT, value)
  }

  /** Begins a field whose `length` bytes are written next. */
  delimited(field: number, length: number): void {
    this.#keyAndNumber((field << 3) | DELIMITED, length)
  }

  /** `length` is that of the text in UTF-8. */
  string(field: number, text: string, length: number): void {
    this.delimited(field, length)
    this.reserve(length)
    const bytes = this.#bytes
    // A loop is faster than a call into Node.js for short ASCII, which UUIDs and most types are.
    if (length === text.length) {
      for (let i = 0; i < length; i++) bytes[this.#at + i] = text.charCodeAt(i)
    } else bytes.write(text, this.#at)
    this.#at += length
  }

  bytes(field: number, value: Uint8Array): void {
    this.delimited(field, value.length)
    this.raw(value)
  }

  raw(value: Uint8Array): void {
    this.reserve(value.length)
    this.#bytes.set(value, this.#at)
    this.#at += value.length
  }

  reserve(length: number): void {
    const needed = this.#at + length
    if (needed <= this.#bytes.length) return
    const larger = Buffer.allocUnsafe(Math.max(needed, 2 * this.#bytes.length, 64))
    if (this.#at > 0) this.#bytes.copy(larger, 0, 0, this.#at)
    this.#bytes = larger
  }

  #keyAndNumber(key: number, value: number): void {
    this.reserve(uint64Size(value))
    const bytes = this.#bytes
    bytes[this.#at++] = key
    let rest = value
    for (; rest >= 128; rest = Math.floor(rest / 128)) bytes[this.#at++] = (rest % 128) | 128
    bytes[this.#at++] = rest
  }
}
