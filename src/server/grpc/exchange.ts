// One gRPC call on its HTTP/2 stream. It reads the requests, sends the responses, and ends the call with a status.
import {
  constants,
  type IncomingHttpHeaders,
  type ServerHttp2Session,
  type ServerHttp2Stream,
} from 'node:http2'
import { overloaded } from '../../core/errors/errors.js'
import { clearTimeout, setImmediate, setTimeout } from '../../core/loop/platform.js'
import { resultBudget } from '../../core/loop/turn-budget.js'
import type { Permission } from '../../core/permissions.js'
import { type ReadTurns, readInTurns } from '../../core/read/read-turns.js'
import { type MemoryBudget, Reservation, SMALL_CALL_BYTES } from '../../remote/rpc/memory-budget.js'
import type { Share } from '../../remote/rpc/share.js'
import type { AcceptGate } from '../core/accept-gate.js'
import type { Restriction } from '../core/restriction.js'
import type { SessionReads, SessionRequest } from '../core/session-reads.js'
import { watchSender } from '../core/slow-sender.js'
import { cutShort, Frames } from './frames.js'
import { type GrpcLimits, PIECE_BYTES } from './limits.js'
import { GrpcError, grpcErrorOf, stopping, trailersOf } from './status.js'

const HEADERS = {
  ':status': 200,
  'content-type': 'application/grpc',
  'grpc-accept-encoding': 'identity',
}
const OK = { 'grpc-status': '0' }

/** Node.js fires longer timers immediately, so a later deadline is left for the client to enforce. */
const LONGEST_TIMER_MS = 2 ** 31 - 1

/** What the calls of a service have in common. */
export interface GrpcContext {
  readonly limits: GrpcLimits
  readonly memory: MemoryBudget
  readonly gate: AcceptGate
  /** Set on a cluster node. */
  readonly sessions?: SessionReads | undefined
  isStopping: boolean
}

export class GrpcExchange {
  readonly shared: GrpcContext
  readonly headers: IncomingHttpHeaders
  /** The caller's permission, if its token was checked. */
  right: Permission | undefined
  /** Set if the caller's token is limited. */
  restriction: Restriction | undefined
  /** Logs a refusal. A method calls it when it denies one request of a streaming call without ending the call. */
  onForbidden: (() => void) | undefined
  /** Resolves when the stream is closed. */
  readonly closed: Promise<void>
  /** Set on a cluster node, for authenticated callers. */
  session: SessionRequest | undefined
  readonly #stream: ServerHttp2Stream
  readonly #share: Share | undefined
  readonly #reservation: Reservation
  /** The bytes that the method holds in memory, and the bytes of requests that it has not read yet. */
  #held = 0
  #unread = 0
  #onStop: (() => void) | undefined
  #isOver = false
  /** Set once `prompt()` has looked at the request, so that it looks again after the next part. */
  #promptsAgain = false
  #trailers: Record<string, string> = OK
  #aborter: AbortController | undefined
  #deadline: NodeJS.Timeout | undefined
  /** Runs while the server waits for the caller to send the request or take the response. */
  #timeout: NodeJS.Timeout | undefined
  /** Ends the wait for the request, or for a write. */
  #wake: (() => void) | undefined
  /** Ends the wait for the next of many requests, during which the call may write. */
  #wakeReader: (() => void) | undefined

  constructor(
    stream: ServerHttp2Stream,
    headers: IncomingHttpHeaders,
    shared: GrpcContext,
    share?: Share,
  ) {
    this.headers = headers
    this.#share = share
    this.#reservation = new Reservation(shared.memory, share)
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

  /** Whether the call has its final status, or the caller has disconnected. Nothing more is sent after that. */
  get isOver(): boolean {
    return this.#isOver || this.#isGone
  }

  get #isGone(): boolean {
    return this.#stream.closed || this.#stream.destroyed
  }

  /** The caller's address. */
  get peer(): string {
    const socket = this.#isGone ? undefined : this.#stream.session?.socket
    return socket === undefined ? '' : `${socket.remoteAddress}:${socket.remotePort}`
  }

  /** The turns of the call's token. */
  get turns(): ReadTurns | undefined {
    return this.#share?.turns
  }

