// The wire format of Protocol Buffers.

import { isUtf8 } from 'node:buffer'
import { putAscii } from '../../core/codec/packer.js'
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

/** The last ASCII string of each short length. Keys and types repeat, and comparing is faster than decoding. */
const RECENT = new Array<string | undefined>(32).fill(undefined)

const WORDS = new DataView(new ArrayBuffer(8))

function malformed(problem: string): GrpcError {
  return new GrpcError(
    'INTERNAL',
    `The request is not a valid message for this call: ${problem}. Generate the client from the service's .proto file.`,
  )
}

/** A string is not UTF-8. Unlike other malformed messages, a generated client can send this one. */
export class NotUtf8 extends GrpcError {
  constructor(field: number) {
    super(
      'INTERNAL',
      `The string in field ${field} is not UTF-8. Send no broken characters, such as half of an emoji.`,
    )
  }
}

/** Reads the fields of an untrusted message. Every length is checked, and every step consumes at least one byte. */
export class ProtoReader {
  /** The number of the field that `next()` moved to. */
  field = 0
  readonly #bytes: Buffer
  readonly #end: number
  #at: number
  #wireType = 0

  constructor(bytes: Buffer, start = 0, end = bytes.length) {
    this.#bytes = bytes
    this.#at = start
    this.#end = end
  }

