// Reads the event in a proof, and computes its chain hash. docs/format.md, "Digest and link", has the encoding.
import { blake3 } from '@noble/hashes/blake3.js'
import { bytesToHex, concatBytes } from '@noble/hashes/utils.js'
import { HASH_BYTES, isSame, utf8 } from './bytes.js'
import { refuse } from './refusal.js'

const DIGEST_CONTEXT = 'tetralog 2026-11-21 event digest, algorithm 1'
const BLOCK_BYTES = 64
const NO_METADATA = 0

/** The event that a proof contains, as it is stored. The signed head covers every field. */
export interface ProvedEvent {
  /** The name of the event's stream. */
  readonly entity: string
  /** The event type. */
  readonly fact: string
  /** The path that groups the event with others, such as a tenant. */
  readonly scope: string
  /** The event's number in its stream, starting at 0. */
  readonly version: number
  /** The event's id, as a UUID in lower case. */
  readonly id: string
  /** The event's tags. */
  readonly tags: readonly string[]
  /** The bytes of the event's clock, which says when it happened. */
  readonly clock: Uint8Array
  /** When the store recorded the event, in microseconds since 1970. */
  readonly recordedAtUs: number
  /** The media type of the payload, such as `application/json`. */
  readonly contentType: string
  /** The payload as it is stored. For an encrypted event, this is the ciphertext. */
  readonly payload: Uint8Array
  /** The metadata as it is stored. It is empty if the event has none. */
  readonly metadata: Uint8Array
}

class Reader {
  at = 0
  readonly #bytes: Uint8Array

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes
  }

  take(length: number): Uint8Array {
    if (this.at + length > this.#bytes.length) refuse('The event in the proof is cut off.')
    this.at += length
    return this.#bytes.slice(this.at - length, this.at)
  }

  /** Reads a little-endian integer. */
  number(length: 1 | 4 | 8): number {
    return this.take(length).reduceRight((high, byte) => high * 256 + byte, 0)
  }

  text(length: number): string {
    return new TextDecoder('utf-8', { ignoreBOM: true }).decode(this.take(length))
  }
}

/**
 * Decodes the `extra` line of a proof, and returns the event and its link. For a hidden or redacted event, that line
 * holds only the link.
 */
export function readExtra(extra: Uint8Array): { link: Uint8Array; event?: ProvedEvent } {
  if (extra.length === HASH_BYTES) return { link: extra }
  const reader = new Reader(extra)
  const previous = reader.take(HASH_BYTES)
  const [version, recordedAtUs] = [reader.number(8), reader.number(8)]
  const id = bytesToHex(reader.take(16)).replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
  const [payloadHash, metadataHash] = [reader.take(HASH_BYTES), reader.take(HASH_BYTES)]
  const [metadataKind, tagCount, clockLength] = [
    reader.number(1),
    reader.number(1),
    reader.number(1),
  ]
  reader.take(1)
  const lengths = Array.from({ length: 4 }, () => reader.number(4))
  const [entity = '', fact = '', scope = '', contentType = ''] = lengths.map((length) =>
    reader.text(length),
  )
  const clock = reader.take(clockLength)
  const tags = Array.from({ length: tagCount }, () => reader.text(reader.number(4)))
  reader.take((BLOCK_BYTES - ((reader.at - HASH_BYTES) % BLOCK_BYTES)) % BLOCK_BYTES)
  const digest = blake3(extra.subarray(HASH_BYTES, reader.at), { context: utf8(DIGEST_CONTEXT) })
  const metadata = reader.take(reader.number(4))
  const payload = reader.take(extra.length - reader.at)
  const hasItsMetadata =
    metadataKind === NO_METADATA ? metadata.length === 0 : isSame(blake3(metadata), metadataHash)
  if (!hasItsMetadata || !isSame(blake3(payload), payloadHash)) {
    refuse('The payload or the metadata in the proof does not match its hash.')
  }
  const names = { entity, fact, scope, version, id, tags }
  return {
    link: blake3(concatBytes(previous, digest)),
    event: { ...names, clock, recordedAtUs, contentType, payload, metadata },
  }
}
