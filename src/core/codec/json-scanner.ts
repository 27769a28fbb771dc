// Walks through JSON without building its values: to validate it, to find where a value ends, and to list its members
// or tokens. For millions of small values, `JSON.parse()` needs seconds and gigabytes. It also rounds numbers, cannot
// pause, and does not always say where an error is.
import { stringifyJson } from '../loop/platform.js'
import { InputError, tooDeep } from './input-error.js'
import { MAX_DEPTH } from './json-members.js'

const LINE_FEED = 0x0a
const RETURN = 0x0d
const SPACE = 0x20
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
const EXPONENT = 0x65
const UNICODE_ESCAPE = 0x75
const OPEN_OBJECT = 0x7b
const CLOSE_OBJECT = 0x7d
/** The bit that makes a letter lower case. */
const LOWER_CASE = 0x20

/** Returns a table that has 1 for each byte that matches. */
const tableOf = (pattern: RegExp): Uint8Array =>
  Uint8Array.from({ length: 256 }, (_, byte) => Number(pattern.test(String.fromCharCode(byte))))
const IS_SPACE = tableOf(/[\t\n\r ]/)
const IS_PLAIN = tableOf(/[ !#-[\]-\xff]/)
const IS_ESCAPE = tableOf(/["\\/bfnrt]/)
const IS_HEX = tableOf(/[\da-f]/i)
const IS_OF_WORD = tableOf(/[\w.+-]/)
const TRUE = Buffer.from('true')
const FALSE = Buffer.from('false')
const NULL = Buffer.from('null')

// The scanner's states, which say what must come next. The `FIRST_` states also allow a closing bracket.
const VALUE = 0
const FIRST_VALUE = 1
const NAME = 2
const FIRST_NAME = 3
const AFTER_NAME = 4
const AFTER_VALUE = 5

/** Stands for the next closing bracket outside all arrays and objects. */
const NOTHING_OPEN = -1

/** A member of the outermost object, by its offsets. */
export interface Member {
  readonly nameStart: number
  readonly nameEnd: number
  readonly start: number
  readonly end: number
  /** The number of values that it contains at all levels, including itself. */
  readonly values: number
}

export interface ScanListener {
  onMember?(member: Member): void
  /** Gets each name, bracket, string, number and literal, but no commas or colons. */
  onToken?(start: number, end: number): void
  /** Gets the offset of each line feed and carriage return. */
  onLineBreak?(at: number): void
}

/** Why a scan has stopped: the value is complete, the bytes have run out, there is an error, or it has paused. */
export type ScanStop = 'complete' | 'exhausted' | 'invalid' | 'paused'

/** Scans one JSON text in UTF-8, either whole or in chunks. It does not check the encoding. */
export class JsonScanner {
  /** How many bytes of the value so far are white space, or only serve to escape others. */
  padding = 0
  #bytes: Buffer
  readonly #listener: ScanListener
  /** The closing bracket that is still to come at each depth, from 1 to `#depth`. */
  readonly #open = [NOTHING_OPEN]
  #depth = 0
  readonly #member = { nameStart: 0, nameEnd: 0, start: 0, end: 0, values: 0 }
  #at = 0
  #state = VALUE
  /** The offset of the invalid byte, if it is inside a string. */
  #wrongInString = -1
  #isChunked = false
  /** The kind of token within which the last chunk ended. */
  #unfinished: 'string' | 'escape' | 'word' | undefined

  constructor(bytes: Buffer, listener: ScanListener = {}) {
    this.#bytes = bytes
    this.#listener = listener
  }

  /** The offset at which the scan has stopped: after the value, or at its error. */
  get offset(): number {
    if (this.#wrongInString >= 0) return this.#wrongInString
    return this.#isComplete ? this.#at : endOfRun(this.#bytes, this.#at, IS_SPACE)
  }

  /** Whether the error at which the scan has stopped is that a value is nested too deeply. */
  get isTooDeep(): boolean {
    const byte = this.#bytes[this.offset]
    return (byte === OPEN_LIST || byte === OPEN_OBJECT) && this.#state <= FIRST_VALUE
  }

  get #isComplete(): boolean {
    return this.#state === AFTER_VALUE && this.#depth === 0
  }

  /** Scans about `length` more bytes. Returns whether the text is valid JSON, or undefined if it has not finished. */
  scan(length = this.#bytes.length): boolean | undefined {
    const stop = this.#run(this.#at + length)
    if (stop === 'paused') return undefined
    return stop === 'complete' && endOfRun(this.#bytes, this.#at, IS_SPACE) === this.#bytes.length
  }

  /**
   * Continues a value with its next chunk, or begins another after one is complete. No bytes are kept, so an error in
   * a number, a literal or an escape may go unnoticed if that token reaches the end of a chunk.
   */
  scanChunk(chunk: Buffer, from: number): ScanStop {
    const unfinished = this.#unfinished
    if (this.#isComplete && unfinished === undefined) {
      this.#state = VALUE
      this.padding = 0
    }
    this.#isChunked = true
    this.#unfinished = undefined
    this.#bytes = chunk
    this.#at = from
    if (unfinished === 'word') {
      this.#at = endOfRun(chunk, from, IS_OF_WORD)
      if (this.#at === chunk.length) this.#unfinished = 'word'
    } else if (unfinished !== undefined) {
      const kind = unfinished === 'escape' ? (chunk[from] as number) : 0
      if (kind !== 0) this.padding += kind === UNICODE_ESCAPE ? 5 : 1
      this.#at = this.#endOfString(IS_ESCAPE[kind] === 1 ? from + 1 : from)
      if (this.#at < 0) return 'invalid'
    }
    const stop = this.#run(chunk.length)
    return this.#unfinished === undefined ? stop : 'exhausted'
  }

  #run(pauseAt: number): ScanStop {
    const bytes = this.#bytes
    const { length } = bytes
    const open = this.#open
    const member = this.#member
    const { onMember, onToken } = this.#listener
    let state = this.#state
    let at = this.#at
    let depth = this.#depth
    let close = open[depth]
    let stop: ScanStop = 'complete'
    while (state !== AFTER_VALUE || depth > 0) {
      if (at >= length || at > pauseAt) {
        stop = at > pauseAt ? 'paused' : 'exhausted'
        break
      }
      let start = at
      let byte = bytes[at] as number
      if (byte <= SPACE) {
        start = this.#endOfSpace(at)
        if (start === length) {
          stop = 'exhausted'
          break
        }
        byte = bytes[start] as number
      }
      let end = start + 1
      let next = AFTER_VALUE
      if (
        byte === close &&
        (state === AFTER_VALUE || state === FIRST_VALUE || state === FIRST_NAME)
      ) {
        close = open[--depth]
      } else if (state <= FIRST_VALUE) {
        member.values++
        if (depth === 1) member.start = start
        if (byte === QUOTE) end = this.#endOfString(end)
        else if (byte !== OPEN_LIST && byte !== OPEN_OBJECT) end = this.#endOfWord(start)
        else if (depth > MAX_DEPTH) end = -1
        else {
          close = byte === OPEN_LIST ? CLOSE_LIST : CLOSE_OBJECT
          open[++depth] = close
          next = byte === OPEN_LIST ? FIRST_VALUE : FIRST_NAME
        }
      } else if (state <= FIRST_NAME) {
        end = byte === QUOTE ? this.#endOfString(end) : -1
        next = AFTER_NAME
        if (depth === 1) {
          member.nameStart = start
          member.nameEnd = end
          member.values = 0
        }
      } else if (byte === (state === AFTER_NAME ? COLON : COMMA)) {
        at = end
        state = state === AFTER_NAME || close === CLOSE_LIST ? VALUE : NAME
        continue
      } else end = -1
      if (end < 0) {
        stop = 'invalid'
        break
      }
      at = end
      state = next
      onToken?.(start, end)
      if (onMember !== undefined && depth === 1 && state === AFTER_VALUE && close === CLOSE_OBJECT)
        onMember({ ...member, end })
      // A separator usually follows at once, and taking it here saves a round of the loop.
      const separator = byteAt(bytes, at)
      if (state === AFTER_NAME && separator === COLON) {
        at++
        state = VALUE
      } else if (state === AFTER_VALUE && separator === COMMA && depth > 0) {
        at++
        state = close === CLOSE_LIST ? VALUE : NAME
        if (state === VALUE && byte < COLON && onToken === undefined)
          at = this.#endOfNumbers(at, pauseAt)
      }
    }
    this.#at = at
    this.#state = state
    this.#depth = depth
    return stop
  }

  /** Skips numbers that are each followed by a comma. This is much faster for long arrays of numbers. */
  #endOfNumbers(from: number, pauseAt: number): number {
    const bytes = this.#bytes
    let at = from
    let count = 0
    while (at < pauseAt) {
      const end = endOfNumber(bytes, at)
      if (end < 0 || byteAt(bytes, end) !== COMMA) break
      at = end + 1
      count++
    }
    this.#member.values += count
    return at
  }

  #endOfSpace(start: number): number {
    const bytes = this.#bytes
    let at = start
    for (; at < bytes.length; at++) {
      const byte = bytes[at] as number
      if (byte === SPACE) continue
      if (IS_SPACE[byte] === 0) break
      if (byte === LINE_FEED || byte === RETURN) this.#listener.onLineBreak?.(at)
    }
    this.padding += at - start
    return at
  }

  /** Returns the offset after a string, or -1. `from` is inside the string. */
  #endOfString(from: number): number {
    const bytes = this.#bytes
    const { length } = bytes
    let at = endOfPlain(bytes, from)
    while (at + 1 < length && bytes[at] === BACKSLASH) {
      const kind = bytes[at + 1] as number
      if (kind === UNICODE_ESCAPE) {
        const end = endOfRun(bytes, at + 2, IS_HEX)
        if (end < at + 6 && !(this.#isChunked && end === length)) break
        this.padding += 5
        at = Math.min(at + 6, length)
      } else if (IS_ESCAPE[kind] === 1) {
        this.padding++
        at += 2
      } else break
      at = endOfPlain(bytes, at)
    }
    if (at < length && bytes[at] === QUOTE) return at + 1
    if (this.#isChunked && (at === length || (at + 1 === length && bytes[at] === BACKSLASH))) {
      this.#unfinished = at === length ? 'string' : 'escape'
      return length
    }
    this.#wrongInString = at
    return -1
  }

  /** Returns the offset after a number, `true`, `false` or `null`, or -1 if there is none. */
  #endOfWord(start: number): number {
    const bytes = this.#bytes
    const end =
      (bytes[start] as number) > COLON ? endOfLiteral(bytes, start) : endOfNumber(bytes, start)
    if (end >= 0 && end < bytes.length && IS_OF_WORD[bytes[end] as number] === 0) return end
    if (!this.#isChunked) return end === bytes.length ? end : -1
    if (endOfRun(bytes, start, IS_OF_WORD) < bytes.length) return -1
    this.#unfinished = 'word'
    return bytes.length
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
    if (this.isTooDeep) return tooDeep(offsetOf(start))
    const found = describeStart(bytes.toString('utf8', start, start + 20))
    // If the text ends too early, point at its last character rather than past the trailing white space.
    const at = start === bytes.length ? this.#at : start
    return new InputError(`${found} where ${this.#expected()} is expected`, offsetOf(at))
  }

  #expected(): string {
    if (this.#state <= FIRST_VALUE) return 'a value'
    if (this.#state <= FIRST_NAME) return 'a name in double quotes'
    if (this.#state === AFTER_NAME) return "':'"
    const close = this.#open[this.#depth] as number
    return close === NOTHING_OPEN ? 'nothing more' : `',' or '${String.fromCharCode(close)}'`
  }
}

/** Whether a byte may be part of a number or a literal. */
export const isOfWord = (byte: number): boolean => IS_OF_WORD[byte] === 1

export function isJson(bytes: Buffer): boolean {
  return new JsonScanner(bytes).scan() === true && !isTooDeep(bytes)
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

function endOfLiteral(bytes: Buffer, start: number): number {
  const first = bytes[start]
  const word = first === TRUE[0] ? TRUE : first === FALSE[0] ? FALSE : NULL
  for (let at = 0; at < word.length; at++) if (byteAt(bytes, start + at) !== word[at]) return -1
  return start + word.length
}

/** Returns 0 past the end, because reading there would make V8 deoptimise the caller. */
const byteAt = (bytes: Buffer, at: number): number =>
  at < bytes.length ? (bytes[at] as number) : 0

function endOfNumber(bytes: Buffer, start: number): number {
  let at = byteAt(bytes, start) === MINUS ? start + 1 : start
  at = byteAt(bytes, at) === ZERO ? at + 1 : endOfDigits(bytes, at)
  if (at < 0 || byteAt(bytes, at) === COMMA) return at
  if (byteAt(bytes, at) === POINT) at = endOfDigits(bytes, at + 1)
  if (at < 0 || (byteAt(bytes, at) | LOWER_CASE) !== EXPONENT) return at
  const sign = byteAt(bytes, at + 1)
  return endOfDigits(bytes, sign === PLUS || sign === MINUS ? at + 2 : at + 1)
}

function endOfDigits(bytes: Buffer, start: number): number {
  let at = start
  while ((byteAt(bytes, at) - ZERO) >>> 0 < 10) at++
  return at > start ? at : -1
}

function describeStart(text: string): string {
  const found = /^(?:[\w.+-]+|.)/su.exec(text)?.[0]
  if (found === undefined) return 'the text ends'
  if (!/^[\p{Z}\p{C}]$/u.test(found)) return `there is ${stringifyJson(found)}`
  const code = (found.codePointAt(0) as number).toString(16).toUpperCase().padStart(4, '0')
  return `there is the character U+${code}, which is invisible,`
}
