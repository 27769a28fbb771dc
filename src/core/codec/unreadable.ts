// Finds bytes that the store could not read back as their content type says.
import { isUtf8 } from 'node:buffer'
import { TextDecoder } from 'node:util'
import { PAYLOAD_KIND } from '../addon/layouts.js'
import { charsetOf } from './decoding.js'
import { MAX_DEPTH } from './json-members.js'
import { isJson, isTooDeep } from './json-scanner.js'

/** Spares the payloads that a server has examined a second scan. */
const knownJson = new WeakSet<Uint8Array>()

/** Lets bytes pass as JSON. They must not be changed afterwards. */
export function knownAsJson<B extends Uint8Array>(bytes: B): B {
  knownJson.add(bytes)
  return bytes
}

const bufferOf = (bytes: Uint8Array): Buffer =>
  Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)

/** Whether bytes can be read back as JSON. */
export const hasJson = (bytes: Uint8Array): boolean =>
  bytes.length > 0 && isUtf8(bytes) && isJson(bufferOf(bytes))

/** Says why bytes cannot be the payload of a content type. `kind` is that of the type. */
export function whyUnreadable(
  bytes: Uint8Array,
  contentType: string,
  kind: number,
): string | undefined {
  if (kind !== PAYLOAD_KIND.json && kind !== PAYLOAD_KIND.text) return undefined
  const charset = charsetOf(contentType)
  if (charset !== undefined && charset !== 'utf-8' && !isSameInUtf8(bytes, charset))
    return `is in the charset ${charset}, but the store reads text as UTF-8: convert it to that, or use the content type 'application/octet-stream'`
  if (knownJson.has(bytes)) return undefined
  if (!isUtf8(bytes))
    return "is not text in UTF-8: convert it to that, or use the content type 'application/octet-stream'"
  if (kind === PAYLOAD_KIND.text || isJson(bufferOf(bytes))) return undefined
  // The mistake is not quoted, because the payload may be personal.
  const problem = isTooDeep(bytes)
    ? `is nested more than ${MAX_DEPTH} levels deep`
    : 'is not valid JSON, or begins with a byte-order mark'
  return `${problem}: to store it as bytes, use the content type 'application/octet-stream'`
}

function isSameInUtf8(bytes: Uint8Array, charset: string): boolean {
  const textIn = (encoding: string) =>
    new TextDecoder(encoding, { fatal: true, ignoreBOM: true }).decode(bytes)
  try {
    return textIn(charset) === textIn('utf-8')
  } catch {
    // The charset is unknown, or the bytes are invalid in one of the two.
    return false
  }
}
