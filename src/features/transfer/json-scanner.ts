// Validates JSON without building its values. For millions of small values, `JSON.parse()` needs seconds and gigabytes.
// It also cannot pause, and does not always say where an error is.
import { stringifyJson } from '../../base/platform.js'
import { MAX_DEPTH } from '../../log/codec/json-members.js'
import { InputError, tooDeep } from './json-text.js'

const QUOTE = 0x22
const PLUS = 0x2b
const COMMA = 0x2c
const MINUS = 0x2d
const POINT = 0x2e
const ZERO = 0x30
const COLON = 0x3a
const OPEN_LIST = 0x5b
const BACKSLASH = 0x5c
const CLOSE_LIST = 0x5d
const OPEN_OBJECT = 0x7b
const CLOSE_OBJECT = 0x7d

/** Returns a table that has 1 for each byte that matches. */
const tableOf = (pattern: RegExp): Uint8Array =>
  Uint8Array.from({ length: 256 }, (_, byte) => Number(pattern.test(String.fromCharCode(byte))))
const IS_SPACE = tableOf(/[\t\n\r ]/)
const IS_PLAIN = tableOf(/[ !#-[\]-\xff]/)
const IS_ESCAPE = tableOf(/["\\/bfnrt]/)
const IS_DIGIT = tableOf(/\d/)
const IS_HEX = tableOf(/[\da-f]/i)
const IS_OF_WORD = tableOf(/[\w.+-]/)
const WORDS = ['true', 'false', 'null'].map((word) => Buffer.from(word))

// The scanner's states, which say what must come next. The `FIRST_` states also allow a closing bracket.
const VALUE = 0
const FIRST_VALUE = 1
const NAME = 2
const FIRST_NAME = 3
const AFTER_NAME = 4
const AFTER_VALUE = 5

/** A member of the outermost object, by its offsets. */
export interface Member {
  readonly nameStart: number
  readonly nameEnd: number
  readonly start: number
  readonly end: number
  /** The number of values that it contains at all levels, including itself. */
  readonly values: number
}

/** Scans one JSON text in UTF-8. It does not check the encoding. */
export class JsonScanner {
  readonly #bytes: Buffer
  readonly #onMember: ((member: Member) => void) | undefined
  /** The closing brackets that are still to come. */
  readonly #open: number[] = []
  readonly #member = { nameStart: 0, nameEnd: 0, start: 0, end: 0, values: 0 }
  #at = 0
  #state = VALUE
  /** The offset of the invalid byte, if it is inside a string. */
  #wrongInString = -1

  constructor(bytes: Buffer, onMember?: (member: Member) => void) {
    this.#bytes = bytes
    this.#onMember = onMember
  }

  /** Scans about `length` more bytes. Returns whether the text is valid JSON, or undefined if it has not finished. */
  scan(length = this.#bytes.length): boolean | undefined {
    const bytes = this.#bytes
    const open = this.#open
    const member = this.#member
    const pauseAt = this.#at + length
    let state = this.#state
    let at = this.#at
    while (at <= pauseAt) {
      const start = endOfRun(bytes, at, IS_SPACE)
      if (start === bytes.length && state === AFTER_VALUE && open.length === 0) return true
      const byte = start < bytes.length ? (bytes[start] as number) : 0
      const close = open.length > 0 ? (open[open.length - 1] as number) : -1
      let end = start + 1
      let next = AFTER_VALUE
      if (
        byte === close &&
        (state === AFTER_VALUE || state === FIRST_VALUE || state === FIRST_NAME)
      ) {
        open.pop()
      } else if (state === AFTER_VALUE) {
        if (byte !== COMMA || close < 0) end = -1
        next = close === CLOSE_LIST ? VALUE : NAME
      } else if (state === AFTER_NAME) {
        if (byte !== COLON) end = -1
        next = VALUE
      } else if (state >= NAME) {
        end = byte === QUOTE ? this.#endOfString(start) : -1
        next = AFTER_NAME
        if (open.length === 1) {
          member.nameStart = start
          member.nameEnd = end
          member.values = 0
        }
      } else {
        member.values++
        if (open.length === 1) member.start = start
        if (byte === QUOTE) end = this.#endOfString(start)
        else if (byte !== OPEN_LIST && byte !== OPEN_OBJECT) end = endOfWord(bytes, start)
        else if (open.length > MAX_DEPTH) end = -1
        else {
          open.push(byte === OPEN_LIST ? CLOSE_LIST : CLOSE_OBJECT)
          next = byte === OPEN_LIST ? FIRST_VALUE : FIRST_NAME
        }
      }
      if (end < 0) break
      at = end
      state = next
      if (state === AFTER_VALUE && open.length === 1 && open[0] === CLOSE_OBJECT) {
        this.#onMember?.({ ...member, end })
      }
    }
    this.#at = at
    this.#state = state
    return at <= pauseAt ? false : undefined
  }

  /** Returns the offset after a string, or -1. */
  #endOfString(start: number): number {
    const bytes = this.#bytes
    let at = endOfPlain(bytes, start + 1)
    while (bytes[at] === BACKSLASH) {
      const kind = bytes[at + 1] ?? 0
      if (IS_ESCAPE[kind] === 1) at += 2
      else if (kind === 0x75 && endOfRun(bytes, at + 2, IS_HEX) >= at + 6) at += 6
      else break
      at = endOfPlain(bytes, at)
    }
    if (bytes[at] === QUOTE) return at + 1
    this.#wrongInString = at
    return -1
  }

  /** Describes the error for which `scan()` returned false. Its offset is in characters. */
  mistake(): InputError {
    const bytes = this.#bytes
    const start = endOfRun(bytes, this.#at, IS_SPACE)
    const offsetOf = (at: number): number => bytes.toString('utf8', 0, at).length
    const wrong = this.#wrongInString
    if (wrong === bytes.length) {
      return new InputError('the text ends within the quotes that begin here', offsetOf(start))
    }
    if (wrong >= 0) {
      const message =
        bytes[wrong] === BACKSLASH
          ? 'a backslash within quotes must be written twice'
          : `there is ${stringifyJson(bytes.toString('utf8', wrong, wrong + 1))} within quotes, which must be written as an escape`
      return new InputError(message, offsetOf(wrong))
    }
    const opens = bytes[start] === OPEN_LIST || bytes[start] === OPEN_OBJECT
    if (opens && this.#state <= FIRST_VALUE) return tooDeep(offsetOf(start))
    const found = describeStart(bytes.toString('utf8', start, start + 20))
    // If the text ends too early, point at its last character rather than past the trailing white space.
    const at = start === bytes.length ? this.#at : start
    return new InputError(`${found} where ${this.#expected()} is expected`, offsetOf(at))
  }

  #expected(): string {
    if (this.#state <= FIRST_VALUE) return 'a value'
    if (this.#state <= FIRST_NAME) return 'a name in double quotes'
    if (this.#state === AFTER_NAME) return "':'"
    const close = this.#open.at(-1)
    return close === undefined ? 'nothing more' : `',' or '${String.fromCharCode(close)}'`
  }
}

export function isJson(bytes: Buffer): boolean {
  return new JsonScanner(bytes).scan() === true
}

/** Finds the first error in a text that `JSON.parse()` rejected. */
export function findMistake(bytes: Buffer): InputError {
  const scanner = new JsonScanner(bytes)
  return scanner.scan() ? new InputError('this is not JSON') : scanner.mistake()
}

function endOfRun(bytes: Buffer, start: number, table: Uint8Array): number {
  const { length } = bytes
  let at = start
  while (at < length && table[bytes[at] as number] === 1) at++
  return at
}

const isPlainAt = (bytes: Buffer, at: number): number => IS_PLAIN[bytes[at] as number] as number

/**
 * Skips the ordinary bytes of a string. Most bytes of JSON are in strings, and checking four at a time saves a third of
 * the time.
 */
function endOfPlain(bytes: Buffer, start: number): number {
  let at = start
  for (const last = bytes.length - 4; at <= last; at += 4) {
    const pair = isPlainAt(bytes, at) & isPlainAt(bytes, at + 1)
    if ((pair & isPlainAt(bytes, at + 2) & isPlainAt(bytes, at + 3)) === 0) break
  }
  return endOfRun(bytes, at, IS_PLAIN)
}

/** Returns the offset after a number, `true`, `false` or `null`, or -1 if there is none. */
function endOfWord(bytes: Buffer, start: number): number {
  const end = endOfRun(bytes, start, IS_OF_WORD)
  if (endOfNumber(bytes, start) === end) return end
  for (const word of WORDS) {
    let same = 0
    while (same < word.length && bytes[start + same] === word[same]) same++
    if (same === word.length && start + same === end) return end
  }
  return -1
}

function endOfNumber(bytes: Buffer, start: number): number {
  let at = bytes[start] === MINUS ? start + 1 : start
  at = bytes[at] === ZERO ? at + 1 : endOfDigits(bytes, at)
  if (at >= 0 && bytes[at] === POINT) at = endOfDigits(bytes, at + 1)
  if (at >= 0 && (bytes[at] === 0x45 || bytes[at] === 0x65)) {
    at = endOfDigits(bytes, bytes[at + 1] === PLUS || bytes[at + 1] === MINUS ? at + 2 : at + 1)
  }
  return at
}

function endOfDigits(bytes: Buffer, start: number): number {
  const end = endOfRun(bytes, start, IS_DIGIT)
  return end > start ? end : -1
}

function describeStart(text: string): string {
  const found = /^(?:[\w.+-]+|.)/su.exec(text)?.[0]
  if (found === undefined) return 'the text ends'
  if (!/^[\p{Z}\p{C}]$/u.test(found)) return `there is ${stringifyJson(found)}`
  const code = (found.codePointAt(0) as number).toString(16).toUpperCase().padStart(4, '0')
  return `there is the character U+${code}, which is invisible,`
}
