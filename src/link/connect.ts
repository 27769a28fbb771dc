// Store.connect(): a store that a server has open.
import type { IncomingMessage } from 'node:http'
import type { WebSocket } from 'ws'
import { AppendQueue } from '../append/append-queue.js'
import type { Address } from '../arguments/address.js'
import type { Connecting } from '../arguments/connect-options.js'
import { forbidden, hasCode, invalidArgument, overloaded } from '../engine/errors.js'
import type { Info } from '../lifecycle/info.js'
import type { OpenStore } from '../lifecycle/parts.js'
import { offAbort, onAbort } from '../loop/abort.js'
import { clearTimeout, parseJson, pause, setTimeout } from '../platform.js'
import { Session } from '../read/session.js'
import { Channel, NETWORK_MAX_BYTES } from './channel.js'
import { type ErrorData, fromData, otherStore, unreachable } from './errors.js'
import { type Greeted, type Greeting, greet, type Status } from './greeting.js'
import { type Dialer, Link } from './link.js'
import { DEFAULT_IN_FLIGHT_BYTES, linkedParts, linkedWriter } from './linked-store.js'
import { RemoteWakeUps, remoteEngine } from './remote-engine.js'
import { FRAME_BYTES, loadWebSocket, overWebSocket, SUBPROTOCOL } from './web-socket.js'

/** The time for one try to connect. */
const TRY_MS = 10_000
/** The same, and the longest silence, if there are other nodes to go to. */
const LEAVE_MS = 4000
/** The first and the longest pause between two tries. */
const PAUSES_MS = [20, 2000] as const
/** The codes of OpenSSL for a certificate that no known authority has signed. */
const UNTRUSTED = /SELF_SIGNED|^UNABLE_TO_(GET_ISSUER|VERIFY)/
const NO_TLS = 'it does not speak TLS, so its address may begin with http://'

type Servers = Pick<Connecting, 'urls' | 'token' | 'ca'>

const mayPass = (error: unknown): boolean =>
  hasCode(error, 'ERR_UNREACHABLE') || hasCode(error, 'ERR_OVERLOADED')

class NetworkDialer implements Dialer {
  readonly patienceMs = 30_000
  readonly isNetwork = true
  readonly canTakeOver = false
  readonly leaveAfterMs: number | undefined
  readonly #to: Servers
  /** The server that was tried last. */
  #url: URL
  readonly #Socket: typeof WebSocket
  readonly #client = crypto.randomUUID()
  #storeId: string | undefined
  #reason = 'it does not answer'

  constructor(to: Servers, Socket: typeof WebSocket) {
    this.#Socket = Socket
    this.#to = to
    this.#url = to.urls.at(-1) as URL
    this.leaveAfterMs = to.urls.length > 1 ? LEAVE_MS : undefined
  }

