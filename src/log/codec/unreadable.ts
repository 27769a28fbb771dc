// Finds bytes that the store could not read back as their content type says.
import { isUtf8 } from 'node:buffer'
import { TextDecoder } from 'node:util'
import { charsetOf } from '../../base/decoding.js'
import { PAYLOAD_KIND } from '../../native/layouts.js'
import { BACKSLASH, MAX_DEPTH, QUOTE } from './json-members.js'

const OPEN_LIST = 0x5b
const CLOSE_LIST = 0x5d
const OPEN_OBJECT = 0x7b
const CLOSE_OBJECT = 0x7d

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
  if (kind === PAYLOAD_KIND.text && !isUtf8(bytes))
    return "is not text in UTF-8: convert it to that, or use the content type 'application/octet-stream'"
  if (kind === PAYLOAD_KIND.json && isTooDeep(bytes))
    return `is nested more than ${MAX_DEPTH} levels deep: to store it as bytes, use the content type 'application/octet-stream'`
  return undefined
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

/** Whether JSON is nested beyond the limit. */
export function isTooDeep(json: Uint8Array): boolean {
  if (json.length <= 2 * MAX_DEPTH || !hasManyBrackets(json)) return false
  let depth = 0
  for (let at = 0; at < json.length; at++) {
    const byte = json[at]
    if (byte === QUOTE) {
      for (at++; at < json.length && json[at] !== QUOTE; at++) if (json[at] === BACKSLASH) at++
    } else if (byte === CLOSE_LIST || byte === CLOSE_OBJECT) depth--
    else if ((byte === OPEN_LIST || byte === OPEN_OBJECT) && ++depth > MAX_DEPTH) return true
  }
  return false
}

/** Spares most payloads the walk through their bytes, because a native search is many times faster. */
function hasManyBrackets(json: Uint8Array): boolean {
  const bytes = Buffer.from(json.buffer, json.byteOffset, json.length)
  let count = 0
  for (const bracket of [OPEN_LIST, OPEN_OBJECT])
    for (let at = bytes.indexOf(bracket); at >= 0; at = bytes.indexOf(bracket, at + 1))
      if (++count > MAX_DEPTH) return true
  return false
}
