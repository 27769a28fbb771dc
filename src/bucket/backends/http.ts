// An HTTP client whose requests report their progress, and resolve only with a complete response.
import http, { type ClientRequest, type IncomingHttpHeaders, type IncomingMessage } from 'node:http'
import https from 'node:https'
import type { TLSSocket } from 'node:tls'
import { messageOf } from '../../core/errors/describe.js'
import { now } from '../../core/loop/platform.js'
import { within } from '../../core/loop/time.js'
import type { ByteRange, ReadExtent } from './bucket.js'
import { ObjectTooLarge, Refusal, type RequestAttempt } from './retries.js'

export interface HttpRequest {
  readonly method: string
  readonly path: string
  readonly headers: http.OutgoingHttpHeaders
  readonly body: Uint8Array | undefined
  /** What to read of a successful response. */
  readonly extent: ReadExtent
}

export interface HttpResponse {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  readonly body: Buffer
}

/** S3 closes idle connections after a few seconds. Closing them first avoids sending a request on a closed one. */
const IDLE_MS = 4000
/**
 * A larger body is sent only after "100 Continue". If a server rejects a body midway, it may reset the connection, and
 * its error response is then lost.
 */
const SMALL_BODY_BYTES = 256 * 1024
/** How long to wait for "100 Continue", which some servers never send. */
const CONTINUE_MS = 1000
const PIECE_BYTES = 64 * 1024
/** The capacity of the system's send buffer. These bytes appear sent, but may take long to cross a slow network. */
const BUFFERED_BYTES = 4 * 1024 * 1024
/** Early writes only fill the send buffer. A write that completes after this time shows that the server is reading. */
const FILLING_MS = 500
const MAX_ERROR_BYTES = 64 * 1024

/** Keeps connections to one server alive. */
export class HttpClient {
  readonly #origin: string
  readonly #protocol: typeof http | typeof https
  readonly #agent: http.Agent

  constructor({ origin, protocol }: URL) {
    this.#origin = origin
    this.#protocol = protocol === 'https:' ? https : http
    this.#agent = new this.#protocol.Agent({ keepAlive: true, timeout: IDLE_MS })
  }

  async send(
    { body, extent, ...options }: HttpRequest,
    attempt: RequestAttempt,
  ): Promise<HttpResponse> {
    const { signal } = attempt
    signal.throwIfAborted()
    // Whatever broke the previous attempt's connection has probably broken the idle ones too.
    if (!attempt.isFirst) this.#closeIdle()
    const isLarge = body !== undefined && body.length > SMALL_BODY_BYTES
    const headers = { ...options.headers, ...(isLarge && { expect: '100-continue' }) }
    const agent = this.#agent
    const request = this.#protocol.request(this.#origin, { ...options, headers, agent, signal })
    try {
      const response = await new Promise<IncomingMessage>((resolve, reject) => {
        request.on('response', resolve).on('error', reject)
        if (isLarge) upload(request, body, attempt).catch(reject)
        else request.end(body)
      })
      const status = response.statusCode ?? 0
      const bytes = await (status < 300 ? download(response, extent, attempt) : errorBody(response))
      if (!request.writableEnded) request.destroy()
      return { status, headers: response.headers, body: bytes }
    } catch (error) {
      request.destroy()
      throw failureOf(error, request)
    }
  }

  #closeIdle(): void {
    for (const socket of Object.values(this.#agent.freeSockets).flat()) socket?.destroy()
  }

  close(): void {
    this.#agent.destroy()
  }
}

async function upload(
  request: ClientRequest,
  body: Uint8Array,
  attempt: RequestAttempt,
): Promise<void> {
  let isAnswered = false
  const invitation = new Promise<boolean>((resolve) => {
    request.once('continue', () => resolve(true)).once('close', () => resolve(false))
    request.once('response', () => {
      isAnswered = true
    })
  })
  request.flushHeaders()
  const isInvited = await within(CONTINUE_MS, invitation, false)
  const startedAt = now()
  for (let sent = 0; sent < body.length;) {
    if (isAnswered || request.destroyed) return
    const piece = body.subarray(sent, sent + PIECE_BYTES)
    sent += piece.length
    const error = await new Promise((resolve) =>
      sent < body.length ? request.write(piece, resolve) : request.end(piece, () => resolve(null)),
    )
    // The request reports the error itself.
    if (error) return
    if (!isInvited && now() - startedAt < FILLING_MS) continue
    attempt.progress(sent)
    attempt.allowFor(Math.min(sent, BUFFERED_BYTES))
  }
}

/** Reads the whole body. Node.js throws if the connection closes before the declared length or the last chunk. */
async function download(
  response: IncomingMessage,
  extent: ReadExtent,
  attempt: RequestAttempt,
): Promise<Buffer> {
  const isWhole = typeof extent === 'number'
  if (!isWhole && response.statusCode !== 206) return cutRange(response, extent, attempt)
  const maxBytes = isWhole ? extent : extent.length
  const tooLarge = (): Error =>
    isWhole
      ? new ObjectTooLarge(maxBytes)
      : new Error('the server did not send the requested range')
  const declared = Number(response.headers['content-length'] ?? 0)
  if (declared > maxBytes) throw tooLarge()
  const whole = declared > 0 ? Buffer.allocUnsafeSlow(declared) : undefined
  const chunks: Buffer[] = []
  let done = 0
  attempt.progress(0)
  for await (const chunk of response as AsyncIterable<Buffer>) {
    if (done + chunk.length > maxBytes) throw tooLarge()
    if (whole === undefined) chunks.push(chunk)
    else whole.set(chunk, done)
    done += chunk.length
    attempt.progress(done)
  }
  return whole?.subarray(0, done) ?? Buffer.concat(chunks)
}

/** Extracts a range from the response of a server that has ignored the `Range` header, and sends the whole object. */
async function cutRange(
  response: IncomingMessage,
  { offset, length }: ByteRange,
  attempt: RequestAttempt,
): Promise<Buffer> {
  const chunks: Buffer[] = []
  let done = 0
  attempt.progress(0)
  for await (const chunk of response as AsyncIterable<Buffer>) {
    if (done + chunk.length > offset)
      chunks.push(chunk.subarray(Math.max(offset - done, 0), offset + length - done))
    done += chunk.length
    attempt.progress(done)
    if (done > offset + length) break
  }
  return Buffer.concat(chunks)
}

async function errorBody(response: IncomingMessage): Promise<Buffer> {
  let body = Buffer.alloc(0)
  for await (const chunk of response as AsyncIterable<Buffer>) {
    body = Buffer.concat([body, chunk])
    if (body.length > MAX_ERROR_BYTES) break
  }
  return body
}

function failureOf(error: unknown, request: ClientRequest): Error {
  if (error instanceof ObjectTooLarge) return error
  const { code = '' } = error as NodeJS.ErrnoException
  if ((request.socket as TLSSocket | null)?.authorizationError) {
    const advice = "check the endpoint, or name a private authority's file in NODE_EXTRA_CA_CERTS"
    return new Refusal(`the server's certificate is not accepted (${code}): ${advice}`)
  }
  if (/wrong version number|packet length too long/.test(messageOf(error))) {
    return new Refusal('the server does not use TLS: check the port and scheme of the endpoint')
  }
  if (code === 'ECONNRESET' || code === 'EPIPE') return new Error('the connection was cut')
  // The error for a host with several addresses has no message.
  return new Error(messageOf(error) || code)
}
