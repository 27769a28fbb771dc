// Finds the members of an object in valid JSON, without parsing their values.
import { parseJson } from '../loop/platform.js'

export const QUOTE = 0x22
export const BACKSLASH = 0x5c
export const MAX_DEPTH = 1000

/** Calls `visit` with each member's name, the member's offset, and the start and end of its value. */
export function eachMember(
  json: string,
  tooDeep: (offset: number) => Error,
  visit: (name: string, at: number, start: number, end: number) => void,
): void {
  let at = json.indexOf('{') + 1
  for (let key = json.indexOf('"', at); key >= 0; key = json.indexOf('"', at)) {
    const keyEnd = endOfString(json, key)
    let start = json.indexOf(':', keyEnd) + 1
    while (json.charCodeAt(start) <= 0x20) start++
    at = endOfValue(json, start, tooDeep)
    visit(nameOf(json.slice(key, keyEnd)), key, start, at)
  }
}

/** Returns the name of a member, which may be written with escapes. */
function nameOf(text: string): string {
  return text.includes('\\') ? (parseJson(text) as string) : text.slice(1, -1)
}

export function endOfString(json: string, start: number): number {
  let end = json.indexOf('"', start + 1)
  while (isEscaped(json, end)) end = json.indexOf('"', end + 1)
  return end + 1
}

function isEscaped(json: string, at: number): boolean {
  let first = at
  while (json.charCodeAt(first - 1) === BACKSLASH) first--
  return (at - first) % 2 === 1
}

function endOfValue(json: string, start: number, tooDeep: (offset: number) => Error): number {
  let depth = 0
  for (let at = start; ;) {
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
