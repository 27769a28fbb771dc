// Sends requests to the node that holds a lease. Such requests are rare, so they and their replies travel through the
// journal as state values, and need no connection between the nodes.

import type { FencingToken } from '../core/calls/writer.js'
import { type ErrorData, fromData, toData } from '../core/errors/error-data.js'
import { isOutdatedDecision } from '../core/errors/errors.js'
import type { Conditions } from '../core/health/conditions.js'
import { isTemporary, longWait, Task } from '../core/loop/task.js'
import { within } from '../core/loop/time.js'
import { decodeRecord, encodeRecord } from '../core/state/records.js'
import type { StateLog } from '../core/state/state-log.js'
import { randomId } from './items.js'
import type { LeaseManager } from './leases.js'

export const REQUESTS = 'question/'
/** How often a node that waits for a reply checks whether the other node still holds the lease. */
const POLL_MS = 500
/** This value changes with each `erase()`, and so fences the requests that are under way. */
const ERASURE = 'questionsErased'

/** Whether a request or reply may have an application's text: a key, or an error message. */
const hasText = (value: Uint8Array): boolean =>
  /"error":|"given":"/.test(Buffer.from(value).toString())

/** Undefined means that no node was there to handle the request. */
export type Reply = { readonly value: unknown } | undefined

/** The stored value. It starts as the request, the holder replaces it with the reply, and the requester removes it. */
type RequestRecord =
  | { readonly name: string; readonly question: unknown }
  | { readonly answer?: Reply; readonly error?: ErrorData }

export class NodeRequests {
  /** Handles a request about a lease that this node holds. */
  onRequest: ((name: string, question: unknown) => Promise<Reply>) | undefined
  readonly #state: StateLog
  readonly #leases: LeaseManager
  readonly #conditions: Conditions
  readonly #prefix: string
  /** This node's pending requests, each with the function that wakes its caller. */
  readonly #pending = new Map<string, () => void>()

  constructor(state: StateLog, leases: LeaseManager, node: string, conditions: Conditions) {
    this.#conditions = conditions
    this.#state = state
    this.#leases = leases
    this.#prefix = `${REQUESTS}${node}/`
  }

  /**
   * Sends a request to the holder of a lease. Returns undefined if no other node holds it, if the holder loses it
   * before replying, if a compaction comes in between, or if the signal is aborted. `question` may withdraw the request
   * by returning undefined. A compaction after that call keeps a request with text from being stored.
   */
  async ask(
    name: string,
    question: () => unknown,
    signal: AbortSignal | undefined,
  ): Promise<Reply> {
    const lease = await this.#leases.heldElsewhere(name)
    if (lease === undefined) return undefined
    const own = this.#prefix + randomId()
    this.#pending.set(own, () => {})
    try {
      const erasure = await this.#erasureToken()
      const asked = await question()
      if (asked === undefined || !(await this.#store(own, { name, question: asked }, erasure)))
        return undefined
      while (!signal?.aborted) {
        const changed = new Promise<void>((resolve) => this.#pending.set(own, resolve))
        const hasIt = (await this.#leases.heldElsewhere(name)) === lease
        const bytes = await this.#state.get('node', own)
        const stored = bytes && (decodeRecord(bytes) as RequestRecord)
        if (stored !== undefined && !('name' in stored)) {
          if (stored.error !== undefined) throw fromData(stored.error)
          return stored.answer
        }
        if (!hasIt) break
        await within(POLL_MS, changed, undefined)
      }
      return undefined
    } finally {
      this.#pending.delete(own)
      // If this fails, `sweep()` removes the value later.
      this.#state.set('node', own, undefined, -1).catch(() => {})
    }
  }

  /** Returns a fencing token that holds until the next `erase()`, on whichever node. */
  async #erasureToken(): Promise<FencingToken> {
    return { kind: 'node', name: ERASURE, value: await this.#state.get('node', ERASURE) }
  }

  /** Returns false if a fencing token no longer holds. `erasure` counts only for a record with text. */
  async #store(
    name: string,
    record: RequestRecord,
    erasure: FencingToken,
    ...tokens: FencingToken[]
  ): Promise<boolean> {
    const value = encodeRecord(record)
    const all = hasText(value) ? [erasure, ...tokens] : tokens
    try {
      await this.#state.commit([{ kind: 'node', name, value, dependsOn: -1 }], all)
      return true
    } catch (error) {
      if (isOutdatedDecision(error)) return false
      throw error
    }
  }

  /**
   * Called when a request's value has changed. Wakes the requester, or handles the request if this node holds the
   * lease.
   */
  async changed(name: string): Promise<void> {
    if (name.startsWith(this.#prefix)) return this.#pending.get(name)?.()
    const value = this.#leases.mayHoldAny ? await this.#state.get('node', name) : undefined
    // This must not be awaited: the caller is the loop that applies entries, which the reply itself needs.
    if (value !== undefined) this.#answer(name, value).catch(() => {})
  }

  async #answer(name: string, value: Uint8Array): Promise<void> {
    const stored = decodeRecord(value) as RequestRecord
    if (!('name' in stored) || !(await this.#leases.holds(stored.name))) return
    const erasure = await this.#erasureToken()
    const reply = await Promise.resolve(this.onRequest?.(stored.name, stored.question)).then(
      (answer): RequestRecord => ({ answer }),
      (error: unknown): RequestRecord => ({ error: toData(error) }),
    )
    const token = { kind: 'node', name, value } as const
    // The requester may wait for as long as this node holds the lease, so a reply must not get lost before then.
    const mayRetry = (error: unknown): boolean =>
      isTemporary(error) && this.#leases.fencingTokenOf(stored.name) !== undefined
    const store = async () =>
      (await this.#store(name, reply, erasure, token)) || this.#store(name, {}, erasure, token)
    const waiting = longWait('This node cannot store its reply to another node.')
    await new Task({ backoff: [POLL_MS, 10 * POLL_MS], waiting, listedIn: this.#conditions }).retry(
      store,
      mayRetry,
    )
  }

  /**
   * Replaces the requests and replies that have text by an empty reply, for a compaction. Their senders may be dead.
   * One that is still waiting takes this as a timeout.
   */
  async erase(): Promise<void> {
    const empty = encodeRecord({} satisfies RequestRecord)
    const withoutText = (value: Uint8Array | undefined) => (value && hasText(value) ? empty : value)
    await this.#state.set('node', ERASURE, Buffer.from(randomId()), -1)
    for await (const page of this.#state.list('node', REQUESTS))
      await Promise.all(page.map(({ name }) => this.#state.change('node', name, withoutText)))
  }

  /** Removes this node's abandoned requests. */
  async sweep(): Promise<void> {
    for await (const page of this.#state.list('node', this.#prefix)) {
      for (const { name } of page)
        if (!this.#pending.has(name)) await this.#state.set('node', name, undefined, -1)
    }
  }
}
