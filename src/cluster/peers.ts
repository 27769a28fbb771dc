// RPC connections to other nodes. They do not reconnect: a call fails with its connection, and the caller falls back to
// the journal.

import type { TetralogError } from '../base/errors.js'
import { withEither } from '../base/loop/abort.js'
import { now, timeoutSignal } from '../base/platform.js'
import { isFirstWarningOf, warn } from '../base/warnings.js'
import type { PeerAddress } from '../log/node-settings.js'
import { isAboutCertificate } from '../rpc/certificate-refusal.js'
import { RpcClient } from '../rpc/client.js'
import { singleConnection } from '../rpc/dialer.js'
import { NetworkDialer } from '../rpc/network-dialer.js'

const DIAL_MS = 1000
/** After a failure, a node is not contacted again for this long. */
const AVOID_MS = 5000

export class Peers {
  readonly #settings: PeerAddress
  readonly #consequence: (url: string) => string
  readonly #clients = new Map<string, Promise<RpcClient>>()
  readonly #avoided = new Map<string, number>()
  readonly #closing = new AbortController()

  /** `consequence` returns the sentence with which a warning explains the effect of the missing connection. */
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
    const dialer = new NetworkDialer({ ...this.#settings, urls: [new URL(url)] })
    const established = await withEither(this.#closing.signal, timeoutSignal(DIAL_MS), (signal) =>
      dialer.tryEach(signal),
    )
    const silence = () => dialer.silence()
    return new RpcClient(
      singleConnection({ timeoutMs: dialer.timeoutMs, isNetwork: true, silence }),
      established,
    )
  }

  /** Closes the connection to a failed node, and avoids that node for a while. */
  avoid(url: string, error?: unknown): void {
    this.#avoided.set(url, now() + AVOID_MS)
    this.#clients.get(url)?.then(
      (client) => client.close(),
      () => {},
    )
    this.#clients.delete(url)
    if (error !== undefined) this.#warn(url, error as TetralogError)
  }

  /** Warns once about a configuration mistake. A node that is merely down causes no warning. */
  #warn(url: string, error: TetralogError): void {
    const { code, message } = error
    const isMistake =
      code === 'ERR_FORBIDDEN' ||
      code === 'ERR_FORMAT' ||
      code === 'ERR_INVALID_ARGUMENT' ||
      isAboutCertificate(error)
    if (!isMistake || !isFirstWarningOf(this, 'link', url)) return
    warn('TETRALOG_NODE_LINK', `${this.#consequence(url)} ${message}`)
  }

  close(): void {
    this.#closing.abort()
    for (const url of this.#clients.keys()) this.avoid(url)
  }
}
