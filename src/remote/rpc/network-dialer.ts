// Connects to a server, or to one of several nodes, with retries and failover.

import { messageOf } from '../../core/errors/describe.js'
import {
  type ErrorData,
  fromData,
  otherStore,
  toData,
  unreachable,
} from '../../core/errors/error-data.js'
import { hasCode } from '../../core/errors/errors.js'
import type { Info } from '../../core/info.js'
import { offAbort, onAbort, unlessAborted } from '../../core/loop/abort.js'
import {
  clearTimeout,
  now,
  parseJson,
  pause,
  randomUUID,
  setTimeout,
} from '../../core/loop/platform.js'
import { backoffMs, jittered } from '../../core/loop/task.js'
import type { ConnectOptions } from '../../types/index.js'
import { checkedToken, type TlsSettings } from './address.js'
import { Channel, NETWORK_MAX_BYTES } from './channel.js'
import { type Dialer, type OpenTransport, SILENT } from './dialer.js'
import { type Endpoint, Endpoints } from './endpoints.js'
import {
  type EstablishedChannel,
  type HandshakeRequest,
  handshake,
  type SeenState,
} from './handshake.js'
import { transportOpener } from './web-socket-client.js'

const TIMEOUT_MS = 30_000
/** The timeout of one connection attempt, depending on whether there are other addresses to try. */
const CONNECT_MS = { alone: 10_000, amongOthers: 4000 } as const
/** The first and the longest backoff between attempts. */
const PAUSES_MS = [20, 2000] as const

export interface Servers
  extends TlsSettings,
    Pick<ConnectOptions, 'token' | 'timeoutMs' | 'connectTimeoutMs'> {
  /** One server, or some nodes of a cluster. */
  readonly urls: readonly URL[]
}

/** Narrower than `isTemporary()`: a server that answers with any other error has been reached, so its callers get that. */
const isTransient = (error: unknown): boolean =>
  hasCode(error, 'ERR_UNREACHABLE') || hasCode(error, 'ERR_OVERLOADED')

const isExpiredToken = (error: unknown): boolean =>
  hasCode(error, 'ERR_FORBIDDEN') && (error as ErrorData).isTokenExpired === true

const isHealthy = ({ peer }: EstablishedChannel): boolean => peer.status.problem === undefined

export class NetworkDialer implements Dialer {
  readonly timeoutMs: number
  readonly isNetwork = true
  readonly canTakeOver = false
  readonly endpoints: Endpoints
  /** The server that is connected, or was last tried. */
  url: URL
  readonly #servers: Servers
  readonly #open: OpenTransport
  readonly #client = randomUUID()
  #storeId: string | undefined
  #connectedAt = 0
  /** How many connections in a row were lost soon after they were made. */
  #shortLived = 0
  /** Why the last attempt failed. */
  #failure: ErrorData | undefined
  /** The latest error of each server, since the last successful connection. */
  readonly #reasons = new Map<string, string>()

  constructor(to: Servers) {
    this.#servers = to
    this.#open = transportOpener(to)
    this.url = to.urls[0] as URL
    this.endpoints = new Endpoints(to.urls)
    this.timeoutMs = to.timeoutMs ?? TIMEOUT_MS
  }

  get hasAlternatives(): boolean {
    return this.endpoints.hasAlternatives
  }

  silence(): ErrorData {
    return this.#failure ?? unreachable(this.url.href, SILENT)
  }

