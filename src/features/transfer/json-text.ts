// JSON as text. Payloads and metadata go from a file to the store and back as they are written, because numbers with
// many digits would not survive JSON.parse().
import { parseJson } from '../../base/platform.js'

const QUOTE = 0x22
const BACKSLASH = 0x5c
export const MAX_DEPTH = 1000

/** A mistake in the text of an event. */
export class Mistake extends Error {
  /** Its offset, or the name of the member that is wrong. */
  readonly at: number | string

  constructor(message: string, at: number | string = 0) {
    super(message)
    this.at = at
  }
}

/** Puts JSON in one line. It keeps its spaces, unless it has line breaks. */
export function inOneLine(json: string): string {
  return json.includes('\n') || json.includes('\r') ? withoutSpaces(json) : json
}

export function withoutSpaces(json: string): string {
  const bytes = Buffer.from(json)
  let length = 0
  let isString = false
  for (let at = 0; at < bytes.length; at++) {
    const byte = bytes[at] as number
    if (byte <= 0x20 && !isString) continue
    bytes[length++] = byte
    if (byte === QUOTE) isString = !isString
    else if (byte === BACKSLASH) bytes[length++] = bytes[++at] as number
  }
  return bytes.toString('utf8', 0, length)
}

/** Returns the texts of some members of an object, from JSON that JSON.parse() has accepted. */
export function memberTexts(json: string, names: readonly string[]): Map<string, string> {
  const found = new Map<string, string>()
  eachMember(json, (name, _, start, end) => {
    if (names.includes(name)) found.set(name, inOneLine(json.slice(start, end)))
  })
  return found
}

/** Returns the offset of a member's name; 0 if there is none. */
export function offsetOfMember(json: string, member: string): number {
  let offset = 0
  eachMember(json, (name, at) => {
    if (name === member) offset = at
  })
  return offset
}

/** Calls back with the name of each member, its offset, and the start and end of the value. */
function eachMember(
  json: string,
  visit: (name: string, at: number, start: number, end: number) => void,
): void {
  let at = json.indexOf('{') + 1
  for (let key = json.indexOf('"', at); key >= 0; key = json.indexOf('"', at)) {
    const keyEnd = endOfString(json, key)
    let start = json.indexOf(':', keyEnd) + 1
    while (json.charCodeAt(start) <= 0x20) start++
    at = endOfValue(json, start)
    visit(nameOf(json.slice(key, keyEnd)), key, start, at)
  }
}

/** Returns the name of a member, which may be written with escapes. */
function nameOf(text: string): string {
  return text.includes('\\') ? (parseJson(text) as string) : text.slice(1, -1)
}

function endOfString(json: string, start: number): number {
  let end = json.indexOf('"', start + 1)
  while (isEscaped(json, end)) end = json.indexOf('"', end + 1)
  return end + 1
}

function isEscaped(json: string, at: number): boolean {
  let first = at
  while (json.charCodeAt(first - 1) === BACKSLASH) first--
  return (at - first) % 2 === 1
}

function endOfValue(json: string, start: number): number {
  let depth = 0
  for (let at = start; ; ) {
    switch (json.charCodeAt(at)) {
      case QUOTE:
        at = endOfString(json, at)
        break
      case 0x5b: // [
      case 0x7b: // {
        at++
        if (++depth > MAX_DEPTH) throw tooDeep(start)
        break
      case 0x5d: // ]
      case 0x7d: // }
        if (depth === 0) return at
        at++
        depth--
        break
      case 0x2c: // ,
        if (depth === 0) return at
        at++
        continue
      default:
        at++
        continue
    }
    if (depth === 0) return at
  }
}

export function tooDeep(offset: number): Mistake {
  return new Mistake(`a value is nested more than ${MAX_DEPTH} levels deep`, offset)
}
