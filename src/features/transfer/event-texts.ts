// Splits the bytes of a file into the texts of its events, which are consecutive JSON objects. An object may take one
// line, span several or share one, and arrays may enclose them.
import { InputError, offsetOfMember } from './json-text.js'
import { UnreadableInput } from './text.js'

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
/** One level for the event itself, plus the levels that a value may have. */
const MAX_DEPTH = 1001

const LINE_FEED = 0x0a
const RETURN = 0x0d
const SPACE = 0x20
const QUOTE = 0x22
const COMMA = 0x2c
const COLON = 0x3a
const BACKSLASH = 0x5c
const UNICODE_ESCAPE = 0x75
const OPEN_LIST = 0x5b
const CLOSE_LIST = 0x5d
const OPEN_OBJECT = 0x7b
const CLOSE_OBJECT = 0x7d

/** The first byte of a UTF-8 byte-order mark, which appears in the middle of concatenated files. */
const MARK = 0xef

/**
 * Finds where events start and end. It looks only at brackets and quotes, so that an error inside one event does not
 * affect the next. An unterminated event ends at the latest where the next one starts on a new line.
 */
class EventSplitter {
  #chunk: Buffer = Buffer.alloc(0)
  #done: EventText[] = []
  #line = 1
  #column = 1
  /** The offset in the chunk that `#line` and `#column` refer to. */
  #counted = 0
  #endsWithReturn = false
  /** How many arrays are open around the events, and the location of the outermost one. */
  #lists = 0
  #listAt: [line: number, column: number] = [1, 1]

  /** The current event: its bytes from earlier chunks, its start in this chunk, and its location. */
  readonly #parts: Buffer[] = []
  #length = 0
  /** How many of its bytes are white space, or only serve to escape others. */
  #padding = 0
  #start = -1
  #startAt: [line: number, column: number] = [1, 1]
  /** The current event's open brackets. */
  readonly #open = new Uint8Array(MAX_DEPTH + 1)
  #depth = 0
  #isString = false
  #isEscaped = false
  #isLineStart = false
  /** The current event's last byte that is not white space. */
  #last = 0

  /** The current line and column. */
  get location(): readonly [line: number, column: number] {
    return [this.#line, this.#column]
  }

  /** Takes the next chunk of the file, and returns the events that end in it. */
  push(chunk: Buffer): EventText[] {
    this.#chunk = chunk
    this.#counted = 0
    if (this.#start >= 0) this.#start = 0
    let at = 0
    while (at < chunk.length) at = this.#start < 0 ? this.#skip(at) : this.#read(at)
    if (this.#start >= 0) this.#keep(chunk.length)
    this.#count(chunk.length)
    this.#endsWithReturn = chunk.at(-1) === RETURN
    return this.#take()
  }

  /** Ends the input, and returns the last event if one was still open. */
  end(): EventText[] {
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

  #take(): EventText[] {
    const done = this.#done
    this.#done = []
    return done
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
        return at
      }
    }
    return chunk.length
  }

  /** Continues the current event. Returns the offset after it, or the end of the chunk. */
  #read(from: number): number {
    const chunk = this.#chunk
    const open = this.#open
    let depth = this.#depth
    let isString = this.#isString
    let isEscaped = this.#isEscaped
    let last = this.#last
    for (let at = from; at < chunk.length; at++) {
      const byte = chunk[at] as number
      if (isString) {
        // A JSON string cannot span lines, so this one is unterminated.
        if (byte === LINE_FEED || byte === RETURN) return this.#finish(at)
        if (isEscaped) {
          isEscaped = false
          this.#padding += byte === UNICODE_ESCAPE ? 5 : 1
        } else if (byte === BACKSLASH) isEscaped = true
        else if (byte === QUOTE) isString = false
        continue
      }
      if (byte <= SPACE) {
        if (depth === 0) return this.#finish(at)
        this.#padding++
        if (byte !== LINE_FEED && byte !== RETURN) continue
        this.#endLine(at)
        this.#isLineStart = true
        continue
      }
      if (this.#isLineStart) {
        const isItem = last === COMMA && open[depth - 1] === OPEN_LIST
        const isValue = isItem || last === COLON || last === OPEN_LIST
        if (byte === OPEN_OBJECT && !isValue) return this.#finish(at)
        this.#isLineStart = false
      }
      if (byte === QUOTE) isString = true
      else if (byte === OPEN_OBJECT || byte === OPEN_LIST) {
        // Stray text precedes this bracket, and is reported separately.
        if (depth === 0 && last !== 0) return this.#finish(at)
        if (depth === MAX_DEPTH) return this.#finish(at + 1)
        open[depth++] = byte
      } else if (byte === CLOSE_OBJECT || byte === CLOSE_LIST) {
        if (depth <= 1) return this.#finish(depth === 0 && last !== 0 ? at : at + 1)
        depth--
      } else if (byte === COMMA && depth === 0) return this.#finish(at)
      last = byte
    }
    this.#depth = depth
    this.#isString = isString
    this.#isEscaped = isEscaped
    this.#last = last
    return chunk.length
  }

  /** Ends the current event before `end`, and returns `end`. */
  #finish(end: number): number {
    this.#keep(end)
    const bytes = this.#parts.length === 1 ? (this.#parts[0] as Buffer) : Buffer.concat(this.#parts)
    if (bytes[0] === MARK && /^\ufeff+$/.test(bytes.toString('utf8'))) {
      // A byte-order mark is invisible, so it does not count towards the column.
      this.#count(end)
      this.#column = this.#startAt[1]
    } else this.#done.push(new EventText(bytes, ...this.#startAt))
    this.#parts.length = 0
    this.#length = 0
    this.#padding = 0
    this.#start = -1
    this.#depth = 0
    this.#isString = false
    this.#isEscaped = false
    this.#isLineStart = false
    this.#last = 0
    return end
  }

  #keep(end: number): void {
    const part = this.#chunk.subarray(this.#start, end)
    this.#length += part.length
    if (this.#length > MAX_BYTES || this.#length - this.#padding > MAX_CONTENT_BYTES) {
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
      if (((chunk[at] as number) & 0xc0) !== 0x80) this.#column++
    }
    this.#counted = end
  }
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
