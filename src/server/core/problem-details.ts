// Converts errors into HTTP responses with problem details (RFC 9457).
import { STATUS_CODES } from 'node:http'
import type { Socket } from 'node:net'
import { type ErrorCode, TetralogError, withArgumentNamed } from '../../core/errors/errors.js'
import { warn } from '../../core/health/warnings.js'
import { setTimeout, stringifyJson } from '../../core/loop/platform.js'

/** The codes of the library, and those that only HTTP has. */
type Code =
  ErrorCode | 'ERR_NOT_FOUND' | 'ERR_METHOD_NOT_ALLOWED' | 'ERR_TIMEOUT' | 'ERR_KEY_REUSED'

export const PROBLEM_TYPE = 'application/problem+json'

/** How long a client that is still sending gets to read its error. Closing while bytes arrive would reset the connection. */
export const LINGER_MS = 2000

/** The HTTP status of each error code. All other codes become 500. */
const STATUS: { readonly [C in ErrorCode]?: number } = {
  ERR_INVALID_ARGUMENT: 400,
  ERR_FORBIDDEN: 403,
  ERR_WRONG_EXPECTED_VERSION: 409,
  ERR_CONDITION_FAILED: 409,
  ERR_ID_CONFLICT: 409,
  ERR_POSITION_AHEAD: 409,
  ERR_CHECKPOINT_DIVERGED: 409,
  ERR_HISTORY_HIDDEN: 409,
  ERR_CONSUMER_RUNNING: 409,
  ERR_NOT_PARKED: 409,
  ERR_READ_ONLY: 409,
  ERR_KEY: 409,
  ERR_LIMIT_EXCEEDED: 413,
  ERR_OVERLOADED: 503,
  ERR_LOCKED: 503,
  ERR_UNREACHABLE: 503,
  ERR_JOURNAL: 503,
  ERR_BUCKET: 503,
  ERR_POISONED: 503,
  ERR_CLOSED: 503,
  ERR_DISK_FULL: 507,
}

/** A message may quote a name from the request, which can have any length. */
const clipped = (text: string): string => (text.length > 2000 ? `${text.slice(0, 2000)}…` : text)

export class HttpError extends Error {
  readonly status: number
  readonly code: Code
  readonly headers: Record<string, string> = { 'content-type': PROBLEM_TYPE }
  readonly #fields: object

  constructor(status: number, code: Code, detail: string, fields: object = {}) {
    super(clipped(detail))
    this.status = status
    this.code = code
    this.#fields = fields
    if (status === 401) this.headers['www-authenticate'] = 'Bearer realm="tetralog"'
    if (status === 503) this.headers['retry-after'] = '1'
  }

  get body(): string {
    const { status, code, message: detail } = this
    const retryable = status === 503 || status === 408
    const common = { title: STATUS_CODES[status], status, code, detail, written: false, retryable }
    return `${stringifyJson({ ...common, ...this.#fields })}\n`
  }
}

export function stopping(): HttpError {
  return new HttpError(503, 'ERR_CLOSED', 'The server is stopping: try again, or another one.')
}

export function tooMany(what: string, limit: number): HttpError {
  const detail = `The server is at its limit of ${what}: try again later.`
  return new HttpError(503, 'ERR_OVERLOADED', detail, { limit })
}

/** HTTP callers pass no options object. They use parameters and body members of the same names. */
const httpNameOf = (argument: string): string => argument.replace(/^(?:options|filter|index)\./, '')

export function httpErrorOf(error: unknown, method: string): HttpError {
  if (error instanceof HttpError) return error
  if (!(error instanceof TetralogError)) {
    warn('TETRALOG_BUG', `A request failed: ${(error as Error)?.stack ?? error}`)
    const detail = 'The server failed unexpectedly: see its standard error for the cause.'
    return new HttpError(500, 'ERR_INTERNAL', detail, {
      written: method === 'GET' || method === 'HEAD' ? false : 'unknown',
    })
  }
  const { code, path: _, ...fields } = error as TetralogError & { path?: string }
  const status = code === 'ERR_LIMIT_EXCEEDED' && method !== 'POST' ? 400 : (STATUS[code] ?? 500)
  return new HttpError(status, code, withArgumentNamed(error, httpNameOf), {
    ...fields,
    ...('argument' in error && { argument: clipped(httpNameOf(error.argument)) }),
    retryable: error.retryable || code === 'ERR_CLOSED',
  })
}

/** Writes an error response directly to an HTTP/1 socket, where Node.js provides no response object, and closes the socket. */
export function refuseSocket(socket: Socket, { status, headers, body }: HttpError): void {
  if (!socket.writable) return
  const all = { ...headers, 'content-length': Buffer.byteLength(body), connection: 'close' }
  const lines = Object.entries(all).map(([name, value]) => `${name}: ${value}\r\n`)
  socket.end(`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${lines.join('')}\r\n${body}`)
  socket.resume()
  setTimeout(() => socket.destroy(), LINGER_MS).unref()
}
