// Helpers for bytes. They avoid `Buffer`, so that this entry runs outside Node.js.
import { refuse } from './refusal.js'

export const HASH_BYTES = 32

export const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text)

export const isSame = (one: Uint8Array, other: Uint8Array): boolean =>
  one.length === other.length && one.every((byte, nth) => byte === other[nth])

/**
 * Decodes base64, but only in its canonical form, so that no changed character goes unnoticed. `what` is the subject of
 * the error message.
 */
export function fromBase64(text: string, what: string): Uint8Array {
  let binary: string | undefined
  try {
    binary = atob(text)
  } catch {}
  if (binary === undefined || btoa(binary) !== text) refuse(`${what} is not in base64.`)
  const bytes = new Uint8Array(binary.length)
  for (let nth = 0; nth < bytes.length; nth++) bytes[nth] = binary.charCodeAt(nth)
  return bytes
}

export function hashOf(text: string): Uint8Array {
  const hash = fromBase64(text, 'A hash')
  return hash.length === HASH_BYTES ? hash : refuse(`A hash has ${hash.length} bytes, not 32.`)
}
