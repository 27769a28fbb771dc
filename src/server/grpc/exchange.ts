// One call on its HTTP/2 stream: a request comes in, messages go out, and a status ends it.
import { constants, type ServerHttp2Stream } from 'node:http2'
import { overloaded } from '../../base/errors.js'
import type { AcceptGate } from '../../base/loop/accept-gate.js'
import { type MemoryBudget, Reservation } from '../../base/loop/memory-budget.js'
import { clearTimeout, setImmediate, setTimeout } from '../../base/platform.js'
import type { SessionReads, SessionRequest } from '../core/session-reads.js'
import { watchSender } from '../core/slow-sender.js'
import { type Limits, PIECE_BYTES } from './limits.js'
import { PREFIX_BYTES, Writer } from './protobuf.js'
import { GrpcError, grpcErrorOf, stopping, trailersOf } from './status.js'

const HEADERS = {
  ':status': 200,
  'content-type': 'application/grpc',
  'grpc-accept-encoding': 'identity',
}
const OK = { 'grpc-status': '0' }

/** Timers of Node.js fire at once beyond this. Such a deadline is left to the client. */
const LONGEST_TIMER_MS = 2 ** 31 - 1

/** What the calls of a service have in common. */
export interface Shared {
  readonly limits: Limits
  readonly memory: MemoryBudget
  readonly gate: AcceptGate
  /** Is set on a node. */
  readonly sessions?: SessionReads | undefined
  isStopping: boolean
}

export class Exchange {
  readonly shared: Shared
  /** Resolves when the stream is closed. */
  readonly closed: Promise<void>
  /** Is set on a node, for callers with a permission. */
  session: SessionRequest | undefined
  readonly #stream: ServerHttp2Stream
  readonly #reservation: Reservation
  #onStop: (() => void) | undefined
  #isOver = false
  #trailers: Record<string, string> = OK
  #aborter: AbortController | undefined
  #deadline: NodeJS.Timeout | undefined
  /** Runs while the server waits for the caller to send the request or take the response. */
  #timeout: NodeJS.Timeout | undefined
  /** Ends the wait for the request, or for a write. */
  #wake: (() => void) | undefined

  constructor(stream: ServerHttp2Stream, shared: Shared) {
    this.#reservation = new Reservation(shared.memory)
    this.#stream = stream
    this.shared = shared
    // A stream that fails is closed too, and nobody is left to notify.
    stream.on('error', () => {})
    this.closed = new Promise((resolve) => {
      stream.on('close', () => {
        this.#over()
        clearTimeout(this.#timeout)
        resolve()
      })
    })
  }

  /** Whether the status is settled, or the caller is gone. Nothing more is sent then. */
  get isOver(): boolean {
    return this.#isOver || this.#isGone
  }

  get #isGone(): boolean {
    return this.#stream.closed || this.#stream.destroyed
  }

  /** Is aborted when the call is over. It is made on demand, because appends need none. */
  get signal(): AbortSignal {
    this.#aborter ??= new AbortController()
    if (this.isOver) this.#aborter.abort(OVER)
    return this.#aborter.signal
  }

  endAfter(ms: number): void {
    if (ms > LONGEST_TIMER_MS) return
    const exceeded = (): void => {
      const message =
        'The deadline of the call has passed. An append may be stored: repeat it with the same ids.'
      this.fail(new GrpcError('DEADLINE_EXCEEDED', message))
    }
    if (ms === 0) exceeded()
    else this.#deadline = setTimeout(exceeded, Math.ceil(ms))
  }

  /** Says how many bytes the call holds now. Throws if all calls together would hold too many. */
  hold(bytes: number): void {
    if (this.isOver || this.#reservation.growTo(bytes)) return
    const problem =
      'Too many large requests and responses are in progress: call again after a pause.'
    throw overloaded(problem, this.shared.memory.used)
  }

  /** Returns what it holds to the budget. */
  release(): void {
    this.#reservation.release()
  }

  /** Returns the one message of the request, or undefined if the call is over before that. */
  async request(maxBytes: number, connection: { bytesRead: number }): Promise<Buffer | undefined> {
    if (this.isOver) return undefined
    const stream = this.#stream
    const arriving = new ArrivingMessage(maxBytes)
    this.#timeout = watchSender(connection, this.shared.limits, (message) =>
      this.fail(new GrpcError('DEADLINE_EXCEEDED', message)),
    )
    this.#onStop = () => this.fail(stopping())
    await new Promise<void>((resolve) => {
      this.#wake = resolve
      stream.on('end', resolve)
      stream.on('data', (chunk: Buffer) => {
        if (this.#isOver) return
        try {
          this.hold(arriving.add(chunk))
        } catch (error) {
          this.fail(error)
        }
      })
    })
    if (this.isOver) return undefined
    this.#onStop = undefined
    clearTimeout(this.#timeout)
    this.#timeout = undefined
    return arriving.whole()
  }

  /**
   * Sends messages, and resolves when the connection has taken them or the call is over. They go in pieces, because
   * Node.js refuses new streams on a connection that has much to write.
   */
  async send(bytes: Buffer): Promise<void> {
    for (let at = 0; at < bytes.length && !this.isOver; at += PIECE_BYTES) {
      this.#respond()
      await new Promise<void>((resolve) => {
        this.#wake = resolve
        this.#stream.write(bytes.subarray(at, at + PIECE_BYTES), () => resolve())
      })
      if (!this.isOver && !this.shared.isStopping) this.#timeout?.refresh()
    }
  }

  /** Sends the only message of the response, and ends the call with OK. */
  async answer(bytes: Buffer): Promise<void> {
    if (this.isOver) return
    this.#awaitCaller()
    const last = Math.max(0, bytes.length - PIECE_BYTES)
    if (last > 0) await this.send(bytes.subarray(0, last))
    if (this.isOver) return
    this.#over()
    this.#respond()
    this.#stream.end(bytes.subarray(last))
  }

  /** Ends the call with the status of an error, after what was sent. */
  fail(error: unknown): void {
    if (this.isOver) return
    this.#over()
    this.#trailers = trailersOf(grpcErrorOf(error))
    this.#awaitCaller()
    const stream = this.#stream
    if (stream.headersSent) stream.end()
    else this.#endWithHeaders({ ...HEADERS, ...this.session?.headers(), ...this.#trailers })
  }

  /** Ends a request that is no call with a status of HTTP. */
  refuse(status: number): void {
    if (this.isOver) return
    this.#over()
    this.#awaitCaller()
    const message = 'The server takes POST with the content type application/grpc.'
    const trailers = trailersOf(new GrpcError('UNIMPLEMENTED', message))
    this.#endWithHeaders({
      ':status': status,
      ...(status === 405 && { allow: 'POST' }),
      ...trailers,
    })
  }

