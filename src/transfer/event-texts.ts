// Splits the bytes of a file into the texts of its events, which are consecutive JSON objects. An object may take one
// line, span several or share one, and arrays may enclose them.

import { InputError } from '../core/codec/input-error.js'
import { findMistake, isOfWord, JsonScanner } from '../core/codec/json-scanner.js'
import { MAX_GAP_BYTES } from './gzip.js'
import { offsetOfMember } from './json-text.js'
import { LONG_GAP, UnreadableInput } from './text.js'

/** Where an event of an import comes from. */
export interface ImportOrigin {
  /** Its approximate size in bytes. */
  readonly size: number
  /** Adds the location in the source to an error in this event. */
  locate(mistake: InputError): LocatedInputError
}

/**
 * An error with its line and column, counted from 1. For an event that was passed as an object, the line is its number,
 * and the column is 0.
 */
export class LocatedInputError extends InputError {
  readonly line: number
  readonly column: number

  constructor(message: string, line: number, column: number) {
    super(message)
    this.line = line
    this.column = column
  }
}

/** The bytes of one event, and the location where they start. */
export class EventText implements ImportOrigin {
  readonly bytes: Buffer
  readonly line: number
  readonly column: number

  constructor(bytes: Buffer, line: number, column: number) {
    this.bytes = bytes
    this.line = line
    this.column = column
  }

  get size(): number {
    return this.bytes.length
  }

  locate({ message, at }: InputError): LocatedInputError {
    // Decoding so much text could exhaust the heap.
    if (this.size > MAX_CONTENT_BYTES) return new LocatedInputError(message, this.line, this.column)
    const text = this.bytes.toString('utf8')
    const before = text.slice(0, typeof at === 'number' ? at : offsetOfMember(text, at))
    let { line, column } = this
    for (let offset = 0; offset < before.length; offset++) {
      const unit = before.charCodeAt(offset)
      column = unit === LINE_FEED || unit === RETURN ? 1 : column + 1
      if (unit === RETURN || (unit === LINE_FEED && before.charCodeAt(offset - 1) !== RETURN))
        line++
    }
    return new LocatedInputError(message, line, column)
  }
}

// More than the largest event needs, even if its whole payload is written with escapes.
const MAX_BYTES = 384 * 1024 * 1024
/** The same without white space and with each escape as one byte: room for 48 MiB in base64 with line breaks. */
const MAX_CONTENT_BYTES = 68 * 1024 * 1024
/** How many bytes from an error on are kept, so that its message can quote them. */
const QUOTED_BYTES = 32

const LINE_FEED = 0x0a
const RETURN = 0x0d
const SPACE = 0x20
const COMMA = 0x2c
const OPEN_LIST = 0x5b
const CLOSE_LIST = 0x5d
const OPEN_OBJECT = 0x7b

/** U+FEFF, which is a byte-order mark at the start of a file, and appears between the events of concatenated files. */
const MARK = Buffer.from('\ufeff')

const isContinuation = (byte: number): boolean => (byte & 0xc0) === 0x80

/**
 * Finds where events start and end. An invalid event ends shortly after its error, and is returned like any other, so
 * that the caller can describe it. Nothing after it is read.
 */
class EventSplitter {
  readonly #scanner = new JsonScanner(Buffer.alloc(0), { onLineBreak: (at) => this.#endLine(at) })
  #chunk: Buffer = Buffer.alloc(0)
  #done: EventText[] = []
  #line = 1
  #column = 1
  /** The offset in the chunk that `#line` and `#column` refer to. */
  #counted = 0
  #endsWithReturn = false
  /** How many bytes have been skipped since the last event. */
  #gap = 0
  /** How many arrays are open around the events, and the location of the outermost one. */
  #lists = 0
  #listAt: [line: number, column: number] = [1, 1]

  /** The current event: its bytes from earlier chunks, its start in this chunk, and its location. */
  readonly #parts: Buffer[] = []
  #length = 0
  #start = -1
  #startAt: [line: number, column: number] = [1, 1]
  /** How many more bytes belong to the current event, once it is known not to be JSON. */
  #wanted: number | undefined
  #invalid: EventText | undefined

