// Rewrites JSON as parsing and serialising it would, without building its values.
import { parseJson, stringifyJson } from '../../base/platform.js'
import { endOfString } from '../../log/codec/json-members.js'

const BETWEEN_VALUES = ' \t\n\r,:'
const AFTER_WORD = `${BETWEEN_VALUES}]}`
/** Matches the most common words, which have only one spelling. */
const PLAIN_WORD = /^(?:0|-?[1-9]\d{0,14}|true|false|null)$/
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

/** `json` must be valid. With `isSorted`, each object is written as if its members had been added in the order of their names. */
export function respelled(
  json: string,
  isSorted: boolean,
  spellNumber: (digits: string) => string,
): string {
  let at = 0
  const peek = (): string => {
    while (BETWEEN_VALUES.includes(json[at] as string)) at++
    return json[at] as string
  }
  const readString = (): string => {
    const start = at
    at = endOfString(json, start)
    return parseJson(json.slice(start, at)) as string
  }
  const readList = (): string => {
    const list = new CommaList()
    for (at++; peek() !== ']'; ) list.add(readValue())
    at++
    return `[${list.joined()}]`
  }
  const readObject = (): string => {
    const members: Record<string, string> = Object.create(null)
    for (at++; peek() !== '}'; ) members[readString()] = readValue()
    at++
    const list = new CommaList()
    const names = Object.keys(members)
    for (const name of isSorted ? sortedNames(names) : names)
      list.add(`${stringifyJson(name)}:${members[name]}`)
    return `{${list.joined()}}`
  }
  const readValue = (): string => {
    const first = peek()
    if (first === '[') return readList()
    if (first === '{') return readObject()
    if (first === '"') return stringifyJson(readString())
    const start = at
    while (at < json.length && !AFTER_WORD.includes(json[at] as string)) at++
    const word = json.slice(start, at)
    return PLAIN_WORD.test(word) ? word : spellNumber(word)
  }
  return readValue()
}

/** Sorts an object's keys, except for the array indexes, which every object lists first and in numeric order. */
function sortedNames(names: string[]): string[] {
  const first = names.findIndex((name) => `${+name >>> 0}` !== name || +name === 2 ** 32 - 1)
  return first < 0 ? names : names.slice(0, first).concat(names.slice(first).sort())
}
