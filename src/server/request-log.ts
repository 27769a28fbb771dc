// Logs requests and refusals. A line names the route, never the URL or a header, which may have personal data or a token.
import type { ServerHttp2Stream } from 'node:http2'
import { now } from '../core/loop/platform.js'
import type { Caller } from './core/access.js'
import type { ServerConnection } from './core/connection.js'
import type { Logger } from './program/logger.js'

/** The first status is that of an insufficient token. RPC has none of its own, and takes HTTP's. */
const REFUSALS = { http: [403, 401], grpc: [7, 16], rpc: [403] }
type Protocol = keyof typeof REFUSALS

const GRPC_CANCELLED = 1
const GRPC_METHOD = /^\/[\w.]{1,80}\/[A-Za-z]{1,40}$/

interface Request {
  readonly connection: ServerConnection
  readonly caller: Caller | undefined
  readonly route: string
  readonly start: number
}

export class RequestLog {
  readonly #logger: Logger

  constructor(logger: Logger) {
    this.#logger = logger
  }

  http(request: Request, status: number): void {
    this.#log('http', request, status)
  }

  /** Logs a refusal inside a connection or a streaming call, whose own status does not show it. */
  forbidden(protocol: Protocol, request: Request): void {
    this.#log(protocol, request, REFUSALS[protocol][0] as number)
  }

  /** Logs a call when it ends. Returns the function that logs a refusal of one of its requests. */
  grpc(request: Request, stream: ServerHttp2Stream): () => void {
    stream.once('close', () => {
      const status = (stream.sentTrailers ?? stream.sentHeaders)?.['grpc-status']
      this.#log('grpc', request, Number(status ?? GRPC_CANCELLED))
    })
    return () => this.forbidden('grpc', request)
  }

  #log(
    protocol: Protocol,
    { connection, caller, route: given, start }: Request,
    status: number,
  ): void {
    const isRefused = REFUSALS[protocol].includes(status)
    if (!isRefused && !this.#logger.isEnabled('debug')) return
    const route = protocol !== 'grpc' || GRPC_METHOD.test(given) ? given : 'other'
    const fields = { protocol, route, status, address: connection.address, by: caller?.tokenName }
    if (isRefused) this.#logger.log('warn', 'refused', { ...fields, message: caller?.reason })
    else this.#logger.log('debug', 'request', { ...fields, ms: Math.round(now() - start) })
  }
}
