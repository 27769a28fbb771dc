// A command's output. It chooses between text and JSON, escapes control characters on a terminal, and stops the command when
// its output is closed.
import { Writable } from 'node:stream'
import { outputIsClosed } from '../core/addon/binding.js'
import { printable, printableLines } from '../core/errors/printable.js'
import { now, setInterval, stringifyJson } from '../core/loop/platform.js'
import type { Progress } from '../types/index.js'

/** The reader of the output has closed it, as `head` does. */
export class OutputClosed extends Error {}

/** The output cannot be written, for example because the disk is full. */
export class OutputFailed extends Error {}

/** The streams of a process. */
export interface StandardStreams {
  readonly stdin: NodeJS.ReadStream
  readonly stdout: NodeJS.WriteStream
  readonly stderr: NodeJS.WriteStream
}

// Output is buffered up to this many characters.
const BUFFER_LENGTH = 64 * 1024
const REPORT_MS = 200
const POLL_MS = 200

export class Terminal {
  /** Whether to print text for people, rather than JSON. */
  readonly isTable: boolean
  readonly width: number
  readonly streams: StandardStreams
  readonly #stop: AbortController
  #buffer = ''
  #reportedAt = 0
  #hasProgress = false

  constructor(
    streams: StandardStreams,
    stop: AbortController,
    flags: { json?: boolean; table?: boolean },
  ) {
    const { stdout } = streams
    this.streams = streams
    this.#stop = stop
    this.isTable = flags.table ?? (flags.json === true ? false : stdout.isTTY === true)
    // Some terminals report a width of 0.
    this.width = stdout.columns || (stdout.isTTY ? 80 : 120)
    stdout.on('error', (error) => this.#fail(error))
  }

  /** Returns stdout as a stream, for a command whose only effect is its output. */
  output(): NodeJS.WritableStream {
    this.stopWhenOutputCloses()
    const { stdout } = this.streams
    if (!stdout.isTTY) return stdout
    const write = async (chunk: Buffer): Promise<void> => {
      this.#buffer += printableLines(chunk.toString())
      await this.flush()
    }
    return new Writable({
      write: (chunk, _, done) => void write(chunk).then(() => done(), done),
    })
  }

  /**
   * Stops the command when its output is closed, as by `| head`, even while it has nothing to print. Only commands that change
   * nothing may call this.
   */
  stopWhenOutputCloses(): void {
    // A stream that a test substitutes has no file descriptor.
    if ((this.streams.stdout as { fd?: number }).fd !== 1) return
    const check = (): void => {
      if (outputIsClosed()) this.#stop.abort(new OutputClosed())
    }
    setInterval(check, POLL_MS).unref()
  }

  #fail(error: NodeJS.ErrnoException): void {
    const isClosed = error.code === 'EPIPE'
    const message = `the output cannot be written: ${error.message}`
    this.#stop.abort(isClosed ? new OutputClosed() : new OutputFailed(message, { cause: error }))
  }

  /** Prints JSON, or text that is already escaped. The output is buffered until `flush()`, or until the buffer is full. */
  async line(text: string): Promise<void> {
    this.#buffer += `${this.streams.stdout.isTTY ? printableLines(text) : text}\n`
    if (this.#buffer.length >= BUFFER_LENGTH) await this.flush()
  }

  /** Prints a line for people. Control characters are escaped, because it may quote stored names and values. */
  text(text: string): Promise<void> {
    return this.line(printable(text))
  }

  /** Prints a result: `text` for people, or `result` as JSON for programs. */
  result(text: string, result: unknown): Promise<void> {
    return this.isTable ? this.text(text) : this.line(stringifyJson(result))
  }

  async flush(): Promise<void> {
    const { signal } = this.#stop
    signal.throwIfAborted()
    const text = this.#buffer
    this.#buffer = ''
    if (text === '') return
    this.clearProgress()
    await new Promise<void>((resolve) => {
      const end = (): void => {
        signal.removeEventListener('abort', end)
        resolve()
      }
      signal.addEventListener('abort', end)
      this.streams.stdout.write(text, (error) => {
        if (error) this.#fail(error)
        end()
      })
    })
    signal.throwIfAborted()
  }

  /** Prints a message on stderr, so that it does not mix with the data on stdout. */
  note(text: string): void {
    this.clearProgress()
    this.streams.stderr.write(`${printable(text)}\n`)
  }

  /** Shows the progress of long work, if stderr is a terminal. */
  readonly progress = ({ events, bytes, share }: Progress): void => {
    if (this.streams.stderr.isTTY !== true || now() - this.#reportedAt < REPORT_MS) return
    this.#reportedAt = now()
    this.#hasProgress = true
    const done = share > 0 ? `${Math.floor(share * 100)} %, ` : ''
    const count = events === undefined ? '' : `${counted(events, 'event', 'events')}, `
    this.streams.stderr.write(`\r\x1b[K${done}${count}${size(bytes)}`)
  }

  clearProgress(): void {
    if (this.#hasProgress) this.streams.stderr.write('\r\x1b[K')
    this.#hasProgress = false
  }
}

/** Formats a number with thousands separators. */
export function grouped(count: number): string {
  return count.toLocaleString('en')
}

/** Formats a number with its noun, as in `1 event is` and `2 events are`. */
export function counted(count: number, one: string, several: string): string {
  return `${grouped(count)} ${count === 1 ? one : several}`
}

export function eventsOfEntities(count: {
  readonly events: number
  readonly entities: number
}): string {
  return `${counted(count.events, 'event', 'events')} of ${counted(count.entities, 'entity', 'entities')}`
}

export function size(bytes: number): string {
  if (bytes === 1) return '1 byte'
  const units = ['bytes', 'KiB', 'MiB', 'GiB', 'TiB']
  const nth = bytes < 1024 ? 0 : Math.min(units.length - 1, Math.floor(Math.log2(bytes) / 10))
  const value = bytes / 1024 ** nth
  return `${nth === 0 ? value : value.toFixed(1)} ${units[nth]}`
}
