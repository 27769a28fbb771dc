// RPC connections to other nodes. Their calls fail when a connection is lost, because callers can use the journal instead.

import type { TetralogError } from '../base/errors.js'
import { now } from '../base/platform.js'
import { warn } from '../base/warnings.js'
import type { PeerAddress } from '../log/node-settings.js'
import { isAboutCertificate } from '../rpc/certificate-refusal.js'
import { RpcClient } from '../rpc/client.js'
import { singleConnection } from '../rpc/dialer.js'
import { NetworkDialer } from '../rpc/network-dialer.js'

const DIAL_MS = 1000
/** A node that has failed is left alone for this long. */
const AVOID_MS = 5000

export class Peers {
  readonly #settings: PeerAddress
  readonly #consequence: (url: string) => string
  readonly #clients = new Map<string, Promise<RpcClient>>()
  readonly #avoided = new Map<string, number>()
  readonly #warned = new Set<string>()
  readonly #closing = new AbortController()

  /** `consequence` says in a warning what happens without the connection. */
  constructor(settings: PeerAddress, consequence: (url: string) => string) {
    this.#settings = settings
    this.#consequence = consequence
  }

  get isClosed(): boolean {
    return this.#closing.signal.aborted
  }

  mayTry(url: string): boolean {
    return now() >= (this.#avoided.get(url) ?? 0)
  }

  connect(url: string): Promise<RpcClient> {
    const client = this.#clients.get(url) ?? this.#dial(url)
    this.#clients.set(url, client)
    return client
  }

  async #dial(url: string): Promise<RpcClient> {
    const signal = AbortSignal.any([this.#closing.signal, AbortSignal.timeout(DIAL_MS)])
    const dialer = new NetworkDialer({ ...this.#settings, urls: [new URL(url)] })
    const established = await dialer.tryEach(signal)
    const silence = () => dialer.silence()
    return new RpcClient(
      singleConnection({ timeoutMs: dialer.timeoutMs, isNetwork: true, silence }),
      established,
    )
  }

  /** Closes the connection to a node that has failed, perhaps with an error. */
  avoid(url: string, error?: unknown): void {
    this.#avoided.set(url, now() + AVOID_MS)
    this.#clients.get(url)?.then(
      (client) => client.close(),
      () => {},
    )
    this.#clients.delete(url)
    if (error !== undefined) this.#warn(url, error as TetralogError)
  }

  /** Warns once of a configuration mistake. A node that is down is not one. */
  #warn(url: string, { code, message }: TetralogError): void {
    const isMistake =
      code === 'ERR_FORBIDDEN' ||
      code === 'ERR_FORMAT' ||
      code === 'ERR_INVALID_ARGUMENT' ||
      isAboutCertificate(message)
    if (!isMistake || this.#warned.has(url)) return
    this.#warned.add(url)
    warn('TETRALOG_NODE_LINK', `${this.#consequence(url)} ${message}`)
  }

  close(): void {
    this.#closing.abort()
    for (const url of this.#clients.keys()) this.avoid(url)
  }
}
