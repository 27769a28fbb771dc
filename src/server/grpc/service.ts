// A gRPC server on top of node:http2. It is written here, rather than taken from a library, so that it shares the port, the
// authentication and the limits with the other protocols. Each service is a table of methods. This file finds the method for a
// call and checks the caller's permission, and exchange.ts moves the bytes.
import type { IncomingHttpHeaders, ServerHttp2Stream } from 'node:http2'
import { forbidden } from '../../core/errors/errors.js'
import { resultBudget } from '../../core/loop/turn-budget.js'
import { demand, type Permission } from '../../core/permissions.js'
import type { Share } from '../../remote/rpc/share.js'
import type { Store } from '../../store.js'
import type { Restriction } from '../core/restriction.js'
import { SESSION_HEADER } from '../core/session-reads.js'
import { type GrpcContext, GrpcExchange } from './exchange.js'
import { httpRefusal, refuseCompression, timeoutOf } from './headers.js'
import { healthOf } from './health.js'
import { PIECE_BYTES } from './limits.js'
import type { GrpcMethod, MethodTable } from './methods.js'
import { GrpcError, grpcErrorOf, stopping } from './status.js'

interface Caller {
  /** Undefined for an unauthenticated caller. */
  readonly right: Permission | undefined
  /** Why it has no permission. */
  readonly reason?: string | undefined
  readonly restriction?: Restriction | undefined
  /** The store as the caller sees it. */
  readonly store: Store
  readonly share?: Share
  readonly connection: { readonly bytesRead: number; readonly isReused: boolean }
  readonly onForbidden?: GrpcExchange['onForbidden']
}

const MAY_BE_WRITTEN = { 'tetralog-written': 'unknown' }

export class GrpcService {
  readonly #shared: GrpcContext
  /** By their paths. */
  readonly #methods = new Map<string, GrpcMethod>()
  /** By the names of their services. */
  readonly #tables: ReadonlyMap<string, MethodTable>
  readonly #open = new Map<ServerHttp2Stream, GrpcExchange>()
  #closing: Promise<void> | undefined
  #onIdle: (() => void) | undefined

  /** Serves the tables, and the health service for them. */
  constructor(tables: readonly MethodTable[], shared: Omit<GrpcContext, 'isStopping'>) {
    const all = [...tables, healthOf(servedOf(tables))]
    for (const { service, methods } of all)
      for (const [name, method] of Object.entries(methods))
        this.#methods.set(`/${service}/${name}`, method)
    this.#tables = new Map(all.map((table) => [table.service, table]))
    this.#shared = { ...shared, isStopping: false }
  }

  /** Whether a request is for a method that ignores credentials. */
  isPublic(headers: IncomingHttpHeaders): boolean {
    const method = this.#methods.get(headers[':path'] ?? '')
    return method?.needs === 'nothing' && !method.checksToken
  }

  /**
   * Handles a call, and never rejects. It resolves only when the stream is closed and the work is done, so that a caller cannot
   * pile up work by cancelling.
   */
  async handle(
    stream: ServerHttp2Stream,
    headers: IncomingHttpHeaders,
    caller: Caller,
  ): Promise<void> {
    if (stream.destroyed) return
    const exchange = new GrpcExchange(stream, headers, this.#shared, caller.share)
    exchange.right = caller.right
    exchange.restriction = caller.restriction
    exchange.onForbidden = caller.onForbidden
    this.#open.set(stream, exchange)
    const closed = exchange.closed.then(() => {
      this.#open.delete(stream)
      if (this.#open.size === 0) this.#onIdle?.()
    })
    try {
      await this.#run(exchange, headers, caller)
    } catch (error) {
      exchange.fail(this.#tableOf(headers)?.errorOf?.(error) ?? error)
    }
    await closed
    exchange.release()
  }

  /** Ends a call whose token has expired or was revoked, as a new call with it would be refused. Without a `caller` it is reset. */
  cut(stream: ServerHttp2Stream, caller: Pick<Caller, 'right' | 'reason'> | undefined): void {
    const exchange = this.#open.get(stream)
    if (exchange === undefined || caller === undefined) {
      stream.destroy(new Error('The call was cut.'))
      return
    }
    const path = exchange.headers[':path'] ?? ''
    const { needs = 'nothing' } = this.#methods.get(path) ?? {}
    try {
      if (needs !== 'nothing') admit(caller, needs, path.slice(1))
    } catch (error) {
      const refusal = grpcErrorOf(this.#tableOf(exchange.headers)?.errorOf?.(error) ?? error)
      const details = { ...refusal.details, ...(needs !== 'read' && MAY_BE_WRITTEN) }
      exchange.fail(new GrpcError(refusal.status, refusal.message, details))
    }
  }

  /**
   * Lets appends and reads finish, and ends all other calls with UNAVAILABLE, later ones too. Resolves when their streams
   * are closed; those of callers that do not read are reset. The store and the connections stay open.
   */
  close(): Promise<void> {
    this.#closing ??= new Promise((resolve) => {
      this.#shared.isStopping = true
      this.#onIdle = resolve
      for (const exchange of this.#open.values()) exchange.stop()
      if (this.#open.size === 0) resolve()
    })
    return this.#closing
  }

  #tableOf(headers: IncomingHttpHeaders): MethodTable | undefined {
    return this.#tables.get(headers[':path']?.split('/')[1] ?? '')
  }

  async #run(exchange: GrpcExchange, headers: IncomingHttpHeaders, caller: Caller): Promise<void> {
    const { store, connection } = caller
    const status = httpRefusal(headers)
    if (status !== undefined) return exchange.refuse(status)
    const path = headers[':path'] ?? ''
    const call = this.#methods.get(path)
    if (call === undefined) {
      const advice =
        this.#tableOf(headers)?.instead ??
        `the services are ${servedOf([...this.#tables.values()]).join(' and ')}`
      const message = `There is no call '${path.slice(0, 200)}': ${advice}.`
      throw new GrpcError('UNIMPLEMENTED', message)
    }
    const { limits, gate, sessions, isStopping } = this.#shared
    const { needs, requestBytes = limits.requestBytes } = call
    if (needs !== 'nothing') {
      admit(caller, needs, path.slice(1))
      if (isStopping) throw stopping()
      exchange.session = sessions?.begin(headers[SESSION_HEADER], caller.restriction !== undefined)
    }
    refuseCompression(headers)
    exchange.endAfter(timeoutOf(headers))
    const maxBytes = needs === 'nothing' ? limits.openRequestBytes : requestBytes
    if ('runStreamed' in call)
      return call.runStreamed(store, exchange.requests(maxBytes, connection), exchange)
    if (call.promptsCaller) exchange.prompt()
    const request = await exchange.request(maxBytes, connection)
    if (request === undefined) return
    if (gate.isClosed && connection.isReused) await gate.opened()
    // Reading a large request takes long, so each gets a turn of the event loop.
    if (request.length > PIECE_BYTES && resultBudget.isSpent())
      await resultBudget.nextTurn(exchange.turns)
    if (!exchange.isOver) await call.run(store, request, exchange)
  }
}

const servedOf = (tables: readonly MethodTable[]): string[] =>
  tables.filter(({ instead }) => instead === undefined).map(({ service }) => service)

function admit(
  { right, reason }: Pick<Caller, 'right' | 'reason'>,
  needed: Permission,
  call: string,
): void {
  if (right === undefined) {
    const { code, message } = forbidden(call, needed, right)
    throw new GrpcError('UNAUTHENTICATED', `${code}: ${reason ?? message}`)
  }
  demand(right, needed, call)
}
