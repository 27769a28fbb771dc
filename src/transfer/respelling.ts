// Rewrites JSON as parsing and serialising it would, without building its values. Stored ids are derived from the
// result, so it must never change.

import { JsonScanner } from '../core/codec/json-scanner.js'
import { invariant } from '../core/errors/invariant.js'
import { parseJson, stringifyJson } from '../core/loop/platform.js'

/** Matches the most common words, which have only one spelling. */
const PLAIN_WORD = /^(?:0|-?[1-9]\d{0,14}|true|false|null)$/
/** Matches a string in ASCII without escapes, which has only one spelling too. */
const PLAIN_STRING = /^[^\\\x80-\xff]*$/
const PIECE_LENGTH = 16_384

/** Joins texts with commas. Short ones are copied into pieces to save memory, and long ones are linked to save time. */
class CommaList {
  #text = ''
  #parts: string[] = []
  #length = 0

  add(part: string): void {
    if (this.#length + part.length > PIECE_LENGTH) this.joined()
    this.#parts.push(part)
    this.#length += part.length
  }

  joined(): string {
    const parts = this.#parts
    if (parts.length === 0) return this.#text
    this.#text += `${this.#text && ','}${parts.length === 1 ? parts[0] : parts.join()}`
    this.#parts = []
    this.#length = 0
    return this.#text
  }
}

/** Collects the spellings of an object's names and values, which arrive alternately. */
class MemberList {
  readonly #members: Record<string, string> = Object.create(null)
  readonly #isSorted: boolean
  #name: string | undefined

  constructor(isSorted: boolean) {
    this.#isSorted = isSorted
  }

  add(part: string): void {
    if (this.#name === undefined)
      this.#name = part.includes('\\') ? (parseJson(part) as string) : part.slice(1, -1)
    else {
      this.#members[this.#name] = part
      this.#name = undefined
    }
  }

  joined(): string {
    const list = new CommaList()
    const names = Object.keys(this.#members)
    for (const name of this.#isSorted ? sortedNames(names) : names)
      list.add(`${stringifyJson(name)}:${this.#members[name]}`)
    return list.joined()
  }
}

/**
 * `json` must be valid, and come from UTF-8. With `isSorted`, each object is written as if its members had been added
 * in the order of their names.
 */
export function respelled(
  json: string,
  isSorted: boolean,
  spellNumber: (digits: string) => string,
): string {
  const bytes = Buffer.from(json)
  // Each byte is one character of this text, and slicing it is much faster than decoding each token.
  const latin1 = bytes.length === json.length ? json : bytes.toString('latin1')
  const outer: (CommaList | MemberList)[] = []
  let current: CommaList | MemberList = new CommaList()
  const onToken = (start: number, end: number): void => {
    const token = latin1.slice(start, end)
    if (token === '[' || token === '{') {
      outer.push(current)
      current = token === '[' ? new CommaList() : new MemberList(isSorted)
    } else if (token === ']' || token === '}') {
      const text = `${token === ']' ? '[' : '{'}${current.joined()}${token}`
      current = outer.pop() as CommaList | MemberList
      current.add(text)
    } else if (token[0] !== '"') current.add(PLAIN_WORD.test(token) ? token : spellNumber(token))
    else if (PLAIN_STRING.test(token)) current.add(token)
    else current.add(stringifyJson(parseJson(bytes.toString('utf8', start, end))))
  }
  invariant(new JsonScanner(bytes, { onToken }).scan() === true, 'only valid JSON is respelled')
  return current.joined()
}

/** Sorts an object's keys, except for the array indexes, which every object lists first and in numeric order. */
function sortedNames(names: string[]): string[] {
  const first = names.findIndex((name) => `${+name >>> 0}` !== name || +name === 2 ** 32 - 1)
  return first < 0 ? names : names.slice(0, first).concat(names.slice(first).sort())
}
