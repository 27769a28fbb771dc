// Requests to the node that holds a lease, and its replies. They are rare, and go through the journal as values, so they need
// no RPC connection between the nodes.
import { type ErrorData, fromData, toData } from '../base/error-data.js'
import { within } from '../base/loop/time.js'
import { decodeRecord, encodeRecord } from '../log/state/records.js'
import type { StateLog } from '../log/state/state-log.js'
import { randomId } from './items.js'
import type { Leases } from './leases.js'

export const REQUESTS = 'question/'
/** How often a node that waits for a reply checks whether the other node still holds the lease. */
const POLL_MS = 500

/** Undefined says that nobody is there to answer. */
export type Reply = { readonly value: unknown } | undefined

/** `question` is the request. The reply replaces it, and the requester removes it. */
type Stored =
  | { readonly name: string; readonly question: unknown }
  | { readonly answer?: Reply; readonly error?: ErrorData }

export class NodeRequests {
  /** Replies to a request about a lease that this node holds. */
  onRequest: ((name: string, question: unknown) => Promise<Reply>) | undefined
  readonly #state: StateLog
  readonly #leases: Leases
  readonly #prefix: string
  /** This node's pending requests, each with the function that wakes its caller. */
  readonly #open = new Map<string, () => void>()

  constructor(state: StateLog, leases: Leases, node: string) {
    this.#state = state
    this.#leases = leases
    this.#prefix = `${REQUESTS}${node}/`
  }

  /** Sends a request to the node that holds a lease. Returns undefined if none does, or it loses the lease before it replies. */
  async ask(name: string, question: unknown, signal: AbortSignal | undefined): Promise<Reply> {
    const lease = await this.#leases.elsewhere(name)
    if (lease === undefined) return undefined
    const own = this.#prefix + randomId()
    this.#open.set(own, () => {})
    try {
      await this.#state.set('node', own, encodeRecord({ name, question } satisfies Stored), -1)
      while (!signal?.aborted) {
        const changed = new Promise<void>((resolve) => this.#open.set(own, resolve))
        const hasIt = (await this.#leases.elsewhere(name)) === lease
        const bytes = await this.#state.get('node', own)
        const stored = bytes && (decodeRecord(bytes) as Stored)
        if (stored !== undefined && !('name' in stored)) {
          if (stored.error !== undefined) throw fromData(stored.error)
          return stored.answer
        }
        if (!hasIt) break
        await within(POLL_MS, changed, undefined)
      }
      return undefined
    } finally {
      this.#open.delete(own)
      // A failure here is left to `sweep()`.
      this.#state.set('node', own, undefined, -1).catch(() => {})
    }
  }

  /** Handles an incoming request or reply. */
  async changed(name: string): Promise<void> {
    if (name.startsWith(this.#prefix)) return this.#open.get(name)?.()
    const value = this.#leases.hasAny ? await this.#state.get('node', name) : undefined
    const stored = value && (decodeRecord(value) as Stored)
    if (
      stored === undefined ||
      !('name' in stored) ||
      this.#leases.fencingTokenOf(stored.name) === undefined
    )
      return
    // Not awaited, because the node has to go on with the journal for it.
    void Promise.resolve(this.onRequest?.(stored.name, stored.question))
      .then(
        (answer): Stored => ({ answer }),
        (error: unknown): Stored => ({ error: toData(error) }),
      )
      .then((answer) =>
        this.#state
          .fenced({ kind: 'node', name, value })
          .set('node', name, encodeRecord(answer), -1),
      )
      .catch(() => {})
  }

  /** Removes the requests of this node that nobody waits for. */
  async sweep(): Promise<void> {
    for await (const page of this.#state.list('node', this.#prefix)) {
      for (const { name } of page)
        if (!this.#open.has(name)) await this.#state.set('node', name, undefined, -1)
    }
  }
}
