// Every call of every protocol passes through the dispatcher, which routes it, authorises its caller, enforces the limits, and
// records it in the metrics and the request log.

import type { IncomingMessage, ServerResponse } from 'node:http'
import {
  Http2ServerRequest,
  Http2ServerResponse,
  type IncomingHttpHeaders,
  type ServerHttp2Stream,
} from 'node:http2'
import type { Socket } from 'node:net'
import { forbiddenIfLimited } from '../core/errors/errors.js'
import { now } from '../core/loop/platform.js'
import { demand, type Permission } from '../core/permissions.js'
import { kurrentServices } from '../kurrent/methods.js'
import { MemoryBudget } from '../remote/rpc/memory-budget.js'
import type { PayloadSchemas } from '../schemas/payloads/payload-schemas.js'
import type { Store } from '../store.js'
import type { AcceptGate } from './core/accept-gate.js'
import type { Access, Caller } from './core/access.js'
import { Admission } from './core/admission.js'
import type { ServerConnection } from './core/connection.js'
import type { Limits } from './core/limits.js'
import type { Responder } from './core/port.js'
import { HttpError, httpErrorOf, refuseSocket } from './core/problem-details.js'
import { inNameOf, RestrictedStores } from './core/restricted-store.js'
import { SESSION_HEADER, SessionReads } from './core/session-reads.js'
import { EVENTFOLD } from './eventfold/methods.js'
import { LIMITS as GRPC_LIMITS } from './grpc/limits.js'
import { GrpcService } from './grpc/service.js'
import type { HttpContext } from './http/context.js'
import { preflightHeaders } from './http/cors.js'
import { HttpExchange } from './http/exchange.js'
import { Followers } from './http/followers.js'
import { Metrics } from './http/metrics.js'
import { readParameters, refusePreconditions } from './http/parameters.js'
import type { Route } from './http/route.js'
import { findRoute, LINK } from './http/routes.js'
import type { Logger } from './program/logger.js'
import type { ListenSettings } from './program/options.js'
import { RequestLog } from './request-log.js'
import { RpcService } from './rpc-service.js'

const GRPC_UNAVAILABLE = 14

const ignore = (): void => {}

export interface DispatchSettings extends ListenSettings {
  readonly logger?: Logger | undefined
  /** The store must have been opened with the same schemas. */
  readonly payloadSchemas?: PayloadSchemas | undefined
}

export class Dispatcher implements Responder {
  readonly #shared: HttpContext
  readonly #grpc: GrpcService
  readonly #rpc: RpcService
  readonly #gate: AcceptGate
  readonly #sessions: SessionReads | undefined
  readonly #admission: Admission
  readonly #stores: RestrictedStores
  readonly #log: RequestLog | undefined
  readonly #stop = new AbortController()