  /** Goes to the next field, whose value has to be read or skipped. Returns false at the end. */
  next(): boolean {
    if (this.#at === this.#end) return false
    const key = this.#varint()
    if (key < 8 || key > MAX_KEY) throw malformed('a field has no valid number')
    this.field = key >>> 3
    this.#wireType = key & 7
    return true
  }

  /** Numbers above 2^53 − 1 are clamped to that value, which no log reaches either. */
  uint64(): number {
    this.#expect(VARINT)
    return this.#varint()
  }

  /** Returns all 64 bits as a signed integer. */
  int64(): bigint {
    const start = this.#at
    const rounded = this.uint64()
    if (rounded < Number.MAX_SAFE_INTEGER) return BigInt(rounded)
    let value = 0n
    for (let at = this.#at - 1; at >= start; at--)
      value = (value << 7n) | BigInt(this.#bytes.readUInt8(at) & 127)
    return BigInt.asIntN(64, value)
  }

  double(): number {
    this.#expect(FIXED_64)
    return this.#bytes.readDoubleLE(this.#advance(8))
  }

  /** Returns a view, not a copy. */
  bytes(): Buffer {
    this.#expect(DELIMITED)
    const start = this.#advance(this.#varint())
    return this.#bytes.subarray(start, this.#at)
  }

  string(): string {
    this.#expect(DELIMITED)
    const start = this.#advance(this.#varint())
    const length = this.#at - start
    const recent = RECENT[length]
    if (recent !== undefined && this.#hasAt(start, recent)) return recent
    const text = this.#bytes.toString('utf8', start, this.#at)
    if (text.includes('\ufffd') && !isUtf8(this.#bytes.subarray(start, this.#at))) {
      throw new NotUtf8(this.field)
    }
    if (length < RECENT.length && text.length === length) RECENT[length] = text
    return text
  }

  #hasAt(start: number, ascii: string): boolean {
    for (let i = 0; i < ascii.length; i++)
      if (this.#bytes[start + i] !== ascii.charCodeAt(i)) return false
    return true
  }

  message(): ProtoReader {
    this.#expect(DELIMITED)
    const start = this.#advance(this.#varint())
    return new ProtoReader(this.#bytes, start, this.#at)
  }

  /** Skips the value of an unknown field, which a newer client may send. */
  skip(depth = 0): void {
    if (this.#wireType === VARINT) this.#varint()
    else if (this.#wireType === DELIMITED) this.#advance(this.#varint())
    else if (this.#wireType === FIXED_64) this.#advance(8)
    else if (this.#wireType === FIXED_32) this.#advance(4)
    else if (this.#wireType === GROUP_START) this.#skipGroup(depth + 1)
    else throw malformed(`field ${this.field} has the wire type ${this.#wireType}`)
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

  /** Advances by `length` bytes, and returns the offset at which they begin. */
  #advance(length: number): number {
    const start = this.#at
    if (length > this.#end - start) throw malformed(`it ends inside of field ${this.field}`)
    this.#at += length
    return start
  }

  #varint(): number {
    let value = 0
    for (let index = 0, weight = 1; ; index++, weight *= 128) {
      if (this.#at === this.#end) throw malformed('it ends inside of a number')
      const byte = this.#bytes[this.#at++] as number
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

/** The size of a field with an integer, if its number is below 16. */
export function uint64Size(value: number): number {
  return 1 + varintBytes(value)
}

/** The size of a field with a string, bytes or a message of some length. */
export function delimitedSize(length: number): number {
  return 1 + varintBytes(length) + length
}

/** Writes fields into a growing buffer. Zero and empty values are written too, which every decoder accepts. */
export class ProtoWriter {
  #bytes = NO_BYTES
  #at = 0

  get length(): number {
    return this.#at
  }

  /** Returns what was written, and empties the writer. */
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

  int64(field: number, value: bigint): void {
    this.reserve(varintBytes(field << 3) + 10)
    this.#varint((field << 3) | VARINT)
    // Arithmetic on a bigint would allocate for every byte.
    WORDS.setBigInt64(0, value)
    let low = WORDS.getUint32(4)
    for (let high = WORDS.getUint32(0); high > 0; high >>>= 7) {
      this.#bytes[this.#at++] = low | 128
      low = ((low >>> 7) | (high << 25)) >>> 0
    }
    this.#varint(low)
  }

  double(field: number, value: number): void {
    this.reserve(varintBytes(field << 3) + 8)
    this.#varint((field << 3) | FIXED_64)
    this.#at = this.#bytes.writeDoubleLE(value, this.#at)
  }

  /**
   * Begins a field with a message of unknown length. Returns what `endField` needs. The message has to be moved unless its
   * length takes as many bytes as `expected`.
   */
  beginField(field: number, expected = 0): number {
    this.delimited(field, expected)
    return this.#at
  }

  endField(start: number, expected = 0): void {
    const length = this.#at - start
    const room = varintBytes(expected)
    const shift = varintBytes(length) - room
    if (shift !== 0) {
      this.reserve(shift)
      this.#bytes.copyWithin(start + shift, start, this.#at)
    }
    this.#at = start - room
    this.#varint(length)
    this.#at += length
  }

  /** Begins a field whose `length` bytes are written next. */
  delimited(field: number, length: number): void {
    this.#keyAndNumber((field << 3) | DELIMITED, length)
  }

  /** Writes a string. For short ASCII, which UUIDs and most types are, a loop is faster than a call into Node.js. */
  text(field: number, text: string): void {
    const start = this.#at
    if (text.length < 128) {
      this.delimited(field, text.length)
      this.reserve(text.length)
      const isAscii = putAscii(this.#bytes, this.#at, text)
      this.#at = isAscii ? this.#at + text.length : start
      if (isAscii) return
    }
    const length = Buffer.byteLength(text)
    this.delimited(field, length)
    this.reserve(length)
    this.#at += this.#bytes.write(text, this.#at)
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
    if (key < 128 && value < 128 && this.#at + 2 <= this.#bytes.length) {
      this.#bytes[this.#at++] = key
      this.#bytes[this.#at++] = value
      return
    }
    this.reserve(varintBytes(key) + varintBytes(value))
    this.#varint(key)
    this.#varint(value)
  }

  #varint(value: number): void {
    const bytes = this.#bytes
    let rest = value
    for (; rest >= 128; rest = Math.floor(rest / 128)) bytes[this.#at++] = (rest % 128) | 128
    bytes[this.#at++] = rest
  }
}
