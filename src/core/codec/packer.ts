// A growing buffer for packing little-endian values. Code that writes to it remembers its starting offset and rolls
// back on failure, so that nothing half-written reaches the engine.

import { limitExceeded } from '../errors/errors.js'
import { MAX_APPEND_BYTES } from '../limits.js'
import { notUnicode } from '../validate/text.js'

const INITIAL_BYTES = 64 * 1024
// Buffers up to this size are reused, which covers an append of 8 MiB. Fresh memory costs more than copying into it.
const KEPT_BYTES = 9 * 1024 * 1024
// Prevents a runaway value from using all memory. The engine's own limit for an append is far lower.
const MAX_BYTES = 1024 * 1024 * 1024

// Strings up to this length are encoded by a loop in JavaScript, which is faster than a call into the runtime.
const SHORT_STRING = 32
// Strings up to this length get room for the longest possible encoding, instead of being measured first.
const SIZED_STRING = 1024 * 1024

export class Packer {
  bytes: Buffer = Buffer.allocUnsafeSlow(INITIAL_BYTES)
  view: DataView = new DataView(this.bytes.buffer)
  /** The offset of the next byte. */
  at = 0
  /**
   * Called before the buffer grows to `needed` bytes, and may throw to prevent that. It is set while a value of unknown
   * size is written.
   */
  beforeGrowing: ((needed: number) => void) | undefined

  /** Makes room for a number of further bytes. */
  reserve(count: number): void {
    if (this.at + count > this.bytes.length) this.#grow(this.at + count)
  }

  #grow(needed: number): void {
    this.beforeGrowing?.(needed)
    if (needed > MAX_BYTES) throw limitExceeded('events', 'bytes', MAX_APPEND_BYTES, needed)
    const bytes = Buffer.allocUnsafeSlow(Math.min(MAX_BYTES, Math.max(needed, this.at * 2)))
    bytes.set(this.bytes.subarray(0, this.at))
    this.bytes = bytes
    this.view = new DataView(bytes.buffer)
  }

  /** Returns everything written so far. It is valid until the packer is used again. */
  written(): Uint8Array {
    return this.bytes.subarray(0, this.at)
  }

  /** Empties the buffer, and frees it if it has grown beyond KEPT_BYTES. */
  reset(): void {
    this.at = 0
    if (this.bytes.length > KEPT_BYTES) {
      this.bytes = Buffer.allocUnsafeSlow(INITIAL_BYTES)
      this.view = new DataView(this.bytes.buffer)
    }
  }

  /** Frees the buffer. The next write allocates a new one. */
  release(): void {
    this.at = 0
    this.bytes = Buffer.allocUnsafeSlow(0)
    this.view = new DataView(this.bytes.buffer)
  }

  /**
   * Zeroes a header, faster than fill() at this size. `count` must be a multiple of 4, and the space must be reserved.
   */
  zeros(at: number, count: number): void {
    const { view } = this
    for (const end = at + count; at < end; at += 4) view.setUint32(at, 0)
  }

  u8(value: number): void {
    this.reserve(1)
    this.bytes[this.at++] = value
  }

  u32(value: number): void {
    this.reserve(4)
    this.view.setUint32(this.at, value, true)
    this.at += 4
  }

  f64(value: number): void {
    this.reserve(8)
    this.view.setFloat64(this.at, value, true)
    this.at += 8
  }

  /** Writes bytes without their length. They may lie in shared memory. */
  raw(value: Uint8Array): void {
    // Read once, because shared memory may grow meanwhile.
    const { length } = value
    this.reserve(length)
    try {
      this.bytes.set(value, this.at)
    } catch {
      // Shared memory has grown beyond the room that was made.
      this.bytes.set(value.subarray(0, length), this.at)
    }
    this.at += length
  }

  /** Like `raw()`, for a few dozen bytes, which a loop copies faster than a call into the runtime. */
  shortRaw(source: Uint8Array, from: number, to: number): void {
    this.reserve(to - from)
    const { bytes } = this
    let { at } = this
    while (from < to) bytes[at++] = source[from++] as number
    this.at = at
  }

  /** Writes a byte array's length, then its bytes. */
  lengthAndBytes(value: Uint8Array): void {
    this.u32(0)
    const start = this.at
    this.raw(value)
    this.view.setUint32(start - 4, this.at - start, true)
  }

  /** Writes a string's length in bytes, then the string. */
  lengthAndText(value: string, argument: string): void {
    this.u32(0)
    const start = this.at
    if (!this.text(value)) throw notUnicode(argument)
    this.view.setUint32(start - 4, this.at - start, true)
  }

  /** Writes a string as UTF-8, without its length. Returns false if it is not valid Unicode. */
  text(value: string): boolean {
    const { length } = value
    if (length <= SHORT_STRING) {
      this.reserve(SHORT_STRING)
      if (putAscii(this.bytes, this.at, value)) {
        this.at += length
        return true
      }
    }
    if (!value.isWellFormed()) return false
    this.utf8(value)
    return true
  }

  /** Writes a string that is known to be valid Unicode. */
  utf8(value: string): void {
    this.reserve(value.length <= SIZED_STRING ? value.length * 3 : Buffer.byteLength(value, 'utf8'))
    this.at += this.bytes.write(value, this.at, 'utf8')
  }
}

/** Writes a short string into reserved space. Returns false if it is not ASCII. */
export function putAscii(bytes: Uint8Array, at: number, value: string): boolean {
  const { length } = value
  for (let i = 0; i < length; i++) {
    const unit = value.charCodeAt(i)
    if (unit > 0x7f) return false
    bytes[at + i] = unit
  }
  return true
}

/** Writes a well-formed string into reserved space, and returns its length in bytes. */
export function putText(bytes: Buffer, at: number, value: string): number {
  const { length } = value
  if (length <= SHORT_STRING && putAscii(bytes, at, value)) return length
  return bytes.write(value, at, 'utf8')
}
