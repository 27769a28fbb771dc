// Accepts connections for all protocols on one port. Without TLS, the first bytes of a connection distinguish HTTP/1 from
// HTTP/2. With TLS, ALPN does.

import { once } from 'node:events'
import { createServer as createHttp1, type IncomingMessage, type ServerResponse } from 'node:http'
import {
  createServer as createHttp2,
  type IncomingHttpHeaders,
  type ServerHttp2Session,
  type ServerHttp2Stream,
} from 'node:http2'
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net'
import type { TLSSocket, Server as TlsServer } from 'node:tls'
import { invalidArgument } from '../../core/errors/errors.js'
import type { Conditions } from '../../core/health/conditions.js'
import { clearTimeout, setTimeout } from '../../core/loop/platform.js'
import type { AcceptGate } from './accept-gate.js'
import { ServerConnection } from './connection.js'
import type { Limits } from './limits.js'
import { watchOpenFiles } from './open-files.js'
import { HttpError, refuseSocket } from './problem-details.js'

/** Handles the requests, WebSockets and HTTP/2 streams that arrive on a port. */
export interface Responder {
  request(connection: ServerConnection, request: IncomingMessage, response: ServerResponse): void
  webSocket(
    connection: ServerConnection,
    request: IncomingMessage,
    socket: Socket,
    head: Buffer,
  ): void
  stream(
    connection: ServerConnection,
    stream: ServerHttp2Stream,
    headers: IncomingHttpHeaders,
    rawHeaders: string[],
  ): void
  /** Ends all calls over HTTP/2 with an error. */
  resetStreams(): void
}

const HTTP2_PREFACE = Buffer.from('PRI * HTTP/2.0')
const TLS_HANDSHAKE = 0x16
/** Large enough for a thousand subscribers that reconnect at once. */
const BACKLOG = 4096
/** How long stream resets have to reach the client before their connection is destroyed. */
const RESETS_MS = 1000

const ignore = (): void => {}

export class Port {
  readonly #responder: Responder
  readonly #limits: Limits
  readonly #gate: AcceptGate
  readonly #tls: TlsServer | undefined
  readonly #conditions: Conditions
  readonly #listeners: Server[] = []
  /** Keyed by address and port, which are all that a TCP socket has in common with the TLS socket that wraps it. */
  readonly #connections = new Map<string, ServerConnection>()
  readonly #ofSocket = new WeakMap<object, ServerConnection>()
  readonly #http1
  readonly #http2
  #surplus = 0
  #onEmpty = ignore
  #stopWatching: (() => void) | undefined

