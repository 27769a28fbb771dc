// Measures a large event of an import before it is parsed, because parsed JSON can take thirty times the memory of its text.

import { InputError } from '../core/codec/input-error.js'
import { BACKSLASH } from '../core/codec/json-members.js'
import { JsonScanner, type Member } from '../core/codec/json-scanner.js'
import { limitExceeded, PAYLOAD_MAX_BYTES, withArgumentNamed } from '../core/errors/errors.js'
import { parseJson, stringifyJson } from '../core/loop/platform.js'
import { UNPARSED } from './content-id.js'
import { removeSpaces } from './json-text.js'

export const LARGE_EVENT_BYTES = 1024 * 1024

/** The names of the payload in the formats that can be imported. */
const PAYLOADS = ['payload', 'data', 'data_base64', 'detail']
const MAX_MEMBERS = 65_536
/** The most JSON values outside the payload and metadata. */
const MAX_VALUES = 1_000_000
/** The most JSON values of the payload and metadata that are parsed. */
const MAX_PARSED_VALUES = 100_000
/** The number of JSON values in `{"base64":"…"}`. */
const BYTES_VALUES = 2
/** Base64 with line breaks has this many bytes in each character. */
const BASE64_YIELD = 0.7

/**
 * Parses an object, unless it is certain to exceed a limit. The append checks the exact sizes. The payload and metadata are
 * stored as text, so `value` has `UNPARSED` in their place if they have many values.
 */
export function parseLargeEvent(
  bytes: Buffer,
  maxPayloadBytes: number,
): { value: object; json: string } {
  const members: Member[] = []
  const scanner = new JsonScanner(bytes, {
    onMember(member) {
      if (members.push(member) > MAX_MEMBERS)
        throw new InputError(
          `this is not an event, because it has more than ${MAX_MEMBERS} members`,
        )
    },
  })
  if (!scanner.scan()) throw scanner.mistake()
  let [contentBytes, contentValues, otherValues] = [0, 0, 0]
  const measured = members.map(({ nameStart, nameEnd, start, end, values }) => {
    const name = parseJson(bytes.toString('utf8', nameStart, nameEnd)) as string
    const given = bytes.subarray(start, end)
    const text =
      given.includes('\n') || given.includes('\r') ? removeSpaces(Buffer.from(given)) : given
    const isPayload = PAYLOADS.includes(name)
    const isContent = isPayload || name === 'metadata'
    const least = values > BYTES_VALUES ? text.length : unescapedLength(text) * BASE64_YIELD
    if (isPayload && least > maxPayloadBytes)
      throw tooLarge(name, 'payload', maxPayloadBytes, text.length)
    contentBytes += least
    if (isContent) contentValues += values
    else otherValues += values
    if (otherValues > MAX_VALUES) {
      const problem = `${name} has more than ${MAX_VALUES} values, which only the payload or metadata of an event may have`
      throw new InputError(problem, name)
    }
    if (contentBytes > PAYLOAD_MAX_BYTES + LARGE_EVENT_BYTES)
      throw tooLarge(name, 'metadata', PAYLOAD_MAX_BYTES, Math.ceil(contentBytes))
    return {
      name,
      text,
      isParsed: !isContent || contentValues <= MAX_PARSED_VALUES || values <= BYTES_VALUES,
    }
  })
  return {
    value: Object.fromEntries(
      measured.map(({ name, text, isParsed }) => [
        name,
        isParsed ? parseJson(`${text}`) : UNPARSED,
      ]),
    ),
    json: `{${measured.map(({ name, text }) => `${stringifyJson(name)}:${text}`).join()}}`,
  }
}

/** Returns the length of JSON if each escape counts as one byte. */
function unescapedLength(text: Buffer): number {
  let length = 0
  for (let at = 0; at < text.length; length++)
    at += text[at] !== BACKSLASH ? 1 : text[at + 1] === 0x75 ? 6 : 2
  return length
}

/** Words the error as an append would for `field`. */
function tooLarge(name: string, field: string, limit: number, actual: number): InputError {
  const error = limitExceeded(`event.${field}`, 'bytes', limit, actual)
  return new InputError(withArgumentNamed(error, () => name).replace(/\.$/, ''), name)
}
