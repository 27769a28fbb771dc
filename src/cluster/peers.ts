// RPC connections to other nodes. They do not reconnect: a call fails with its connection, and the caller falls back to
// the journal.

import type { TetralogError } from '../core/errors/errors.js'
import type { Conditions } from '../core/health/conditions.js'
import { withEither } from '../core/loop/abort.js'
import { now, timeoutSignal } from '../core/loop/platform.js'
import { Task } from '../core/loop/task.js'
import { isAboutCertificate } from '../remote/rpc/certificate-refusal.js'
import { RpcClient } from '../remote/rpc/client.js'
import { singleConnection } from '../remote/rpc/dialer.js'
import { NetworkDialer } from '../remote/rpc/network-dialer.js'
import type { PeerAddress } from './interface/node-settings.js'

const DIAL_MS = 1000
/** After a failure, a node is not contacted again for this long. */
const AVOID_MS = 5000

/** Whether an error shows a mistake in the configuration, and not a node that is merely down. */
function isMistake(error: unknown): error is TetralogError {
  if (error === undefined) return false
  const { code } = error as TetralogError
  return (
    code === 'ERR_FORBIDDEN' ||
    code === 'ERR_FORMAT' ||
    code === 'ERR_INVALID_ARGUMENT' ||
    isAboutCertificate(error as TetralogError)
  )
}

export class Peers {
  readonly #settings: PeerAddress
  readonly #conditions: Conditions
  readonly #consequence: (url: string) => string
  readonly #clients = new Map<string, Promise<RpcClient>>()
  readonly #avoided = new Map<string, number>()
  /** The tasks that probe the links with a mistake, by URL. */
  readonly #probes = new Map<string, Task>()
  readonly #closing = new AbortController()

  /** `consequence` returns the sentence with which a problem explains the effect of the missing connection. */
  constructor(settings: PeerAddress, conditions: Conditions, consequence: (url: string) => string) {
    this.#settings = settings
    this.#conditions = conditions
    this.#consequence = consequence
  }

  get isClosed(): boolean {
    return this.#closing.signal.aborted
  }

  mayTry(url: string): boolean {
    return now() >= (this.#avoided.get(url) ?? 0)
  }

  connect(url: string): Promise<RpcClient> {
    return this.#clients.getOrInsertComputed(url, () => this.#dial(url))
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
    if (isMistake(error) && !this.isClosed && !this.#probes.has(url)) this.#report(url, error)
  }

  /** Lists a mistake until it is corrected or the node has gone. It probes, because no call may need this link again. */
  #report(url: string, { message }: TetralogError): void {
    const task = new Task({ keeps: 'nothing', backoff: [AVOID_MS, AVOID_MS] })
    this.#probes.set(url, task)
    this.#conditions.raise(task, {
      code: 'NODE_LINK',
      message: `${this.#consequence(url)} ${message}`,
    })
    void task.run(async () => {
      if ((await this.#isStillMistaken(url)) || task.isStopped) return AVOID_MS
      this.#probes.delete(url)
      this.#conditions.end(task)
      task.stop()
      return AVOID_MS
    }, AVOID_MS)
  }

  async #isStillMistaken(url: string): Promise<boolean> {
    try {
      const client = await this.#dial(url)
      const { right, isLimited } = client.peer
      void client.close()
      return right !== 'admin' || isLimited === true
    } catch (error) {
      return isMistake(error)
    }
  }

  close(): void {
    this.#closing.abort()
    for (const task of this.#probes.values()) task.stop()
    for (const url of this.#clients.keys()) this.avoid(url)
  }
}
