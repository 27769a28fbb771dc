// gRPC on the streams of node:http2. Each protocol is a table of methods.
import type { IncomingHttpHeaders, ServerHttp2Stream } from 'node:http2'
import { forbidden } from '../../base/errors.js'
import { answering } from '../../base/loop/turn-budget.js'
import { demand, type Permission } from '../../base/permissions.js'
import type { Store } from '../../store.js'
import type { Restriction } from '../core/claim.js'
import { SESSION_HEADER } from '../core/session-reads.js'
import { Exchange, type Shared } from './exchange.js'
import { httpRefusal, refuseCompression, timeoutOf } from './headers.js'
import { healthOf } from './health.js'
import { PIECE_BYTES } from './limits.js'
import type { Method, MethodTable } from './methods.js'
import { GrpcError, stopping } from './status.js'

interface Caller {
  /** Is undefined for a caller that the server does not know. */
  readonly right: Permission | undefined
  /** Why it has no permission. */
  readonly reason?: string | undefined
  readonly restriction?: Restriction | undefined
  /** The store as it sees it. */
  readonly store: Store
  readonly connection: { readonly bytesRead: number; readonly isReused: boolean }
  readonly onForbidden?: Exchange['onForbidden']
}

export class GrpcService {
  readonly #shared: Shared
  /** By their paths. */
  readonly #methods = new Map<string, Method>()
  /** By the names of their services. */
  readonly #tables: ReadonlyMap<string, MethodTable>
  readonly #open = new Set<Exchange>()
  #closing: Promise<void> | undefined
  #onIdle: (() => void) | undefined

  /** Serves the tables, and the health service for them. */
  constructor(tables: readonly MethodTable[], shared: Omit<Shared, 'isStopping'>) {
    const all = [...tables, healthOf(servedOf(tables))]
    for (const { service, methods } of all)
      for (const [name, method] of Object.entries(methods))
        this.#methods.set(`/${service}/${name}`, method)
    this.#tables = new Map(all.map((table) => [table.service, table]))
    this.#shared = { ...shared, isStopping: false }
  }

  /** Whether a request is for a method that needs no permission. */
  isPublic(headers: IncomingHttpHeaders): boolean {
    return this.#methods.get(headers[':path'] ?? '')?.needs === 'nothing'
  }

  /**
   * Answers a call. It never rejects. It resolves when the stream is closed and the work is done too, so that a caller
   * cannot pile up work by cancelling.
   */
  async handle(
    stream: ServerHttp2Stream,
    headers: IncomingHttpHeaders,
    caller: Caller,
  ): Promise<void> {
    if (stream.destroyed) return
    const exchange = new Exchange(stream, headers, this.#shared)
    exchange.restriction = caller.restriction
    exchange.onForbidden = caller.onForbidden
    this.#open.add(exchange)
    const closed = exchange.closed.then(() => {
      this.#open.delete(exchange)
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

  /**
   * Lets appends and reads finish, and ends all other calls with UNAVAILABLE, later ones too. Resolves when their streams
   * are closed; those of callers that do not read are reset. The store and the connections stay open.
   */
  close(): Promise<void> {
    this.#closing ??= new Promise((resolve) => {
      this.#shared.isStopping = true
      this.#onIdle = resolve
      for (const exchange of this.#open) exchange.stop()
      if (this.#open.size === 0) resolve()
    })
    return this.#closing
  }

  #tableOf(headers: IncomingHttpHeaders): MethodTable | undefined {
    return this.#tables.get(headers[':path']?.split('/')[1] ?? '')
  }

  async #run(exchange: Exchange, headers: IncomingHttpHeaders, caller: Caller): Promise<void> {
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
      exchange.session = sessions?.begin(headers[SESSION_HEADER])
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
    if (request.length > PIECE_BYTES && answering.isSpent()) await answering.nextTurn()
    if (!exchange.isOver) await call.run(store, request, exchange)
  }
}

const servedOf = (tables: readonly MethodTable[]): string[] =>
  tables.filter(({ instead }) => instead === undefined).map(({ service }) => service)

function admit({ right, reason }: Caller, needed: Permission, call: string): void {
  if (right === undefined) {
    const { code, message } = forbidden(call, needed, right)
    throw new GrpcError('UNAUTHENTICATED', `${code}: ${reason ?? message}`)
  }
  demand(right, needed, call)
}