  /** Says how a call without an end of its own ends when the server stops. Other calls are left to finish. */
  whenStopping(goodbye: () => void): void {
    if (this.shared.isStopping) goodbye()
    else this.#onStop = goodbye
  }

  stop(): void {
    if (this.#onStop !== undefined && !this.isOver) this.#onStop()
    else if (this.#timeout !== undefined) this.#awaitCaller()
  }

  #endWithHeaders(headers: Record<string, string | number>): void {
    const stream = this.#stream
    stream.respond(headers, { endStream: true })
    stream.resume()
    // A caller that is still sending is told to stop, once the status is on its way.
    if (!stream.readableEnded) setImmediate(() => stream.close())
  }

  #respond(): void {
    const stream = this.#stream
    if (stream.headersSent) return
    stream.respond(this.session ? { ...HEADERS, ...this.session.headers() } : HEADERS, {
      waitForTrailers: true,
    })
    stream.on('wantTrailers', () => {
      if (!this.#isGone) stream.sendTrailers(this.#trailers)
    })
  }

  /** A status cannot overtake messages, so the stream of a caller that does not take them is reset. */
  #awaitCaller(): void {
    clearTimeout(this.#timeout)
    this.#timeout = setTimeout(() => {
      this.#stream.close(constants.NGHTTP2_CANCEL)
      this.#stream.destroy()
    }, this.#timeoutMs)
  }

  get #timeoutMs(): number {
    const { limits, isStopping } = this.shared
    return isStopping ? limits.stoppingMs : limits.stallMs
  }

  #over(): void {
    this.#isOver = true
    clearTimeout(this.#deadline)
    this.#aborter?.abort(OVER)
    this.#wake?.()
  }
}

/** The reason of every abort. Nobody is told it, and making one for each would cost a stack trace. */
const OVER = new GrpcError('CANCELLED', 'The call is over.')

/** Collects the message of a request. Memory grows with the bytes that have come, not with the length that they claim. */
class ArrivingMessage {
  readonly #maxBytes: number
  readonly #writer = new Writer()
  /** The prefix, until it is whole. */
  #prefix: Buffer | undefined
  /** The length with the prefix, once it is known. */
  #length = Number.POSITIVE_INFINITY

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes
  }

  /** Returns the number of bytes so far. A chunk is copied, because it keeps all that was read with it in memory. */
  add(chunk: Buffer): number {
    const writer = this.#writer
    if (writer.length < PREFIX_BYTES) {
      const start = this.#prefix === undefined ? chunk : Buffer.concat([this.#prefix, chunk])
      if (start.length < PREFIX_BYTES) this.#prefix = start
      else this.#length = PREFIX_BYTES + this.#lengthIn(start)
    }
    if (writer.length + chunk.length > this.#length) {
      throw new GrpcError('INTERNAL', 'The request has more than one message: send exactly one.')
    }
    writer.raw(chunk)
    return writer.length
  }

  whole(): Buffer {
    if (this.#writer.length === this.#length) return this.#writer.take().subarray(PREFIX_BYTES)
    throw new GrpcError('INTERNAL', 'The request ends before its message does: send a whole one.')
  }

  #lengthIn(prefix: Buffer): number {
    if (prefix[0] !== 0) {
      const message =
        'The message is marked as compressed, without a grpc-encoding: turn compression off.'
      throw new GrpcError('INTERNAL', message)
    }
    const length = prefix.readUInt32BE(1)
    if (length <= this.#maxBytes) return length
    const message = `The request has ${length} bytes, over the limit of ${this.#maxBytes}: send less in one call.`
    throw new GrpcError('RESOURCE_EXHAUSTED', message)
  }
}