  /** The current line and column. */
  get location(): readonly [line: number, column: number] {
    return [this.#line, this.#column]
  }

  /** Takes the next chunk of the file, and returns the events that end in it. */
  push(chunk: Buffer): EventText[] {
    this.#refuseInvalid()
    this.#chunk = chunk
    this.#counted = 0
    if (this.#start >= 0) this.#start = 0
    let at = 0
    while (at < chunk.length && this.#invalid === undefined) {
      if (this.#start < 0) at = this.#skipGap(at)
      else at = this.#wanted === undefined ? this.#read(at) : this.#readInvalid(at, this.#wanted)
    }
    if (this.#start >= 0) this.#keep(chunk.length)
    this.#count(chunk.length)
    this.#endsWithReturn = chunk.at(-1) === RETURN
    return this.#take()
  }

  /** Ends the input, and returns the last event if one was still open. */
  end(): EventText[] {
    this.#refuseInvalid()
    if (this.#start >= 0) {
      this.#start = 0
      this.#finish(0)
    } else if (this.#lists > 0) {
      const problem =
        'the list has no end: the file is not complete, or a quote or bracket is missing'
      throw new LocatedInputError(problem, ...this.#listAt)
    }
    return this.#take()
  }

  #refuseInvalid(): void {
    if (this.#invalid !== undefined) throw this.#invalid.locate(findMistake(this.#invalid.bytes))
  }

  #take(): EventText[] {
    const done = this.#done
    this.#done = []
    return done
  }

  #skipGap(from: number): number {
    const end = this.#skip(from)
    this.#gap += end - from
    if (this.#gap > MAX_GAP_BYTES) throw new LocatedInputError(LONG_GAP, ...this.location)
    return end
  }

  /** Skips the bytes between events. Returns the offset of the next event, or the end of the chunk. */
  #skip(from: number): number {
    const chunk = this.#chunk
    for (let at = from; at < chunk.length; at++) {
      const byte = chunk[at] as number
      if (byte === LINE_FEED || byte === RETURN) this.#endLine(at)
      else if (byte === OPEN_LIST) {
        this.#count(at)
        if (this.#lists++ === 0) this.#listAt = [this.#line, this.#column]
      } else if (byte === CLOSE_LIST && this.#lists > 0) this.#lists--
      else if (byte > SPACE && byte !== COMMA) {
        this.#count(at)
        this.#start = at
        this.#startAt = [this.#line, this.#column]
        if (byte === MARK[0]) this.#wanted = 1
        return at
      }
    }
    return chunk.length
  }

  /** Continues the current event. Returns the offset after it, or the end of the chunk. */
  #read(from: number): number {
    const chunk = this.#chunk
    const stop = this.#scanner.scanChunk(chunk, from)
    if (stop === 'exhausted') return chunk.length
    const end = this.#scanner.offset
    if (stop === 'complete') return this.#finish(end)
    this.#count(end)
    // An event that is unterminated ends where the next one starts a line.
    const isNext = chunk[end] === OPEN_OBJECT && this.#column === 1 && !this.#scanner.isTooDeep
    this.#wanted = isNext ? 0 : QUOTED_BYTES
    return end
  }

  /** Takes the wanted bytes, in whole characters and words, and at most to the end of the line. */
  #readInvalid(from: number, wanted: number): number {
    const chunk = this.#chunk
    for (let at = from; at < chunk.length; at++) {
      const byte = chunk[at] as number
      const isEnough = at - from >= wanted && !isContinuation(byte) && !isOfWord(byte)
      if (isEnough || byte === LINE_FEED || byte === RETURN) return this.#finish(at)
    }
    this.#wanted = wanted - (chunk.length - from)
    return chunk.length
  }

  /** Ends the current event before `end`, and returns `end`. */
  #finish(end: number): number {
    this.#keep(end)
    const bytes = this.#parts.length === 1 ? (this.#parts[0] as Buffer) : Buffer.concat(this.#parts)
    if (this.#wanted !== undefined && bytes.equals(MARK)) {
      // It is invisible, so it does not count towards the column.
      this.#count(end)
      this.#column = this.#startAt[1]
    } else {
      const event = new EventText(bytes, ...this.#startAt)
      this.#done.push(event)
      this.#gap = 0
      if (this.#wanted !== undefined) this.#invalid = event
    }
    this.#parts.length = 0
    this.#length = 0
    this.#start = -1
    this.#wanted = undefined
    return end
  }

  #keep(end: number): void {
    const part = this.#chunk.subarray(this.#start, end)
    this.#length += part.length
    if (this.#length > MAX_BYTES || this.#length - this.#scanner.padding > MAX_CONTENT_BYTES) {
      throw new LocatedInputError(
        'this event is too large, because a payload and its metadata may have 48 MiB together',
        ...this.#startAt,
      )
    }
    this.#parts.push(part)
  }

  #endLine(at: number): void {
    const isSecond =
      this.#chunk[at] === LINE_FEED &&
      (at === 0 ? this.#endsWithReturn : this.#chunk[at - 1] === RETURN)
    if (!isSecond) this.#line++
    this.#column = 1
    this.#counted = at + 1
  }

  /** Advances the column to an offset in the chunk, counting characters rather than bytes. */
  #count(end: number): void {
    const chunk = this.#chunk
    for (let at = this.#counted; at < end; at++) {
      if (!isContinuation(chunk[at] as number)) this.#column++
    }
    this.#counted = end
  }
}

/** Returns the events of a short text in UTF-8. */
export function eventTextsIn(bytes: Buffer): EventText[] {
  const splitter = new EventSplitter()
  return splitter.push(bytes).concat(splitter.end())
}

/** A stream may yield a whole file as one chunk. */
const PIECE_BYTES = 256 * 1024

/** Yields the events of a text in UTF-8, in one array for each piece. */
export async function* eventTextsOf(
  chunks: AsyncIterable<Buffer>,
): AsyncGenerator<EventText[], void> {
  const splitter = new EventSplitter()
  try {
    for await (const chunk of chunks)
      for (let at = 0; at < chunk.length; at += PIECE_BYTES)
        yield splitter.push(chunk.subarray(at, at + PIECE_BYTES))
  } catch (error) {
    throw error instanceof UnreadableInput
      ? new LocatedInputError(error.message, ...splitter.location)
      : error
  }
  yield splitter.end()
}