  constructor(
    responder: Responder,
    limits: Limits,
    gate: AcceptGate,
    conditions: Conditions,
    tls: TlsServer | undefined,
  ) {
    this.#responder = responder
    this.#limits = limits
    this.#gate = gate
    this.#conditions = conditions
    this.#tls = tls
    tls?.on('secureConnection', (socket: TLSSocket) => {
      const connection = this.#connections.get(addressesOf(socket))
      socket.on('error', ignore)
      if (connection === undefined) socket.destroy()
      else this.#startProtocol(connection, socket, socket.alpnProtocol === 'h2')
    })

    const of = (socket: object): ServerConnection => this.#ofSocket.get(socket) as ServerConnection
    const answer = (request: IncomingMessage, response: ServerResponse): void =>
      responder.request(of(request.socket), request, response)
    const http1Options = {
      maxHeaderSize: limits.headerBytes,
      requireHostHeader: false,
      // The server has its own timeouts, which are based on progress.
      requestTimeout: 0,
      headersTimeout: 0,
      // Node.js parses the body of an upgrade itself, so it could not be read again below.
      shouldUpgradeCallback: isWebSocket,
    }
    this.#http1 = createHttp1(http1Options)
    this.#http1.keepAliveTimeout = limits.idleMs
    // This server never listens itself: it is handed its connections. Deno would then close each after one response.
    Object.defineProperty(this.#http1, 'listening', { value: true })
    this.#http1.on('request', answer).on('checkContinue', answer).on('checkExpectation', answer)
    this.#http1.on('upgrade', (request: IncomingMessage, socket: Socket, head: Buffer) => {
      const connection = of(request.socket)
      // A response that is still being written would corrupt the new protocol.
      if (connection.isBusy) connection.cut()
      else if (isWebSocket(request)) {
        responder.webSocket(connection, request, socket, head)
      } else {
        // Java and curl offer an upgrade to HTTP/2. Decline it by parsing the request again without the Upgrade header.
        socket.unshift(Buffer.concat([headWithoutUpgrade(request), head]))
        this.#http1.emit('connection', socket)
      }
    })
    this.#http1.on('clientError', (error: NodeJS.ErrnoException, socket: Socket) => {
      if (of(socket).isBusy || !error.code?.startsWith('HPE_')) socket.destroy()
      else refuseSocket(socket, this.#unreadable(error))
    })

    this.#http2 = createHttp2({
      settings: {
        // More than the limits, so that a caller is refused with a reason, and does not wait in its own queue.
        maxConcurrentStreams: limits.streams + limits.requests + 100,
        maxHeaderListSize: limits.headerBytes,
        initialWindowSize: limits.streamWindowBytes,
      },
      // In MB. Data that is queued for slow readers counts towards this, so the default of 10 would block new streams.
      maxSessionMemory: 1024,
      // By default, a client that cancels more than 1,000 calls in a burst loses its connection. The server needs no such
      // protection, because a cancelled call counts against its limits until its work is done.
      streamResetBurst: 1_000_000,
      streamResetRate: 1_000_000,
    })
    this.#http2.on('session', (session: ServerHttp2Session) => {
      const connection = this.#connections.get(addressesOf(session.socket))
      if (connection === undefined) return session.destroy()
      connection.http2 = session
      session.setLocalWindowSize(limits.connectionWindowBytes)
      session.on('stream', (stream, headers, _: number, rawHeaders: string[] = []) => {
        stream.on('error', ignore)
        responder.stream(connection, stream, headers, rawHeaders)
      })
    })
  }

  get connections(): number {
    return this.#connections.size
  }

  /** Listens on `host`, or on the IPv4 and IPv6 loopback addresses if there is none. Returns the port. */
  async listen(host: string | undefined, port: number): Promise<number> {
    for (let attempt = 1; ; attempt++) {
      try {
        const bound = await this.#bind(host ?? '127.0.0.1', port)
        if (host === undefined) await this.#bind('::1', bound).catch(unlessWithoutIpv6)
        this.#stopWatching ??= watchOpenFiles(this.#conditions)
        return bound
      } catch (error) {
        for (const listener of this.#listeners.splice(0)) listener.close()
        // The port that the system has chosen for one loopback may be taken on the other.
        if (port !== 0 || attempt === 5) throw cannotListen(error as Error, host, port)
      }
    }
  }

  /** Stops listening, and resolves when all connections have closed. Those that take too long are destroyed. */
  async close(): Promise<void> {
    this.#stopWatching?.()
    this.#conditions.end(this)
    for (const listener of this.#listeners.splice(0)) listener.close()
    if (this.#connections.size === 0) return
    const cutAll = (sparesHttp2: boolean): void => {
      for (const connection of this.#connections.values()) {
        if (!sparesHttp2 || connection.http2 === undefined) connection.cut()
      }
    }
    let timer = setTimeout(() => {
      // Reset the streams first, because after a GOAWAY clients treat a closed connection as the normal end of its responses.
      this.#responder.resetStreams()
      cutAll(true)
      timer = setTimeout(cutAll, RESETS_MS, false)
    }, this.#limits.stopMs)
    await new Promise<void>((resolve) => {
      this.#onEmpty = resolve
      for (const connection of this.#connections.values()) connection.leave()
    })
    clearTimeout(timer)
  }

  async #bind(host: string, port: number): Promise<number> {
    const options = { noDelay: true, keepAlive: true, keepAliveInitialDelay: 60_000 }
    const listener = createServer(options, (socket) => this.#accept(socket))
    await once(listener.listen({ host, port, backlog: BACKLOG, exclusive: true }), 'listening')
    listener.on('error', (error) => {
      const message = `The server cannot accept connections: ${error.message}. Check its limit of open files.`
      this.#conditions.raise(this, { code: 'SERVER_FAILING', message })
    })
    this.#listeners.push(listener)
    return (listener.address() as AddressInfo).port
  }

  #accept(socket: Socket): void {
    socket.on('error', ignore)
    this.#gate.accepted()
    this.#conditions.end(this)
    const isSurplus = this.#connections.size - this.#surplus >= this.#limits.connections
    const isTooMany = isSurplus && this.#surplus >= this.#limits.refusedConnections
    const addresses = addressesOf(socket)
    if (isTooMany || socket.remotePort === undefined) return void socket.destroy()
    // An earlier connection with the same address and port must be dead, although that was not noticed yet.
    this.#connections.get(addresses)?.cut()
    const connection = new ServerConnection(socket, this.#limits, isSurplus)
    this.#connections.set(addresses, connection)
    if (isSurplus) this.#surplus++
    socket.once('close', () => {
      if (isSurplus) this.#surplus--
      if (this.#connections.get(addresses) === connection) this.#connections.delete(addresses)
      if (this.#connections.size === 0) this.#onEmpty()
    })
    firstBytes(socket, (bytes) => {
      if (this.#tls === undefined) this.#startProtocol(connection, socket, mayBeHttp2(bytes))
      else if (bytes[0] === TLS_HANDSHAKE) this.#tls.emit('connection', socket)
      else {
        const detail = 'This server speaks TLS: call it with https://.'
        refuseSocket(socket, new HttpError(400, 'ERR_INVALID_ARGUMENT', detail))
      }
    })
  }

  #startProtocol(connection: ServerConnection, socket: Socket, isHttp2: boolean): void {
    if (isHttp2) return void this.#http2.emit('connection', socket)
    connection.http1 = socket
    this.#ofSocket.set(socket, connection)
    this.#http1.emit('connection', socket)
    socket.resume()
  }

  #unreadable({ code }: NodeJS.ErrnoException): HttpError {
    if (code !== 'HPE_HEADER_OVERFLOW') {
      const detail = `This is not an HTTP request (${code}): spaces and special characters in an address must be written as %20 and the like.`
      return new HttpError(400, 'ERR_INVALID_ARGUMENT', detail)
    }
    const limit = this.#limits.headerBytes
    const detail = `The address and the headers have more than ${limit} bytes: send fewer.`
    return new HttpError(431, 'ERR_LIMIT_EXCEEDED', detail, { argument: 'headers', limit })
  }
}

function addressesOf({ localAddress, remoteAddress, remotePort }: Socket): string {
  return `${localAddress} ${remoteAddress} ${remotePort}`
}

function isWebSocket({ headers }: IncomingMessage): boolean {
  const hasBody = Number(headers['content-length']) > 0 || 'transfer-encoding' in headers
  return headers.upgrade?.toLowerCase() === 'websocket' && !hasBody
}

function mayBeHttp2(bytes: Buffer): boolean {
  const length = Math.min(bytes.length, HTTP2_PREFACE.length)
  return HTTP2_PREFACE.compare(bytes, 0, length, 0, length) === 0
}

/** Calls back with enough bytes to detect the protocol. They stay in the socket, which is paused. */
function firstBytes(socket: Socket, onBytes: (bytes: Buffer) => void): void {
  let bytes = Buffer.alloc(0)
  socket.on('data', function take(chunk: Buffer) {
    bytes = Buffer.concat([bytes, chunk])
    if (bytes.length < HTTP2_PREFACE.length && mayBeHttp2(bytes)) return
    socket.off('data', take).pause().unshift(bytes)
    onBytes(bytes)
  })
}

function headWithoutUpgrade({ method, url, httpVersion, rawHeaders }: IncomingMessage): Buffer {
  let head = `${method} ${url} HTTP/${httpVersion}\r\n`
  for (let at = 0; at < rawHeaders.length; at += 2) {
    const name = rawHeaders[at] as string
    if (name.toLowerCase() !== 'upgrade') head += `${name}: ${rawHeaders[at + 1]}\r\n`
  }
  return Buffer.from(`${head}\r\n`, 'latin1')
}

function unlessWithoutIpv6(error: NodeJS.ErrnoException): void {
  if (error.code === 'EADDRINUSE') throw error
}

function cannotListen(cause: NodeJS.ErrnoException, host: string | undefined, port: number): Error {
  const refuse = (option: string, problem: string): Error =>
    invalidArgument(`options.${option}`, problem, undefined, { cause })
  if (cause.code === 'EADDRINUSE') {
    return refuse('port', `is ${port}, where another program listens: stop it, or choose another`)
  }
  if (cause.code === 'EACCES') {
    return refuse('port', `is ${port}, which this user may not open: choose one above 1023`)
  }
  const problem = `is '${host ?? 'localhost'}', where the server cannot listen (${cause.code}): use an address of this machine`
  return refuse('host', problem)
}
