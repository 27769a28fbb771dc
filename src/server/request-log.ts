// Logs requests and refusals. A line names the route, never the URL or a header, which may have personal data or a token.
import type { ServerHttp2Stream } from 'node:http2'
import type { Logger } from '../base/logger.js'
import { now } from '../base/platform.js'
import type { Caller } from './core/access.js'
import type { Connection } from './core/connection.js'

const REFUSALS = { http: [401, 403], grpc: [7, 16] }
const GRPC_CANCELLED = 1
const GRPC_METHOD = /^\/[\w.]{1,80}\/[A-Za-z]{1,40}$/

interface Request {
  readonly connection: Connection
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

  /** Logs a call when it ends. */
  grpc(request: Request, stream: ServerHttp2Stream): void {
    stream.once('close', () => {
      const status = (stream.sentTrailers ?? stream.sentHeaders)?.['grpc-status']
      this.#log('grpc', request, Number(status ?? GRPC_CANCELLED))
    })
  }

  #log(
    protocol: 'http' | 'grpc',
    { connection, caller, route: given, start }: Request,
    status: number,
  ): void {
    const isRefused = REFUSALS[protocol].includes(status)
    if (!isRefused && !this.#logger.isEnabled('debug')) return
    const route = protocol === 'http' || GRPC_METHOD.test(given) ? given : 'other'
    const fields = { protocol, route, status, address: connection.address, by: caller?.tokenName }
    if (isRefused) this.#logger.log('warn', 'refused', { ...fields, message: caller?.reason })
    else this.#logger.log('debug', 'request', { ...fields, ms: Math.round(now() - start) })
  }
}
