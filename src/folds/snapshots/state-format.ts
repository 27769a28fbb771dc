// The bytes of a saved state. Its head and its state are written by `v8.serialize()`, whose format differs between
// runtimes, and which older versions of one runtime may refuse. The head is therefore repeated as JSON:
//
//   length of the heads | native head | portable head | length of the portable head | PORTABLE | state
//
// States from before version 0.4.0 have only the native head.
import { versions } from 'node:process'
import { deserialize, serialize } from 'node:v8'

/** Ends a portable head. No serialised object ends in these bytes. */
const PORTABLE = 0x4e4f534a
const TRAILER_BYTES = 8
/** V8's format begins with this byte and its version. Bun's begins with its version. */
const V8_TAG = 0xff

/** The name and version of this runtime. */
export const RUNTIME = versions.bun
  ? `Bun ${versions.bun}`
  : versions.deno
    ? `Deno ${versions.deno}`
    : `Node.js ${versions.node}`

export interface Sections {
  readonly nativeHead: Uint8Array
  /** JSON, if the state has it. */
  readonly portableHead: string | undefined
  readonly state: Uint8Array
}

export function joinSections(
  nativeHead: Uint8Array,
  portableHead: string,
  state: Uint8Array,
): Uint8Array {
  const portable = Buffer.from(portableHead)
  const [length, trailer] = [Buffer.alloc(4), Buffer.alloc(TRAILER_BYTES)]
  length.writeUInt32LE(nativeHead.length + portable.length + TRAILER_BYTES)
  trailer.writeUInt32LE(portable.length)
  trailer.writeUInt32LE(PORTABLE, 4)
  return Buffer.concat([length, nativeHead, portable, trailer, state])
}

/** Splits a saved value. If it is not a state, its heads are unreadable. */
export function sectionsOf(value: Uint8Array): Sections {
  const bytes = Buffer.from(value.buffer, value.byteOffset, value.length)
  const end = bytes.length < 4 ? 0 : 4 + bytes.readUInt32LE(0)
  const state = bytes.subarray(end)
  if (end < 4 + TRAILER_BYTES || end > bytes.length || bytes.readUInt32LE(end - 4) !== PORTABLE)
    return { nativeHead: bytes.subarray(4, end), portableHead: undefined, state }
  const start = end - TRAILER_BYTES - bytes.readUInt32LE(end - TRAILER_BYTES)
  const portableHead = bytes.toString('utf8', start, end - TRAILER_BYTES)
  return { nativeHead: bytes.subarray(4, start), portableHead, state }
}

/** Deserialises bytes. Returns undefined if this runtime cannot read them. */
export function deserialised(bytes: Uint8Array): { readonly value: unknown } | undefined {
  try {
    // Bun would deserialise empty input as null.
    return bytes.length === 0 ? undefined : { value: deserialize(bytes) }
  } catch {
    return undefined
  }
}

/**
 * Whether the runtime that serialised `own` can read `other`. A runtime can read earlier versions of its own format.
 */
export function canRead(own: Uint8Array, other: Uint8Array): boolean {
  const isV8 = own[0] === V8_TAG
  const versionOf = (bytes: Uint8Array): number => bytes[isV8 ? 1 : 0] ?? Infinity
  return isV8 === (other[0] === V8_TAG) && versionOf(other) <= versionOf(own)
}

/** Names the runtime that produced bytes which this runtime cannot read, as precisely as their format allows. */
export function runtimeOfFormat(bytes: Uint8Array): string {
  const name = bytes[0] === V8_TAG ? 'Node.js or Deno' : 'Bun'
  return (bytes[0] === V8_TAG) === (serialize(null)[0] === V8_TAG) ? `a newer ${name}` : name
}
