// Forwards a node's appends to the node that is currently writing, so that the two do not race for each entry. If
// forwarding fails, the node puts the appends itself, and their deduplication tokens prevent duplicates.

import type { NativeNode } from '../core/addon/binding.js'
import { Outcomes } from '../core/append/receipt.js'
import type { TetralogError } from '../core/errors/errors.js'
import type { Conditions } from '../core/health/conditions.js'
import { within } from '../core/loop/time.js'
import { isWriterFailure } from '../remote/rpc/written.js'
import { FORWARD } from './calls.js'
import type { PeerAddress } from './interface/node-settings.js'
import { Peers } from './peers.js'

const REPLY_MS = 2000
const NOTHING = new Uint8Array()

export class Forwarding {
  /** Whether forwarded appends are in flight. Later appends wait for them, to keep their order. */
  isBusy = false
  readonly #native: NativeNode
  readonly #peers: Peers
  readonly #reach: (item: number) => Promise<void>

  /** `reach` must resolve when this node has applied the given entry. */
  constructor(
    native: NativeNode,
    settings: PeerAddress,
    conditions: Conditions,
    reach: (item: number) => Promise<void>,
  ) {
    this.#native = native
    this.#peers = new Peers(
      settings,
      conditions,
      (url) =>
        `Appends cannot be sent to the node at ${url}, so this node writes them to the journal itself.`,
    )
    this.#reach = reach
  }

  mayTry(url: string): boolean {
    return this.#peers.mayTry(url)
  }

  /**
   * Sends the pending appends to the node `to` at `url`. Any that get no outcome return to the backlog. Never rejects.
   */
  async forward(url: string, to: string, journal: string): Promise<void> {
    this.isBusy = true
    let outcomes: Uint8Array = NOTHING
    try {
      const rpc = await this.#peers.connect(url)
      const call = rpc.call(FORWARD, { to, journal, submission: this.#native.lend() })
      const answer = await within(REPLY_MS, call, undefined)
      if (answer === undefined) throw new Error('no reply')
      // Catch up first, so that callers can read their own writes, or the events that made their append conflict.
      await this.#reach(answer.item)
      outcomes = verdictsOf(answer.outcomes)
      if (outcomes.length < answer.outcomes.length) this.#peers.avoid(url)
    } catch (error) {
      this.#peers.avoid(url, error)
    }
    this.isBusy = false
    if (!this.#peers.isClosed) this.#native.takeBack(outcomes)
  }

  close(): void {
    this.#peers.close()
  }
}

/** Returns the outcomes up to the first failure that the other node is to blame for. The rest must be tried again. */
function verdictsOf(bytes: Uint8Array): Uint8Array {
  const outcomes = new Outcomes(bytes)
  while (
    !outcomes.atEnd &&
    !(outcomes.failed && isWriterFailure(outcomes.error() as TetralogError))
  )
    outcomes.next()
  return bytes.subarray(0, outcomes.offset)
}