  constructor(
    store: Store,
    access: Access,
    limits: Limits,
    gate: AcceptGate,
    connections: () => number,
    { vaultPort, name, origins, anonymous, logger, payloadSchemas }: DispatchSettings,
  ) {
    const memory: MemoryBudget = new MemoryBudget(limits.allBodyBytes, (level) => {
      const fields = { bytes: memory.used, limit: memory.limit }
      logger?.log(level === 'normal' ? 'info' : 'warn', `memory-${level}`, fields)
    })
    this.#gate = gate
    const sessions = SessionReads.of(store)
    this.#sessions = sessions
    const kurrent = kurrentServices((limited) => this.#stores.of(limited), !anonymous)
    this.#grpc = new GrpcService([EVENTFOLD, ...kurrent], {
      limits: GRPC_LIMITS,
      memory,
      gate,
      sessions,
    })
    this.#rpc = new RpcService(store, gate, memory, payloadSchemas, vaultPort)
    this.#log = logger && new RequestLog(logger)
    this.#stores = new RestrictedStores(store)
    const { signal: stopping } = this.#stop
    this.#admission = new Admission(access, limits, stopping, (limit) => metrics.refused(limit))
    const metrics: Metrics = new Metrics(this.#admission.load, memory, connections)
    this.#shared = {
      name,
      origins,
      access,
      limits,
      memory,
      metrics,
      stopping,
      followers: new Followers(),
      whole: store,
      vaultPort,
    }
  }

  request(connection: ServerConnection, request: IncomingMessage, response: ServerResponse): void {
    void this.#answer(connection, new HttpExchange(request, response, connection, this.#shared))
  }

  stream(
    connection: ServerConnection,
    stream: ServerHttp2Stream,
    headers: IncomingHttpHeaders,
    rawHeaders: string[],
  ): void {
    if (headers['content-type']?.startsWith('application/grpc')) {
      void this.#callGrpc(connection, stream, headers)
      return
    }
    const request = new Http2ServerRequest(stream, headers, {}, rawHeaders)
    const exchange = new HttpExchange(
      request,
      new Http2ServerResponse(stream),
      connection,
      this.#shared,
    )
    void this.#answer(connection, exchange)
  }

  webSocket(
    connection: ServerConnection,
    request: IncomingMessage,
    socket: Socket,
    head: Buffer,
  ): void {
    void this.#acceptRpc(connection, request, socket, head)
  }

  cutRevoked(): void {
    this.#admission.cutRevoked()
  }

  resetStreams(): void {
    this.#admission.resetStreams()
  }

  /** Refuses further calls, and ends streams. */
  async close(): Promise<void> {
    this.#stop.abort()
    this.#shared.followers.endAll()
    await Promise.all([this.#grpc.close(), this.#rpc.close()])
  }

  async #acceptRpc(
    connection: ServerConnection,
    request: IncomingMessage,
    socket: Socket,
    head: Buffer,
  ): Promise<void> {
    const { method = '', url = '', headers } = request
    const credentials = { method, headers, isHttp2: false }
    const start = now()
    let caller: Caller | undefined
    let status = 101
    try {
      if (findRoute(method, url).route !== LINK) {
        throw new HttpError(404, 'ERR_NOT_FOUND', 'The only WebSocket is at /link.')
      }
      caller =
        this.#shared.access.callerOf(credentials) ??
        (await this.#admission.verify(connection, credentials))
      if (socket.destroyed) return
      const right = authorize(caller, LINK) as Permission
      const cut = (): void => connection.cut()
      const { share, release } = this.#admission.admit(
        connection,
        'streams',
        credentials,
        caller,
        cut,
      )
      connection.begin(release)
      this.#rpc.upgrade(request, socket, head, {
        store: inNameOf(this.#stores.of(caller.restriction), caller),
        right,
        share,
        address: connection.address,
        onForbidden: (route) => this.#log?.forbidden('rpc', { connection, caller, route, start }),
      })
    } catch (error) {
      const refusal = httpErrorOf(error, 'GET')
      status = refusal.status
      refuseSocket(socket, refusal)
    }
    this.#log?.http({ connection, caller, route: 'GET /link', start }, status)
  }

  async #answer(connection: ServerConnection, exchange: HttpExchange): Promise<void> {
    const shared = this.#shared
    const start = now()
    let release: (() => void) | undefined
    let name = 'other'
    let caller: Caller | undefined
    let isStream = false
    let isWorking = true
    let isOver = false
    // A call keeps its slot until its work is done too. Otherwise callers could pile up work by disconnecting.
    const settle = (): void => {
      if (isWorking || !isOver) return
      release?.()
      exchange.releaseBody()
      shared.metrics.answered(name, exchange.status, isStream ? undefined : now() - start)
      this.#log?.http({ connection, caller, route: name, start }, exchange.status)
    }
    exchange.onClose(
      connection.begin(() => {
        exchange.abandon()
        isOver = true
        settle()
      }),
    )
    try {
      const preflight =
        exchange.method === 'OPTIONS' && preflightHeaders(shared.origins, exchange.headers)
      if (preflight) return exchange.send(204, '', preflight)
      const { route, path, inPath, search } = findRoute(exchange.method, exchange.url)
      name = `${route.method} ${route.path}`
      isStream = route.isStream?.(exchange) ?? false
      caller =
        shared.access.callerOf(exchange) ?? (await this.#admission.verify(connection, exchange))
      const right = authorize(caller, route)
      const authorized = route.right === null ? undefined : caller
      // Health checks and metrics bypass the limits, because restarting a server for being busy only overloads the others.
      if (!route.isProbe) {
        const pool = isStream ? 'streams' : 'requests'
        const cut = (): void => exchange.cut()
        const admitted = this.#admission.admit(connection, pool, exchange, authorized, cut)
        release = admitted.release
        exchange.share = admitted.share
        if (this.#gate.isClosed && connection.isReused) await this.#gate.opened()
      }
      const isLimited = caller.restriction !== undefined
      if (route.right !== null)
        exchange.session = this.#sessions?.begin(exchange.headers[SESSION_HEADER], isLimited)
      refusePreconditions(route, exchange.headers)
      const parameters = readParameters(route, inPath, search)
      const store = this.#stores.of(authorized?.restriction)
      if (!exchange.isAbandoned)
        await route.answer({
          ...shared,
          store,
          exchange,
          right,
          isLimited,
          tokenName: caller.tokenName,
          reason: caller.reason,
          path,
          parameters,
        })
    } catch (error) {
      if (!exchange.isAbandoned) exchange.refuse(httpErrorOf(error, exchange.method))
    } finally {
      if (connection.isSurplus) connection.leave()
      isWorking = false
      settle()
    }
  }

  async #callGrpc(
    connection: ServerConnection,
    stream: ServerHttp2Stream,
    headers: IncomingHttpHeaders,
  ): Promise<void> {
    const credentials = { method: 'POST', headers, isHttp2: true }
    try {
      const caller = this.#grpc.isPublic(headers)
        ? undefined
        : (this.#shared.access.callerOf(credentials) ??
          (await this.#admission.verify(connection, credentials)))
      if (stream.destroyed) return
      const onForbidden = this.#log?.grpc(
        { connection, caller, route: headers[':path'] ?? '', start: now() },
        stream,
      )
      const { right, reason, restriction } = caller ?? {}
      const store = this.#stores.of(restriction)
      const cut = (present?: Caller): void => this.#grpc.cut(stream, present)
      const { share, release } = this.#admission.admit(
        connection,
        'streams',
        credentials,
        caller,
        cut,
      )
      stream.once('close', connection.begin(ignore))
      const known = { right, reason, restriction, store, share, connection, onForbidden }
      void this.#grpc.handle(stream, headers, known).then(release)
    } catch (error) {
      if (stream.destroyed || stream.closed || stream.headersSent) return void stream.destroy()
      const refusal = {
        ':status': 200,
        'content-type': 'application/grpc',
        'grpc-status': GRPC_UNAVAILABLE,
        'grpc-message': encodeURIComponent(httpErrorOf(error, 'POST').message),
      }
      stream.respond(refusal, { endStream: true })
      stream.resume()
      if (connection.isSurplus) connection.leave()
    }
  }
}

/** Returns the caller's permission, or throws if the caller may not use the route. */
function authorize(
  { right, restriction, reason = '', isForeign, isTokenExpired }: Caller,
  route: Route,
): Permission | undefined {
  const { right: needed, method, path } = route
  if (isForeign && (needed !== null || method !== 'GET')) {
    throw new HttpError(403, 'ERR_FORBIDDEN', reason, { needed: needed ?? undefined })
  }
  if (needed === null) return right
  if (right === undefined)
    throw new HttpError(401, 'ERR_FORBIDDEN', reason, { needed, isTokenExpired })
  demand(right, needed, `${method} ${path}`)
  if (restriction !== undefined && !route.allowsLimited)
    throw forbiddenIfLimited(`${method} ${path}`, needed)
  return right
}
