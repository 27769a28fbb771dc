// Dispatches each call: routes it, authorizes its caller, enforces the limits, and counts it.

import type { IncomingMessage, ServerResponse } from 'node:http'
import {
  Http2ServerRequest,
  Http2ServerResponse,
  type IncomingHttpHeaders,
  type ServerHttp2Stream,
} from 'node:http2'
import type { Socket } from 'node:net'
import type { AcceptGate } from '../base/loop/accept-gate.js'
import { MemoryBudget } from '../base/loop/memory-budget.js'
import { demand, PERMISSIONS, type Permission } from '../base/permissions.js'
import { now } from '../base/platform.js'
import type { Store } from '../store.js'
import type { Access, Caller, Credentials } from './core/access.js'
import type { Connection } from './core/connection.js'
import type { Limits } from './core/limits.js'
import type { Responder } from './core/port.js'
import { HttpError, httpErrorOf, refuseSocket, stopping, tooMany } from './core/problem.js'
import { SESSION_HEADER, SessionReads } from './core/session-reads.js'
import { EVENTFOLD } from './eventfold/methods.js'
import { LIMITS as GRPC_LIMITS } from './grpc/limits.js'
import { GrpcService } from './grpc/service.js'
import { Exchange } from './http/exchange.js'
import { Followers } from './http/followers.js'
import { Metrics } from './http/metrics.js'
import { readParameters, refusePreconditions } from './http/parameters.js'
import type { Load, Route, Shared } from './http/route.js'
import { findRoute, LINK } from './http/routes.js'
import { RpcService } from './rpc-service.js'

const GRPC_UNAVAILABLE = 14

const ignore = (): void => {}

/** A call under way that has a permission. */
interface AuthorizedCall {
  readonly asking: Credentials
  /** The caller's permission. */
  readonly right: Permission
  cut(): void
}

export class Dispatcher implements Responder {
  readonly #shared: Shared
  readonly #grpc: GrpcService
  readonly #link: RpcService
  readonly #gate: AcceptGate
  readonly #sessions: SessionReads | undefined
  readonly #granted = new Set<AuthorizedCall>()
  readonly #stop = new AbortController()

