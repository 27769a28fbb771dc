// Encodes and decodes RPC messages. docs/internals/rpc.md specifies the layout and the kinds.
import { isDate, isUint8Array } from 'node:util/types'
import type { NativeBatch } from '../../core/addon/binding.js'
import { parseJson, stringifyJson } from '../../core/loop/platform.js'

export const KIND = {
  call: 1,
  /** A call that is resent after a lost connection. */
  repeat: 2,
  stop: 3,
  result: 4,
  error: 5,
  callback: 6,
  reply: 7,
  refusal: 8,
  status: 9,
  ping: 10,
  pong: 11,
  /** A key has become contended, or is no longer contended. */
  mark: 12,
  /** The conditions of a client, or all that the writer knows. */
  conditions: 13,
} as const

export interface Message {
  readonly kind: number
  /** The id of the call or callback that the message belongs to. */
  readonly id: number
  readonly value: unknown
  /** The length of the encoded message. */
  readonly bytes: number
}

const AT = { length: 0, kind: 4, id: 8, textLength: 12 } as const
const HEADER = 16

/**
 * A value that JSON cannot represent, and its path. A number is a byte string's length, a string is a date, and null is
 * undefined.
 */
type Patch = readonly [path: readonly (string | number)[], what: number | string | null]

/** Bytes that are copied from the engine straight into a message. They are decoded as a `Uint8Array`. */
export class EngineBytes {
  readonly batch: NativeBatch
  readonly length: number

  constructor(batch: NativeBatch) {
    this.batch = batch
    this.length = batch.length
  }
}

/** Copies a value for JSON. Anything that JSON cannot represent is replaced by null, and recorded as a patch. */
class Flattener {
  readonly patches: Patch[] = []
  readonly parts: (Uint8Array | EngineBytes)[] = []
  readonly #path: (string | number)[] = []

  plain(one: unknown): unknown {
    if (one === undefined) return this.#patch(null)
    if (typeof one !== 'object' || one === null) return one
    if (Array.isArray(one)) {
      const copy: unknown[] = []
      for (let nth = 0; nth < one.length; nth++) copy.push(this.#at(nth, one[nth]))
      return copy
    }
    if (isUint8Array(one) || one instanceof EngineBytes) {
      this.parts.push(one)
      return this.#patch(one.length)
    }
    // Check the prototype first, because isDate() costs more than everything else here.
    if (Object.getPrototypeOf(one) !== Object.prototype && isDate(one))
      return this.#patch(one.toISOString())
    const copy: Record<string, unknown> = { ...one }
    for (const key of Object.keys(copy)) copy[key] = this.#at(key, copy[key])
    return copy
  }

  #at(key: string | number, member: unknown): unknown {
    if (typeof member !== 'object' && member !== undefined) return member
    this.#path.push(key)
    const made = this.plain(member)
    this.#path.pop()
    return made
  }

  #patch(what: Patch[1]): null {
    this.patches.push([this.#path.slice(), what])
    return null
  }
}

export function encode(
  kind: number,
  id: number,
  value: unknown,
  allocate: (length: number) => Buffer = Buffer.allocUnsafe,
): Buffer {
  const flattener = new Flattener()
  const { patches, parts } = flattener
  const text = stringifyJson([flattener.plain(value), patches])
  const textLength = Buffer.byteLength(text)
  const bytes = allocate(parts.reduce((sum, { length }) => sum + length, HEADER + textLength))
  bytes.writeUInt32LE(bytes.length, AT.length)
  bytes.writeUInt32LE(kind, AT.kind)
  bytes.writeUInt32LE(id, AT.id)
  bytes.writeUInt32LE(textLength, AT.textLength)
  let end = HEADER + bytes.write(text, HEADER)
  for (const part of parts) {
    if (part instanceof EngineBytes) part.batch.copyTo(bytes.subarray(end))
    else bytes.set(part, end)
    end += part.length
  }
  return bytes
}

/**
 * Returns an encoded call with the kind `repeat`. It makes a copy, because the original may still be queued for
 * writing.
 */
export function asRepeat(call: Buffer): Buffer {
  if (call.readUInt32LE(AT.kind) === KIND.repeat) return call
  const copy = Buffer.from(call)
  copy.writeUInt32LE(KIND.repeat, AT.kind)
  return copy
}

/** Decodes one message. Byte strings in its value are views of `bytes`. Throws if it is malformed. */
export function decode(bytes: Buffer): Message {
  let end = HEADER + bytes.readUInt32LE(AT.textLength)
  const root = parseJson(bytes.toString('utf8', HEADER, end)) as [unknown, Patch[]]
  for (const [path, what] of root[1]) {
    let [holder, key]: [Record<string | number, unknown>, string | number] = [root as never, 0]
    for (const next of path) {
      holder = holder[key] as typeof holder
      key = next
      if (!Object.hasOwn(holder, key))
        throw new RangeError('a message patches a member that does not exist')
    }
    if (typeof what === 'number') {
      if (!(what >= 0 && end + what <= bytes.length))
        throw new RangeError('a message is shorter than it says')
      holder[key] = new Uint8Array(bytes.buffer, bytes.byteOffset + end, what)
      end += what
    } else holder[key] = what === null ? undefined : new Date(what)
  }
  return {
    kind: bytes.readUInt32LE(AT.kind),
    id: bytes.readUInt32LE(AT.id),
    value: root[0],
    bytes: bytes.length,
  }
}

/** Splits a byte stream into messages. */
export class Splitter {
  /** The size limit of a message. */
  limit: number
  #parts: Buffer[] = []
  #bytes = 0
  /** How many bytes are needed to complete the next header or message. */
  #needed = HEADER

  constructor(limit: number) {
    this.limit = limit
  }

  /** The bytes received so far of an incomplete message. */
  get partialBytes(): number {
    return this.#bytes
  }

  /** Adds bytes, and calls `onMessage` for each complete message. Throws if one is malformed or too long. */
  add(chunk: Buffer, onMessage: (bytes: Buffer) => void): void {
    this.#parts.push(chunk)
    this.#bytes += chunk.length
    if (this.#bytes < this.#needed) return
    const bytes = this.#parts.length === 1 ? chunk : Buffer.concat(this.#parts, this.#bytes)
    let at = 0
    for (this.#needed = HEADER; at + HEADER <= bytes.length; this.#needed = HEADER) {
      this.#needed = bytes.readUInt32LE(at + AT.length)
      if (this.#needed < HEADER || this.#needed > this.limit) {
        throw new RangeError(`a message has ${this.#needed} bytes, and may have ${this.limit}`)
      }
      if (at + this.#needed > bytes.length) break
      at += this.#needed
      onMessage(bytes.subarray(at - this.#needed, at))
    }
    this.#parts = at < bytes.length ? [bytes.subarray(at)] : []
    this.#bytes = bytes.length - at
  }
}