  async dial(signal: AbortSignal, seen: SeenState): Promise<EstablishedChannel> {
    this.#failure = unreachable(
      this.url.href,
      'the connection was lost, and has not been restored yet',
    )
    // Back off if connections keep being lost at once.
    this.#shortLived = now() - this.#connectedAt < PAUSES_MS[1] ? this.#shortLived + 1 : 0
    if (this.#shortLived > 1) await pause(Math.min(this.#shortLived, 10) * PAUSES_MS[0])
    let renewedBy: number | undefined
    for (let failures = 1; ; await pause(jittered(backoffMs(failures++, PAUSES_MS)))) {
      try {
        return await this.tryEach(signal, seen)
      } catch (error) {
        if (isTransient(error)) continue
        // A token function may cache a token slightly longer than the server's clock allows, so retry for a while.
        if (typeof this.#servers.token !== 'function' || !isExpiredToken(error)) throw error
        renewedBy ??= now() + this.timeoutMs
        if (now() >= renewedBy) throw error
        this.#failure = toData(error)
      }
    }
  }

  /** Tries each server once. A node that is not following its journal is used only if no healthy one responds. */
  async tryEach(signal: AbortSignal | undefined, seen?: SeenState): Promise<EstablishedChannel> {
    let degraded:
      | { readonly established: EstablishedChannel; readonly endpoint: Endpoint }
      | undefined
    let failure: unknown
    const fail = (url: URL, error: unknown): void => {
      // Prefer a transient error, so that dialling continues. A token that one node rejects may work on another, for
      // example while their token files are being updated.
      if (failure === undefined || isTransient(error)) failure = error
      if (signal?.aborted) return
      this.url = url
      if (isTransient(error)) this.#noteFailure(url, error)
    }
    for await (const endpoint of this.#resolveEach(signal, fail)) {
      try {
        const established = await this.#connect(endpoint, signal, { client: this.#client, seen })
        degraded?.established.channel.destroy()
        if (isHealthy(established)) return this.#take(established, endpoint)
        degraded = { established, endpoint }
      } catch (error) {
        fail(endpoint.url, error)
      }
    }
    if (degraded !== undefined && !signal?.aborted)
      return this.#take(degraded.established, degraded.endpoint)
    degraded?.established.channel.destroy()
    signal?.throwIfAborted()
    throw failure
  }

  /** Resolves each host name only when it is needed, so that a slow lookup does not delay the earlier servers. */
  async *#resolveEach(
    signal: AbortSignal | undefined,
    onFailure?: (url: URL, error: Error) => void,
  ): AsyncGenerator<Endpoint> {
    for (const url of this.endpoints.urls) {
      if (signal?.aborted) return
      yield* await this.#withTimeout(signal, async (stop) => {
        try {
          return await unlessAborted(this.endpoints.resolve(url), stop)
        } catch (error) {
          const reason = stop.aborted ? 'its name was not resolved in time' : messageOf(error)
          onFailure?.(url, fromData(unreachable(url.href, reason)))
          return []
        }
      })
    }
  }

  /**
   * Collects the errors of all servers in one message. Otherwise a server that is down would hide why another refuses.
   */
  #noteFailure(url: URL, error: unknown): void {
    this.#reasons.set(url.href, messageOf(error))
    const message = [...new Set(this.#reasons.values())].join(' ')
    this.#failure = { ...unreachable(url.href, ''), message }
  }

  #take(established: EstablishedChannel, endpoint: Endpoint): EstablishedChannel {
    this.url = endpoint.url
    this.#failure = undefined
    this.#reasons.clear()
    this.#connectedAt = now()
    this.endpoints.use(endpoint)
    return established
  }

  async findHealthy(signal: AbortSignal, seen: SeenState): Promise<void> {
    for (let failures = 1; ; failures++) {
      signal.throwIfAborted()
      for await (const endpoint of this.#resolveEach(signal)) {
        // Skip the current endpoint, unless it is the only one: it may be a load balancer.
        if (this.hasAlternatives && this.endpoints.isCurrent(endpoint)) continue
        // Omit the client's id, so that this probe does not replace the current connection. A healthy node responds
        // only once it has caught up.
        const established = await this.#connect(endpoint, signal, { seen }).catch(() => undefined)
        established?.channel.destroy()
        signal.throwIfAborted()
        if (established === undefined || !isHealthy(established)) continue
        this.endpoints.prefer(endpoint)
        return
      }
      await pause(jittered(backoffMs(failures, [PAUSES_MS[1] / 4, PAUSES_MS[1]])))
    }
  }

  /** Runs one step of connecting, with a signal that is also aborted at the connect timeout. */
  async #withTimeout<T>(
    signal: AbortSignal | undefined,
    step: (stop: AbortSignal) => Promise<T>,
  ): Promise<T> {
    signal?.throwIfAborted()
    const stop = new AbortController()
    const abort = (): void => stop.abort()
    const usualMs = this.hasAlternatives ? CONNECT_MS.amongOthers : CONNECT_MS.alone
    const timer = setTimeout(
      abort,
      this.#servers.connectTimeoutMs ?? Math.min(usualMs, this.timeoutMs),
    )
    // Only the first connection keeps the process alive. During a reconnection, the pending calls do that themselves.
    if (this.#storeId !== undefined) timer.unref()
    onAbort(signal, abort)
    try {
      return await step(stop.signal)
    } finally {
      clearTimeout(timer)
      offAbort(signal, abort)
    }
  }

  #connect(
    endpoint: Endpoint,
    signal: AbortSignal | undefined,
    request: Omit<HandshakeRequest, 'version'>,
  ): Promise<EstablishedChannel> {
    const { url } = endpoint
    return this.#withTimeout(signal, async (stop) => {
      const transport = await this.#open(endpoint, await this.#token(url, stop), stop)
      const channel = new Channel(transport, NETWORK_MAX_BYTES)
      const established = await handshake(channel, request, stop).catch((error: unknown) => {
        if (!hasCode(error, 'ERR_FORMAT')) throw fromData(unreachable(url.href, messageOf(error)))
        const message = `${url.href}: ${messageOf(error)}`
        throw fromData({ code: 'ERR_FORMAT', message, path: url.href })
      })
      if (established !== undefined) return this.#checkSameStore(established, url)
      throw fromData(unreachable(url.href, SILENT))
    })
  }

  /**
   * Returns the token. A failing token function counts as an outage, because the service that issues tokens may be
   * down.
   */
  async #token(url: URL, signal: AbortSignal): Promise<string | undefined> {
    const { token } = this.#servers
    if (typeof token !== 'function') return token
    let given: unknown
    try {
      given = await unlessAborted(Promise.resolve(token()), signal)
    } catch (cause) {
      const problem = signal.aborted ? 'did not return in time' : `failed: ${messageOf(cause)}`
      const message = `No connection to ${url.href} was made, because options.token() ${problem}`
      throw Object.assign(fromData({ ...unreachable(url.href, ''), message }), { cause })
    }
    return checkedToken(given ?? null, 'options.token()')
  }

  #checkSameStore(established: EstablishedChannel, url: URL): EstablishedChannel {
    const { id } = parseJson(established.peer.status.info) as Info
    this.#storeId ??= id
    if (id === this.#storeId) return established
    established.channel.destroy()
    const problem = `the server has the store ${id} now, and not ${this.#storeId}: connect again`
    throw fromData(otherStore(url.href, problem))
  }

  async close(): Promise<void> {}
}
