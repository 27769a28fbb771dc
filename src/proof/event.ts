// Reads the event in a proof, and computes its chain hash. docs/format.md, "Digest and link", has the encoding.
import { blake3 } from '@noble/hashes/blake3.js'
import { bytesToHex, concatBytes } from '@noble/hashes/utils.js'
import { HASH_BYTES, isSame, utf8 } from './bytes.js'
import { refuse } from './refusal.js'

const DIGEST_CONTEXT = 'tetralog 2026-11-21 event digest, algorithm 1'
const BLOCK_BYTES = 64
const NO_METADATA = 0

/** An event as it is stored. Every field is covered by the signed head. */
export interface ProvedEvent {
  /** The stream id. */
  readonly entity: string
  /** The event type. */
  readonly fact: string
  readonly scope: string
  readonly version: number
  /** A UUID in lower case. */
  readonly id: string
  readonly tags: readonly string[]
  readonly clock: Uint8Array
  /** The time when the store wrote it, in microseconds since 1970. */
  readonly recordedAtUs: number
  readonly contentType: string
  /** The stored bytes. Those of an encrypted event are its ciphertext. */
  readonly payload: Uint8Array
  /** The stored bytes; empty if it has none. */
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

/** Returns the link that the `extra` of a proof represents. A hidden or redacted event has nothing else there. */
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