  constructor(
    store: Store,
    access: Access,
    limits: Limits,
    gate: AcceptGate,
    connections: () => number,
    erasures: Shared['erasures'],
  ) {
    const memory = new MemoryBudget(limits.allBodyBytes)
    this.#gate = gate
    const sessions = SessionReads.of(store)
    this.#sessions = sessions
    this.#grpc = new GrpcService(store, [EVENTFOLD], {
      limits: GRPC_LIMITS,
      memory,
      gate,
      sessions,
    })
    this.#link = new RpcService(store, gate, memory)
    const load = { requests: 0, streams: 0, anonymous: 0 }
    const metrics = new Metrics(load, memory, connections)
    const { signal: stopping } = this.#stop
    this.#shared = {
      store,
      access,
      limits,
      load,
      memory,
      metrics,
      stopping,
      followers: new Followers(),
      erasures,
    }
  }

  request(connection: Connection, request: IncomingMessage, response: ServerResponse): void {
    void this.#answer(connection, new Exchange(request, response, connection, this.#shared))
  }

  stream(
    connection: Connection,
    stream: ServerHttp2Stream,
    headers: IncomingHttpHeaders,
    rawHeaders: string[],
  ): void {
    if (headers['content-type']?.startsWith('application/grpc')) {
      this.#callGrpc(connection, stream, headers)
      return
    }
    const request = new Http2ServerRequest(stream, headers, {}, rawHeaders)
    const exchange = new Exchange(
      request,
      new Http2ServerResponse(stream),
      connection,
      this.#shared,
    )
    void this.#answer(connection, exchange)
  }

  webSocket(connection: Connection, request: IncomingMessage, socket: Socket, head: Buffer): void {
    const { method = '', url = '', headers } = request
    const asking = { method, headers, isHttp2: false }
    try {
      if (findRoute(method, url).route !== LINK) {
        throw new HttpError(404, 'ERR_NOT_FOUND', 'The only WebSocket is at /link.')
      }
      const right = authorize(this.#shared.access.callerOf(asking), LINK) as Permission
      const release = this.#admit(connection, 'streams', asking, right, () => connection.cut())
      connection.begin(release)
      this.#link.accept(request, socket, head, right)
    } catch (error) {
      refuseSocket(socket, httpErrorOf(error, method))
    }
  }

  /** Ends the calls whose tokens no longer grant the permission that they began with. */
  cutRevoked(): void {
    for (const { asking, right, cut } of this.#granted) {
      const present = this.#shared.access.callerOf(asking).right
      if (present === undefined || PERMISSIONS.indexOf(present) < PERMISSIONS.indexOf(right)) cut()
    }
  }

  resetStreams(): void {
    for (const { asking, cut } of this.#granted) if (asking.isHttp2) cut()
  }

  /** Refuses further calls, and ends streams. */
  async close(): Promise<void> {
    this.#stop.abort()
    this.#shared.followers.endAll()
    await Promise.all([this.#grpc.close(), this.#link.close()])
  }

  async #answer(connection: Connection, exchange: Exchange): Promise<void> {
    const shared = this.#shared
    const start = now()
    let release: (() => void) | undefined
    let name = 'other'
    let isStream = false
    let isWorking = true
    let isOver = false
    // A call counts until its work is done too, or callers could pile up work by going away.
    const settle = (): void => {
      if (isWorking || !isOver) return
      release?.()
      exchange.releaseBody()
      shared.metrics.answered(name, exchange.status, isStream ? undefined : now() - start)
    }
    exchange.onClose(
      connection.begin(() => {
        exchange.abandon()
        isOver = true
        settle()
      }),
    )
    try {
      const { route, path, inPath, search } = findRoute(exchange.method, exchange.url)
      name = `${route.method} ${route.path}`
      isStream = route.isStream?.(exchange) ?? false
      const caller = shared.access.callerOf(exchange)
      const right = authorize(caller, route)
      // Probes are answered under any load: a server that is killed for being busy makes the others busier.
      if (!route.isProbe) {
        const pool = isStream ? 'streams' : 'requests'
        const held = route.right === null ? undefined : right
        release = this.#admit(connection, pool, exchange, held, () => exchange.cut())
        if (this.#gate.isClosed && connection.isReused) await this.#gate.opened()
      }
      if (route.right !== null)
        exchange.session = this.#sessions?.begin(exchange.headers[SESSION_HEADER])
      refusePreconditions(route, exchange.headers)
      const parameters = readParameters(route, inPath, search)
      if (!exchange.isAbandoned)
        await route.answer({ ...shared, exchange, right, path, parameters })
    } catch (error) {
      if (!exchange.isAbandoned) exchange.refuse(httpErrorOf(error, exchange.method))
    }
    if (connection.isSurplus) connection.leave()
    isWorking = false
    settle()
  }

  #callGrpc(connection: Connection, stream: ServerHttp2Stream, headers: IncomingHttpHeaders): void {
    const asking = { method: 'POST', headers, isHttp2: true }
    const { right } = this.#shared.access.callerOf(asking)
    try {
      const cut = (): void => void stream.destroy(new Error('The call was cut.'))
      const held = this.#grpc.isPublic(headers) ? undefined : right
      const release = this.#admit(connection, 'streams', asking, held, cut)
      stream.once('close', connection.begin(ignore))
      void this.#grpc.handle(stream, headers, { right, connection }).then(release)
    } catch (error) {
      if (stream.destroyed || stream.headersSent) return void stream.destroy()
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

  /** Reserves a slot for a call within the limits, or throws. Returns the function that frees the slot. */
  #admit(
    connection: Connection,
    kind: 'requests' | 'streams',
    asking: Credentials,
    right: Permission | undefined,
    cut: () => void,
  ): () => void {
    const { limits, load, metrics } = this.#shared
    if (this.#stop.signal.aborted) throw stopping()
    const pool: keyof Load = right === undefined ? 'anonymous' : kind
    const full = connection.isSurplus ? 'connections' : load[pool] >= limits[pool] && pool
    if (full) {
      metrics.refused(full)
      throw tooMany(
        `${limits[full]} ${full === 'anonymous' ? 'anonymous calls' : full}`,
        limits[full],
      )
    }
    load[pool]++
    const granted = right && { asking, right, cut }
    if (granted) this.#granted.add(granted)
    return () => {
      load[pool]--
      if (granted) this.#granted.delete(granted)
    }
  }
}

/** Returns the permission of a caller who may take a route, or throws. */
function authorize(
  { right, reason = '', isForeign }: Caller,
  route: Route,
): Permission | undefined {
  const { right: needed, method, path } = route
  if (isForeign && (needed !== null || method !== 'GET')) {
    throw new HttpError(403, 'ERR_FORBIDDEN', reason, { needed: needed ?? undefined })
  }
  if (needed === null) return right
  if (right === undefined) throw new HttpError(401, 'ERR_FORBIDDEN', reason, { needed })
  demand(right, needed, `${method} ${path}`)
  return right
}
