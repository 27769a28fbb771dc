// One HTTP request and its response, with the same interface for HTTP/1 and HTTP/2.

import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from 'node:http'
import type { Http2ServerRequest, Http2ServerResponse, ServerHttp2Stream } from 'node:http2'
import {
  clearInterval,
  clearTimeout,
  now,
  random,
  setTimeout,
  stringifyJson,
  wait,
} from '../../core/loop/platform.js'
import { type ReadTurns, readInTurns } from '../../core/read/read-turns.js'
import { Reservation, SMALL_CALL_BYTES } from '../../remote/rpc/memory-budget.js'
import type { Share } from '../../remote/rpc/share.js'
import type { ServerConnection } from '../core/connection.js'
import { HttpError, LINGER_MS, tooMany } from '../core/problem-details.js'
import type { SessionRequest } from '../core/session-reads.js'
import { watchSender } from '../core/slow-sender.js'
import type { HttpContext } from './context.js'
import { corsHeaders } from './cors.js'

type Headers = Readonly<Record<string, string | number>>

/** Default headers, which keep browsers from running stored data as a page, and caches from keeping it. */
const DEFAULT_HEADERS: Headers = {
  'cache-control': 'no-store',
  'content-security-policy': "default-src 'none'; frame-ancestors 'none'",
}

/** The size of one write. A client must read this much within `stallMs`. */
export const SLICE_BYTES = 64 * 1024

/** The chunks of a body are joined in groups of this size, because a tiny chunk has far more overhead than content. */
const JOINED_CHUNKS = 1024

const ROOM_CHECK_MS = 100

/** The status that metrics show for a request whose client disconnected before the response. */
const ABANDONED = 499

export class HttpExchange {
  readonly method: string
  readonly url: string
  readonly headers: IncomingHttpHeaders
  readonly isHttp2: boolean
  status = ABANDONED
  /** Whether the client has disconnected, or the response was aborted. */
  isAbandoned = false
  /** The length of the request's body, once it has been read. */
  bodyBytes = 0
  /** Set on a cluster node, for authenticated callers. */
  session: SessionRequest | undefined
  // The HTTP/2 classes of Node.js have all the methods of these types that are used here.
  readonly #request: IncomingMessage
  readonly #response: ServerResponse
  readonly #stream: ServerHttp2Stream | undefined
  readonly #connection: ServerConnection
  readonly #shared: HttpContext
  readonly #reservation: Reservation
  #abandoned: AbortController | undefined
  /** Callbacks that end the waits for the body and for a slow client. An `AbortSignal` would be slow to create for each request. */
  readonly #endWaits = new Set<() => void>()
  #share: Share | undefined
  #awaitsContinue: boolean
  #lastWait: NodeJS.Timeout | undefined

  constructor(
    request: IncomingMessage | Http2ServerRequest,
    response: ServerResponse | Http2ServerResponse,
    connection: ServerConnection,
    shared: HttpContext,
  ) {
    this.method = request.method ?? ''
    this.url = request.url ?? ''
    this.headers = request.headers
    this.#stream = 'stream' in request ? request.stream : undefined
    this.isHttp2 = this.#stream !== undefined
    this.#request = request as IncomingMessage
    this.#response = response as ServerResponse
    this.#connection = connection
    this.#shared = shared
    this.#reservation = new Reservation(shared.memory)
    this.#awaitsContinue = request.headers.expect?.toLowerCase() === '100-continue'
  }

  /** Charges the call's memory and reads to its token. It must be set before the call uses either. */
  set share(share: Share) {
    this.#share = share
    this.#reservation.holder = share
  }

  /** The turns of the call's token. */
  get turns(): ReadTurns | undefined {
    return this.#share?.turns
  }

