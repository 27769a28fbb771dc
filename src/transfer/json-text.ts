// Helpers for JSON as text. Payloads and metadata pass between files and the store as text, because numbers with many
// digits would not survive `JSON.parse()`.
import { tooDeep } from '../core/codec/input-error.js'
import { BACKSLASH, eachMember, endOfString, QUOTE } from '../core/codec/json-members.js'

/** Returns JSON as one line. White space is removed only if the text has line breaks. */
export function inOneLine(json: string): string {
  return json.includes('\n') || json.includes('\r') ? withoutSpaces(json) : json
}

export function withoutSpaces(json: string): string {
  return removeSpaces(Buffer.from(json)).toString()
}

/** Removes the white space of JSON in place, and returns the bytes that remain. */
export function removeSpaces(bytes: Buffer): Buffer {
  let length = 0
  let isString = false
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at] as number
    if (byte <= 0x20 && !isString) continue
    bytes[length++] = byte
    if (byte === QUOTE) isString = !isString
    else if (byte === BACKSLASH) bytes[length++] = bytes[++at] as number
  }
  return bytes.subarray(0, length)
}

/** Formats valid JSON as `JSON.stringify()` does with an indent of two spaces, but keeps the text of each value. */
export function indented(json: string): string {
  const compact = withoutSpaces(json)
  let [text, depth] = ['', 0]
  const lineBreak = (): string => `\n${'  '.repeat(depth)}`
  for (let at = 0, end = 1; at < compact.length; at = end++) {
    const char = compact[at] as string
    if (char === '"') end = endOfString(compact, at)
    else if (compact.startsWith('{}', at) || compact.startsWith('[]', at)) end++
    const token = compact.slice(at, end)
    if (token === '{' || token === '[') depth++
    else if (token === '}' || token === ']') {
      depth--
      text += lineBreak()
    }
    text += token === ':' ? ': ' : token
    if (token === '{' || token === '[' || token === ',') text += lineBreak()
  }
  return text
}

/** Returns the text of the named members of an object. `JSON.parse()` must have accepted the JSON. */
export function memberTexts(json: string, names: readonly string[]): Map<string, string> {
  const found = new Map<string, string>()
  eachMember(json, tooDeep, (name, _, start, end) => {
    if (names.includes(name)) found.set(name, inOneLine(json.slice(start, end)))
  })
  return found
}

/** Returns the offset of a member's name, or 0 if there is no such member. */
export function offsetOfMember(json: string, member: string): number {
  let offset = 0
  eachMember(json, tooDeep, (name, at) => {
    if (name === member) offset = at
  })
  return offset
}