  silence(): ErrorData {
    return unreachable(this.#url.href, this.#reason)
  }

  async dial(signal: AbortSignal, { newest, hash }: Status): Promise<Greeted> {
    for (let pauseMs: number = PAUSES_MS[0]; ; pauseMs = Math.min(2 * pauseMs, PAUSES_MS[1])) {
      try {
        return await this.tryEach(signal, { newest, hash })
      } catch (error) {
        if (!mayPass(error)) throw error
      }
      // By chance, so that the clients of a server that is back do not all come at once.
      await pause(pauseMs * (0.5 + Math.random() / 2))
    }
  }

  /** Tries each server once. The one that was used last comes last. */
  async tryEach(signal: AbortSignal | undefined, seen?: Greeting['seen']): Promise<Greeted> {
    const { urls } = this.#to
    for (let left = urls.length - 1; ; left--) {
      this.#url = urls[(urls.indexOf(this.#url) + 1) % urls.length] as URL
      try {
        return await this.#tryOnce(signal, seen)
      } catch (error) {
        if (left === 0 || !mayPass(error)) throw error
      }
    }
  }

  async #tryOnce(signal: AbortSignal | undefined, seen?: Greeting['seen']): Promise<Greeted> {
    signal?.throwIfAborted()
    const stop = new AbortController()
    const abort = (): void => stop.abort()
    const timer = setTimeout(abort, this.leaveAfterMs ?? TRY_MS)
    // The first try is what the program waits for. Later ones are made for calls, which keep it alive themselves.
    if (this.#storeId !== undefined) timer.unref()
    onAbort(signal, abort)
    this.#reason = 'it does not answer'
    try {
      const channel = await this.#open(stop.signal)
      const greeted = channel && (await greet(channel, { client: this.#client, seen }, stop.signal))
      if (greeted !== undefined) return this.#ofSameStore(greeted)
      signal?.throwIfAborted()
      throw fromData(this.silence())
    } finally {
      clearTimeout(timer)
      offAbort(signal, abort)
    }
  }

  #open(signal: AbortSignal): Promise<Channel | undefined> {
    const [url, { token, ca }] = [this.#url, this.#to]
    const socket = new this.#Socket(
      `${url.origin.replace('http', 'ws')}${url.pathname.replace(/\/$/, '')}/link`,
      SUBPROTOCOL,
      {
        headers: token === undefined ? {} : { authorization: `Bearer ${token}` },
        ...(ca !== undefined && { ca: Buffer.from(ca) }),
        perMessageDeflate: false,
        maxPayload: FRAME_BYTES,
        // Masks guard proxies against pages in browsers. Without one, no byte has to be touched.
        generateMask: (mask) => void mask.fill(0),
        finishRequest: (request) => void request.on('socket', (own) => own.unref()).end(),
      },
    )
    return new Promise((resolve, reject) => {
      signal.addEventListener('abort', () => socket.terminate())
      socket.on('open', () => {
        const channel = new Channel(overWebSocket(socket), NETWORK_MAX_BYTES)
        // The server's pings come also while the client's wait behind a long message.
        socket.on('ping', () => {
          channel.hasHeard = true
        })
        resolve(channel)
      })
      socket.on('unexpected-response', (_, response) => {
        reject(this.#refusalOf(response))
        socket.terminate()
      })
      socket.on('error', (error: NodeJS.ErrnoException) => {
        const { message, code = '' } = error
        const advice = UNTRUSTED.test(code) ? ' (options.ca takes a certificate to trust)' : ''
        if (!signal.aborted)
          this.#reason = code === 'EPROTO' ? NO_TLS : `${message || code}${advice}`
        resolve(undefined)
      })
    })
  }

  #refusalOf({ statusCode = 0, statusMessage }: IncomingMessage): Error {
    const { href } = this.#url
    if (statusCode === 401 || statusCode === 403)
      return forbidden(`Connecting to ${href}`, 'read', undefined)
    if (statusCode === 429 || statusCode === 503)
      return overloaded(`The server at ${href} takes no more connections: try again later.`)
    const reason = `it answers ${statusCode} ${statusMessage}, and not as a server of Tetralog does. A proxy has to pass on WebSockets`
    return fromData(unreachable(href, reason))
  }

  #ofSameStore(greeted: Greeted): Greeted {
    const { id } = parseJson(greeted.welcome.status.info) as Info
    this.#storeId ??= id
    if (id === this.#storeId) return greeted
    greeted.channel.destroy()
    throw fromData(
      otherStore(
        this.#url.href,
        `the server has the store ${id} now, and not ${this.#storeId}: connect again`,
      ),
    )
  }

  async close(): Promise<void> {}
}

/** Connects to another node. Its calls fail when the connection is lost, because their caller has another way. */
export async function linkTo({ url, ...credentials }: Address, signal: AbortSignal): Promise<Link> {
  const dialer = new NetworkDialer({ urls: [url], ...credentials }, loadWebSocket())
  const greeted = await dialer.tryEach(signal)
  dialer.dial = () => Promise.reject(fromData(dialer.silence()))
  return new Link(dialer, greeted)
}

export async function connectTo(to: Connecting): Promise<OpenStore> {
  const dialer = new NetworkDialer(to, loadWebSocket())
  const link = new Link(dialer, await dialer.tryEach(to.signal))
  const session = new Session(remoteEngine(link), to.upcast, undefined, new RemoteWakeUps(link))
  return linkedParts(
    session,
    new AppendQueue(Number.NaN, undefined, to.schemas),
    linkedWriter(link),
    {
      link,
      settings: { maxPayloadBytes: 0, durability: 0 },
      maxInFlightBytes: DEFAULT_IN_FLIGHT_BYTES,
      appendSync() {
        throw invalidArgument(
          'appendSync()',
          'would stop the program until the network answers: use await append()',
        )
      },
    },
  )
}