  /** Aborts when the response is abandoned. */
  get signal(): AbortSignal {
    if (this.#abandoned === undefined) {
      this.#abandoned = new AbortController()
      readInTurns(this.#abandoned.signal, this.turns)
    }
    if (this.isAbandoned) this.#abandoned.abort(null)
    return this.#abandoned.signal
  }

  get hasBegun(): boolean {
    return this.status !== ABANDONED
  }

  onClose(listener: () => void): void {
    ;(this.#stream ?? this.#response).once('close', listener)
  }

  abandon(): void {
    this.isAbandoned = true
    clearTimeout(this.#lastWait)
    // Passing a reason avoids creating an AbortError for every request.
    this.#abandoned?.abort(null)
    for (const end of this.#endWaits) end()
  }

  /** Aborts the response, so that the client can tell that it is incomplete. */
  cut(): void {
    this.abandon()
    if (this.#stream === undefined) this.#request.socket.destroy()
    else this.#stream.destroy(new Error('The answer was cut.'))
  }

  /** Throws unless both the limit and the server's memory budget allow a body of this length. */
  countBody(length: number, limit = this.#shared.limits.bodyBytes): void {
    const { memory, metrics } = this.#shared
    if (length > limit) throw this.#tooLarge(length, limit)
    if (this.#reservation.growTo(length)) return
    metrics.refused('bodies')
    throw tooMany(`${memory.limit} bytes in bodies`, memory.limit)
  }

  #tooLarge(actual: number, limit: number): HttpError {
    this.#shared.metrics.refused('body')
    const detail = `The body has more than ${limit} bytes: send less at once.`
    return new HttpError(413, 'ERR_LIMIT_EXCEEDED', detail, { argument: 'body', limit, actual })
  }

  /** Reads the whole body. It counts against the server's memory budget until `releaseBody()`. */
  async body(limit = this.#shared.limits.bodyBytes): Promise<Buffer> {
    const { limits, metrics } = this.#shared
    const waits = this.#endWaits
    const request = this.#request
    const announced = Number(this.headers['content-length'] ?? 0)
    if (announced > limit) throw this.#tooLarge(announced, limit)
    if ((this.headers['content-encoding'] ?? 'identity') !== 'identity') {
      const detail = 'The body must not be compressed: send it without Content-Encoding.'
      throw new HttpError(415, 'ERR_INVALID_ARGUMENT', detail, { argument: 'Content-Encoding' })
    }
    if (this.#awaitsContinue) this.#response.writeContinue()
    this.#awaitsContinue = false
    return new Promise((resolve, reject) => {
      const chunks: Buffer[] = []
      let joined = 0
      let length = 0
      const pace = watchSender(this.#connection, limits, (detail) => {
        metrics.refused('slow_sender')
        fail(new HttpError(408, 'ERR_TIMEOUT', detail))
      })
      const take = (chunk: Buffer): void => {
        length += chunk.length
        if (chunks.push(chunk) - joined === JOINED_CHUNKS) {
          chunks.push(Buffer.concat(chunks.splice(joined++)))
        }
        try {
          this.countBody(length, limit)
        } catch (error) {
          fail(error)
        }
      }
      const stop = (): void => {
        clearInterval(pace)
        request.off('data', take).off('end', end)
        waits.delete(fail)
      }
      const fail = (reason?: unknown): void => {
        stop()
        this.releaseBody()
        reject(reason)
      }
      const end = (): void => {
        // Over HTTP/2, an aborted body also emits 'end', and half of an NDJSON body would look complete.
        if (this.#stream?.closed || this.#stream?.aborted) return void this.abandon()
        stop()
        this.bodyBytes = length
        resolve(Buffer.concat(chunks.splice(0)))
      }
      request.on('data', take).on('end', end)
      waits.add(fail)
    })
  }

  releaseBody(): void {
    this.#reservation.release()
  }

  /** Whether the memory budget has room for a write of this size. */
  hasRoomFor(bytes: number): boolean {
    return this.#reservation.fits(bytes)
  }

  /** Waits until the memory budget has room, or the response is abandoned. The caller should hold nothing large meanwhile. */
  async untilRoomFor(bytes: number): Promise<void> {
    const { limits, metrics, memory } = this.#shared
    for (const end = now() + limits.stallMs; !this.hasRoomFor(bytes) && !this.isAbandoned;) {
      if (now() > end) {
        metrics.refused('bodies')
        throw tooMany(`${memory.limit} bytes in bodies`, memory.limit)
      }
      // Jitter keeps the waiting responses from all reading at the same moment.
      await wait(ROOM_CHECK_MS * (0.5 + random()))
    }
  }

  json(status: number, value: unknown, headers?: Headers): void {
    const type = { 'content-type': 'application/json' }
    this.send(status, `${stringifyJson(value)}\n`, { ...type, ...headers })
  }

  /** Sends an error response, or aborts the response if it has already begun. */
  refuse({ status, body, headers }: HttpError): void {
    if (this.hasBegun) this.cut()
    else this.send(status, body, headers)
  }

  /** Sends a complete response. */
  send(status: number, body: string | Buffer, headers: Headers): void {
    if (this.isAbandoned) return
    const request = this.#request
    const length =
      status === 204 || status === 304 ? undefined : { 'content-length': Buffer.byteLength(body) }
    const hasBody =
      Number(this.headers['content-length']) > 0 || this.headers['transfer-encoding'] !== undefined
    const stream = this.#stream
    const isSending = stream
      ? !stream.endAfterHeaders && !stream.state.remoteClose
      : hasBody && !request.complete
    if (!isSending) {
      this.begin(status, { ...headers, ...length })
      this.end(body)
      return
    }
    // Discard the rest of the request for a while, so that the client gets to read the response.
    request.resume()
    if (stream !== undefined) {
      this.begin(status, { ...headers, ...length })
      this.#response.end(body)
      this.#lastWait = setTimeout(() => stream.destroy(), LINGER_MS)
      return
    }
    this.begin(status, { ...headers, ...length, connection: 'close' })
    if (this.#awaitsContinue) return void this.end(body)
    this.#response.write(body)
    request.once('end', () => this.end())
    this.#lastWait = setTimeout(() => this.cut(), LINGER_MS)
  }

  /** Sends the headers of a response that is written in parts. */
  begin(status: number, headers: Headers): void {
    this.status = status
    // A body that nobody reads would fill the window of its stream.
    if (this.#stream?.endAfterHeaders === false) this.#request.resume()
    const isLast = this.#shared.stopping.aborted && !this.isHttp2
    this.#response.writeHead(status, {
      'x-content-type-options': 'nosniff',
      ...DEFAULT_HEADERS,
      ...this.session?.headers(),
      ...headers,
      ...corsHeaders(this.#shared.origins, this.headers),
      ...(isLast && { connection: 'close' }),
    })
  }

  /**
   * Writes part of the response. Returns undefined if the connection has accepted it at once. A promise resolves when it has, or
   * when the response is abandoned, which happens if the client stalls. Until then a large part counts against the server's
   * memory budget.
   */
  write(part: string | Buffer): Promise<void> | undefined {
    const bytes = typeof part === 'string' ? Buffer.from(part) : part
    if (bytes.length <= SMALL_CALL_BYTES) return this.#write(bytes)
    const reservation = new Reservation(this.#shared.memory, this.#share)
    reservation.setTo(bytes.length)
    return Promise.resolve(this.#write(bytes)).finally(() => reservation.release())
  }

  #write(bytes: Buffer): Promise<void> | undefined {
    for (let at = 0; at < bytes.length && !this.isAbandoned; at += SLICE_BYTES) {
      const slice = bytes.length > SLICE_BYTES ? bytes.subarray(at, at + SLICE_BYTES) : bytes
      if (!this.#response.write(slice))
        return this.#drained().then(() => this.#write(bytes.subarray(at + SLICE_BYTES)))
    }
    return undefined
  }

  #drained(): Promise<void> {
    const { limits, metrics } = this.#shared
    const waits = this.#endWaits
    return new Promise((resolve) => {
      const stalled = setTimeout(() => {
        metrics.refused('slow_reader')
        this.cut()
      }, limits.stallMs)
      const goOn = (): void => {
        clearTimeout(stalled)
        this.#response.off('drain', goOn)
        waits.delete(goOn)
        resolve()
      }
      this.#response.on('drain', goOn)
      waits.add(goOn)
    })
  }

  end(last: string | Buffer = ''): void {
    if (this.isAbandoned) return
    clearTimeout(this.#lastWait)
    if (last.length === 0) this.#response.end()
    else this.#response.end(last)
    if (this.isHttp2 || !this.#response.writableFinished)
      this.#lastWait = setTimeout(() => this.cut(), this.#shared.limits.stallMs)
  }
}
