// AES-256-GCM. An encrypted text consists of a random nonce, the ciphertext and the authentication tag.

import { decrypt, encrypt } from '../../core/addon/binding.js'
import { fillRandom, perProcess } from '../../core/loop/platform.js'

export const NONCE_BYTES = 12
export const TAG_BYTES = 16

/** Random nonces are generated in bulk, because each call of the generator takes microseconds. */
const NONCES = 1024
const nonces = perProcess((): { random?: Uint8Array; drawn: number } => ({ drawn: 0 }))

export function putNonce(bytes: Uint8Array, at: number): void {
  nonces.random ??= new Uint8Array(NONCES * NONCE_BYTES)
  const { random, drawn } = nonces
  if (drawn === 0) fillRandom(random)
  for (let i = 0; i < NONCE_BYTES; i++) bytes[at + i] = random[drawn + i] as number
  nonces.drawn = (drawn + NONCE_BYTES) % random.length
}

/** Concatenates bytes, and leaves `room` after them. It avoids Buffer's pool, whose memory unrelated buffers share. */
export function joined(parts: readonly Uint8Array[], room = 0): Buffer<ArrayBuffer> {
  const bytes = Buffer.alloc(parts.reduce((sum, part) => sum + part.length, room))
  let at = 0
  for (const part of parts) {
    bytes.set(part, at)
    at += part.length
  }
  return bytes
}

export function encryptBytes(key: Uint8Array, associated: string, plaintext: Uint8Array): Buffer {
  const bytes = joined([new Uint8Array(NONCE_BYTES), plaintext], TAG_BYTES)
  const work = joined([key, Buffer.from(associated)])
  putNonce(bytes, 0)
  encrypt(bytes, 0, bytes.length, work, work.length)
  return bytes
}

/** Returns the plaintext of an encrypted text; undefined if it is not authentic under this key. */
export function decryptBytes(
  key: Uint8Array,
  associated: string,
  bytes: Uint8Array,
): Buffer | undefined {
  const length = Math.max(0, bytes.length - NONCE_BYTES - TAG_BYTES)
  const work = joined([key, Buffer.from(associated)], length)
  const end = work.length - length
  // Copy the result, so that its buffer does not also contain the key.
  return decrypt(bytes, 0, bytes.length, work, end) ? joined([work.subarray(end)]) : undefined
}
