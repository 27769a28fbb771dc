// Session consistency on a cluster node. A load balancer may send a caller to any node, and the caller must not read older
// state than it has already written or seen.
//
// A read first catches up with the journal, which needs nothing from the caller. If that fails, so does the read. A node with
// `reads: 'local'` then reads its own copy instead, unless the caller proves that it has seen more, with a position or with the
// session token of an earlier response.

import { staleCopy } from '../../cluster/errors.js'
import { CLUSTER_STATS } from '../../cluster/interface/calls.js'
import { removalsOf } from '../../core/addon/engine.js'
import type { StoreContext } from '../../core/context.js'
import { describe } from '../../core/errors/describe.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { aborted } from '../../core/loop/abort.js'
import { clearInterval, setInterval } from '../../core/loop/platform.js'
import { within } from '../../core/loop/time.js'
import type { Store } from '../../store.js'
import { contextOf } from '../../store.js'
import type { NodeProblem } from '../../types/index.js'

export const SESSION_HEADER = 'tetralog-session'
const STALE_HEADER = 'tetralog-stale'

/** How often a read that waits for the journal checks whether the node has given up on it. */
const PROBLEM_CHECK_MS = 100
const TOKEN = /^(\d{1,16})\.(\d{1,16})$/

/**
 * Replaces the deletion count in a limited caller's session token, which must not reveal the deletions of other tenants. It is
 * so high that a stale node never satisfies it.
 */
const UNCOUNTED = Number.MAX_SAFE_INTEGER

/** Two counts that only grow, and are the same on all nodes at the same entry of the journal. */
interface SessionCounts {
  events: number
  deletions: number
}

type Reason = NodeProblem['reason']

export class SessionReads {
  readonly #context: StoreContext
  /** The catch-up round in progress, and the next one, which all reads that arrive meanwhile share. */
  #present: Promise<unknown> = Promise.resolve()
  #next: Promise<Reason | undefined> | undefined

  /** Returns undefined unless the store is a cluster node. */
  static of(store: Store): SessionReads | undefined {
    const context = contextOf(store, 'serve')
    return context.info.isNode ? new SessionReads(context) : undefined
  }

  private constructor(context: StoreContext) {
    this.#context = context
  }

  /** Begins a request, with the session token that it sent. */
  begin(token: string | string[] | undefined, isLimited: boolean): SessionRequest {
    const [, events = '0', deletions = '0'] = TOKEN.exec(String(token)) ?? []
    if (token && !TOKEN.test(String(token))) {
      const problem = `must be the value of an earlier response, not ${describe(token)}`
      throw invalidArgument('Tetralog-Session', problem)
    }
    const seen = { events: Number(events), deletions: Number(deletions) }
    if (isLimited && token) seen.deletions = UNCOUNTED
    return new SessionRequest(this, seen, isLimited)
  }

  /** Returns the counts that this node has applied. */
  applied(): SessionCounts {
    const { session } = this.#context
    if (session.closed) return { events: 0, deletions: 0 }
    const { native } = session
    return { events: native.newest() + 1, deletions: removalsOf(native) }
  }

  get isFollowing(): boolean {
    return this.#context.session.health.problem === undefined
  }

  /** Resolves once this node has applied everything that is in the journal now, or with the problem that prevents it. */
  catchUp(): Promise<Reason | undefined> {
    if (this.#context.session.health.hasCurrentReads) return this.#catchUpOrFail()
    this.#next ??= this.#present.then(() => {
      this.#next = undefined
      const round = this.#round()
      this.#present = round.catch(() => {})
      return round
    })
    return this.#next
  }

  async #catchUpOrFail(): Promise<undefined> {
    const { session } = this.#context
    await session.catchUp?.('read')
    // A reader of a shared directory updates its counts with this.
    if (!session.native.catchUpNow()) await session.native.head()
  }

  async #round(): Promise<Reason | undefined> {
    const { session, writer } = this.#context
    let caughtUp: Promise<{ error?: unknown }> | undefined
    let outcome: { error?: unknown } | undefined
    let reason: Reason | undefined
    do {
      reason = (await writer.call(CLUSTER_STATS, undefined))?.problem?.reason
      if (reason !== undefined) break
      // A healthy node that cannot catch up in time is far behind. Fail, so that the client tries another one.
      if (outcome !== undefined) throw outcome.error
      caughtUp ??= Promise.resolve(session.catchUp?.('read')).then(
        () => ({}),
        (error: unknown) => ({ error }),
      )
      outcome = await within(PROBLEM_CHECK_MS, caughtUp, undefined)
    } while (outcome === undefined || 'error' in outcome)
    // A reader of a shared directory updates its counts with this.
    await session.native.head()
    return reason
  }
}

export class SessionRequest {
  readonly #reads: SessionReads
  readonly #seen: SessionCounts
  readonly #isLimited: boolean
  /** Why the node could not catch up. If this is set, the read may be stale. */
  #reason: Reason | undefined

  constructor(reads: SessionReads, seen: SessionCounts, isLimited: boolean) {
    this.#isLimited = isLimited
    this.#reads = reads
    this.#seen = seen
  }

  /** Records that the caller has seen the event at a position. */
  saw(position: number): void {
    this.#seen.events = Math.max(this.#seen.events, position + 1)
  }

  /** Waits until a read may begin, or throws. `position` is that of an event which the request names. */
  async beforeRead(position = -1): Promise<void> {
    this.#reason = await this.#reads.catchUp()
    const { events, deletions } = this.#reads.applied()
    const seen = this.#seen
    this.refuseIfStale(events <= position || events < seen.events || deletions < seen.deletions)
  }

  /** Like `beforeRead()`, for state that the session token does not track, such as that of consumers. */
  async beforeStateRead(): Promise<void> {
    await this.beforeRead()
    this.refuseIfStale(this.#seen.events > 0)
  }

  /** Throws if the node lacks something that the caller has seen, and could not catch up with the journal. */
  refuseIfStale(lacksSeen: boolean): void {
    if (lacksSeen && this.#reason !== undefined) throw staleCopy(this.#reason)
  }

  /** Calls back when the node has not followed its journal for `ms`, so that a stream can end and its client try another node. */
  whenCutOff(ms: number, signal: AbortSignal, end: () => void): void {
    let wasFollowing = true
    const timer = setInterval(() => {
      if (!wasFollowing && !this.#reads.isFollowing) end()
      wasFollowing = this.#reads.isFollowing
    }, ms).unref()
    void aborted(signal).then(() => clearInterval(timer))
  }

  get isStale(): boolean {
    return this.#reason !== undefined
  }

  /** Returns the session headers for the response. The token never decreases, even on a node that is behind. */
  headers(): Record<string, string> {
    const [own, seen] = [this.#reads.applied(), this.#seen]
    const deletions = this.#isLimited ? UNCOUNTED : Math.max(own.deletions, seen.deletions)
    const token = `${Math.max(own.events, seen.events)}.${deletions}`
    return { [SESSION_HEADER]: token, ...(this.isStale && { [STALE_HEADER]: 'true' }) }
  }
}
