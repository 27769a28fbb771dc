// Forwards a node's appends to the node that currently writes, so that the two do not race for each item. If that fails, the
// node puts them itself: their retry headers keep them from being stored twice.

import type { TetralogError } from '../base/errors.js'
import { within } from '../base/loop/time.js'
import { Outcomes } from '../log/append/receipt.js'
import type { PeerAddress } from '../log/node-settings.js'
import type { NativeNode } from '../native/binding.js'
import { isWriterFailure } from '../rpc/written.js'
import { FORWARD } from './calls.js'
import { Peers } from './peers.js'

const ANSWER_MS = 2000
const NOTHING = new Uint8Array()

export class Forwarding {
  /** Whether appends are with another node. Later ones wait for them. */
  isBusy = false
  readonly #native: NativeNode
  readonly #peers: Peers
  readonly #reach: (item: number) => Promise<void>

  /** `reach` resolves when this node's copy has an item. */
  constructor(native: NativeNode, settings: PeerAddress, reach: (item: number) => Promise<void>) {
    this.#native = native
    this.#peers = new Peers(
      settings,
      (url) =>
        `Appends cannot be sent to the node at ${url}, so this node competes with it for the journal, which is slower.`,
    )
    this.#reach = reach
  }

  mayTry(url: string): boolean {
    return this.#peers.mayTry(url)
  }

  /** Lets the node at an address validate the pending appends. Never rejects. */
  async forward(url: string, to: string, journal: string): Promise<void> {
    this.isBusy = true
    let outcomes: Uint8Array = NOTHING
    try {
      const rpc = await this.#peers.connect(url)
      const call = rpc.call(FORWARD, { to, journal, submission: this.#native.lend() })
      const answer = await within(ANSWER_MS, call, undefined)
      if (answer === undefined) throw new Error('no answer')
      // Its callers read what they have written, and decide again on what has refused them.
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