  /** Aborts when the call is over. It is created lazily, because appends do not need it. */
  get signal(): AbortSignal {
    if (this.#aborter === undefined) {
      this.#aborter = new AbortController()
      readInTurns(this.#aborter.signal, this.turns)
    }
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

  /** Sets the number of bytes that the call holds in memory. Throws if that would exceed the server's memory budget. */
  hold(bytes: number): void {
    this.#reserve(bytes, this.#unread)
  }

  #reserve(held: number, unread: number): void {
    if (this.isOver) return
    if (this.#reservation.growTo(held + unread)) {
      this.#reservation.setTo(held + unread)
      this.#held = held
      this.#unread = unread
      return
    }
    const problem =
      'Too many large requests and responses are in progress: call again after a pause.'
    throw overloaded(problem, this.shared.memory.used)
  }

  /** Returns the call's memory to the budget. */
  release(): void {
    this.#reservation.release()
  }

  /**
   * Sends a frame whenever the request has arrived only in part. A client that uses Nagle's algorithm would otherwise hold back the
   * rest for 40 ms, until TCP's delayed acknowledgement. The frame must not be one that the client answers, such as PING, because
   * its next call would then wait for the acknowledgement of that answer. Clients ignore an ALTSVC that offers nothing.
   */
  prompt(): void {
    this.#promptsAgain = false
    setImmediate(() => {
      this.#promptsAgain = true
      const { readableEnded, id } = this.#stream
      const session = this.#stream.session as ServerHttp2Session | undefined
      if (!readableEnded && !this.isOver && session?.destroyed === false)
        session.altsvc('clear', id as number)
    })
  }

  /** Returns the one message of the request, or undefined if the call is over before that. */
  async request(maxBytes: number, connection: { bytesRead: number }): Promise<Buffer | undefined> {
    if (this.isOver) return undefined
    const stream = this.#stream
    const frames = new Frames(maxBytes)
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
          frames.add(chunk)
          if (frames.surplus > 0)
            throw new GrpcError(
              'INTERNAL',
              'The request has more than one message: send exactly one.',
            )
          this.hold(frames.length)
          if (this.#promptsAgain) this.prompt()
        } catch (error) {
          this.fail(error)
        }
      })
    })
    if (this.isOver) return undefined
    this.#onStop = undefined
    clearTimeout(this.#timeout)
    this.#timeout = undefined
    const message = frames.take()
    if (message === undefined) throw cutShort()
    return message
  }

  /**
   * Yields the messages of a streamed request, and pauses the sender while too many are unread. It throws if the call ends
   * first, so that a partial request is never mistaken for a complete one.
   */
  async *requests(
    maxBytes: number,
    connection: { bytesRead: number },
  ): AsyncGenerator<Buffer, void> {
    const stream = this.#stream
    const { limits } = this.shared
    const frames = new Frames(maxBytes)
    const regulate = (): void => {
      const isFull = frames.surplus > limits.readAheadBytes
      if (isFull) stream.pause()
      else if (stream.isPaused()) stream.resume()
      // Node.js still buffers up to one flow-control window for a paused stream.
      this.#reserve(this.#held, frames.length + (isFull ? limits.windowBytes : 0))
    }
    stream.on('end', () => this.#wakeReader?.())
    stream.on('data', (chunk: Buffer) => {
      if (this.#isOver) return
      try {
        frames.add(chunk)
        regulate()
        this.#wakeReader?.()
      } catch (error) {
        this.fail(error)
      }
    })
    // Such a call may be idle for hours, but not while it holds memory that others need.
    const watch = watchSender(connection, limits, (message) => {
      // While a write is pending, the held memory is waiting for the caller to read, so it does not indicate a slow sender.
      const held = stream.writableLength > 0 ? 0 : this.#held
      if (held + this.#unread > SMALL_CALL_BYTES)
        this.fail(new GrpcError('DEADLINE_EXCEEDED', message))
    })
    void this.closed.then(() => clearTimeout(watch))
    this.#onStop ??= () => {
      if (!stream.readableEnded) this.fail(stopping())
    }
    // What a caller has sent before it disconnected still counts, such as its last acknowledgements.
    while (this.#trailers === OK) {
      const message = frames.take()
      if (message !== undefined) {
        regulate()
        yield message
        if (resultBudget.isSpent()) await resultBudget.nextTurn(this.turns)
      } else if (this.isOver) break
      else if (stream.readableEnded) {
        if (frames.length > 0) throw cutShort()
        // A client in Node.js that cancels ends its stream just before it resets it.
        await new Promise<void>((resolve) => setImmediate(resolve))
        if (!this.isOver) return clearTimeout(watch)
      } else {
        await new Promise<void>((resolve) => {
          this.#wakeReader = resolve
        })
      }
    }
    throw OVER
  }

  /**
   * Sends messages, and resolves when the connection has accepted them or the call is over. They are written in pieces, because
   * Node.js refuses new streams on a connection with much unsent data.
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

  /** Sends the last messages of the response, and ends the call with OK. */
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

  /** Rejects a request that is not a gRPC call, with an HTTP status. */
  refuse(status: number): void {
    if (this.isOver) return
    this.#over()
    this.#awaitCaller()
    const message = 'The server accepts only POST with the content type application/grpc.'
    const trailers = trailersOf(new GrpcError('UNIMPLEMENTED', message))
    this.#endWithHeaders({
      ':status': status,
      ...(status === 405 && { allow: 'POST' }),
      ...trailers,
    })
  }

  /** Registers how an open-ended call, such as a subscription, ends when the server stops. Other calls are left to finish. */
  whenStopping(onStop: () => void): void {
    if (this.shared.isStopping) onStop()
    else this.#onStop = onStop
  }

  stop(): void {
    if (this.#onStop !== undefined && !this.isOver) this.#onStop()
    else if (this.#timeout !== undefined) this.#awaitCaller()
  }

  #endWithHeaders(headers: Record<string, string | number>): void {
    this.#stream.respond(headers, { endStream: true })
    this.#stopSender()
  }

  /** Asks a caller that is still sending to stop, once the status is on its way. */
  #stopSender(): void {
    const stream = this.#stream
    stream.resume()
    if (!stream.readableEnded) setImmediate(() => stream.close())
  }

  #respond(): void {
    const stream = this.#stream
    if (stream.headersSent) return
    stream.respond(this.session ? { ...HEADERS, ...this.session.headers() } : HEADERS, {
      waitForTrailers: true,
    })
    stream.on('wantTrailers', () => {
      if (this.#isGone) return
      stream.sendTrailers(this.#trailers)
      this.#stopSender()
    })
  }

  /**
   * Resets the stream if the caller does not read in time. A status would not reach it, because it cannot overtake pending
   * messages.
   */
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
    this.#wakeReader?.()
  }
}

/** The reason of every abort. It is never reported, and making one for each would cost a stack trace. */
const OVER = new GrpcError('CANCELLED', 'The call is over.')
