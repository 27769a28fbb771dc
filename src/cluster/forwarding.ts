// Forwards a node's appends to the node that currently writes, so that the two do not race for each item. If that fails, the
// node puts them itself: their retry headers keep them from being stored twice.

import type { TetralogError } from '../base/errors.js'
import { within } from '../base/loop/time.js'
import { now } from '../base/platform.js'
import { warn } from '../base/warnings.js'
import { Outcomes } from '../log/append/receipt.js'
import type { PeerAddress } from '../log/node-settings.js'
import type { NativeNode } from '../native/binding.js'
import type { Address } from '../rpc/address.js'
import { isAboutCertificate } from '../rpc/certificate-refusal.js'
import { RpcClient } from '../rpc/client.js'
import { singleConnection } from '../rpc/dialer.js'
import { NetworkDialer } from '../rpc/network-dialer.js'
import { isWriterFailure } from '../rpc/written.js'
import { FORWARD } from './calls.js'

/** The time for connecting, and for the answer to a call. */
const DIAL_MS = 1000
const ANSWER_MS = 2000
/** A node that has failed is left alone for this long. */
const AVOID_MS = 5000
const NOTHING = new Uint8Array()

export class Forwarding {
  /** Whether appends are with another node. Later ones wait for them. */
  isBusy = false
  readonly #native: NativeNode
  readonly #settings: PeerAddress
  readonly #reach: (item: number) => Promise<void>
  readonly #clients = new Map<string, RpcClient>()
  readonly #avoided = new Map<string, number>()
  readonly #warned = new Set<string>()
  readonly #closing = new AbortController()

  /** `reach` resolves when this node's copy has an item. */
  constructor(native: NativeNode, settings: PeerAddress, reach: (item: number) => Promise<void>) {
    this.#native = native
    this.#settings = settings
    this.#reach = reach
  }

  mayTry(url: string): boolean {
    return now() >= (this.#avoided.get(url) ?? 0)
  }

  /** Lets the node at an address validate the pending appends. Never rejects. */
  async forward(url: string, to: string, journal: string): Promise<void> {
    this.isBusy = true
    let outcomes: Uint8Array = NOTHING
    try {
      const rpc = this.#clients.get(url) ?? (await this.#dial(url))
      const call = rpc.call(FORWARD, { to, journal, submission: this.#native.lend() })
      const answer = await within(ANSWER_MS, call, undefined)
      if (answer === undefined) throw new Error('no answer')
      // Its callers read what they have written, and decide again on what has refused them.
      await this.#reach(answer.item)
      outcomes = verdictsOf(answer.outcomes)
      if (outcomes.length < answer.outcomes.length) this.#avoid(url)
    } catch (error) {
      this.#avoid(url)
      this.#warn(url, error as TetralogError)
    }
    this.isBusy = false
    if (!this.#closing.signal.aborted) this.#native.takeBack(outcomes)
  }

  async #dial(url: string): Promise<RpcClient> {
    const signal = AbortSignal.any([this.#closing.signal, AbortSignal.timeout(DIAL_MS)])
    const rpc = await connectToNode({ ...this.#settings, url: new URL(url) }, signal)
    this.#clients.set(url, rpc)
    return rpc
  }

  #avoid(url: string): void {
    this.#avoided.set(url, now() + AVOID_MS)
    void this.#clients.get(url)?.close()
    this.#clients.delete(url)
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
    warn(
      'TETRALOG_NODE_LINK',
      `Appends cannot be sent to the node at ${url}, so this node competes with it for the journal, which is slower. ${message}`,
    )
  }

  close(): void {
    this.#closing.abort()
    for (const url of this.#clients.keys()) this.#avoid(url)
  }
}

/** Returns the outcomes before the first one that is a failure of the other node. */
function verdictsOf(bytes: Uint8Array): Uint8Array {
  const outcomes = new Outcomes(bytes)
  while (
    !outcomes.atEnd &&
    !(outcomes.failed && isWriterFailure(outcomes.error() as TetralogError))
  )
    outcomes.next()
  return bytes.subarray(0, outcomes.offset)
}

/** Connects to another node. Its calls fail when the connection is lost, because their caller has another way. */
async function connectToNode(
  { url, ...credentials }: Address,
  signal: AbortSignal,
): Promise<RpcClient> {
  const dialer = new NetworkDialer({ urls: [url], ...credentials })
  const established = await dialer.tryEach(signal)
  const silence = () => dialer.silence()
  return new RpcClient(
    singleConnection({ timeoutMs: dialer.timeoutMs, isNetwork: true, silence }),
    established,
  )
}
