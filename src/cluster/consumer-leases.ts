// Decides which node runs a consumer, by means of a lease on the consumer's name.

import type { AskHere, ConsumerLeases, RecordsUpdate } from '../consumers/ownership/owners.js'
import type { ConsumerRequest, OwnerCall, OwnerReply } from '../consumers/ownership/protocol.js'
import type { PullRequest } from '../consumers/pull/calls.js'
import { pullConsumers } from '../consumers/pull/pull-consumers.js'
import { readKeys, readRecord } from '../consumers/state/records.js'
import type { FencingToken } from '../core/calls/writer.js'
import type { WriterContext } from '../core/context.js'
import { consumerRunning } from '../core/errors/errors.js'
import { aborted } from '../core/loop/abort.js'
import { now, timeoutSignal } from '../core/loop/platform.js'
import { isTemporary } from '../core/loop/task.js'
import { within } from '../core/loop/time.js'
import type { Cluster } from './cluster.js'
import type { PeerAddress } from './interface/node-settings.js'
import { CONSUMER_LEASES, type NodeLease } from './leases.js'
import { PullForwarder } from './pull-forwarder.js'

/** How long a change to a stopped consumer waits for the lease before it asks the holder whether the consumer is running. */
const ASK_AFTER_MS = 1500
/** How long it waits for the reply. */
const REPLY_MS = 5000
/** How long it waits in total if the holder never confirms that the consumer is running. */
const LEASE_WAIT_MS = 30_000
/** An owner becomes a standby if acquiring the lease takes longer than this. */
const ACQUIRE_MS = 2000

/** Asks a node to release the lease that it holds for an owner which has since connected to another node. */
interface MovedRequest {
  readonly to: 'moved'
  readonly given: string
}

/** A pull consumer's call that is forwarded through the journal instead of a link. */
interface ForwardedPullRequest {
  readonly to: 'pull'
  readonly given: PullRequest
}

export class NodeConsumerLeases implements ConsumerLeases {
  readonly #cluster: Cluster
  readonly #state: WriterContext['state']
  /** Maps the ownership id of each owner on this node to the controller that ends its lease. */
  readonly #endings = new Map<string, AbortController>()

  constructor(
    cluster: Cluster,
    askHere: AskHere,
    context: WriterContext,
    link: PeerAddress | undefined,
  ) {
    this.#cluster = cluster
    this.#state = context.state
    pullConsumers(context).nodes = new PullForwarder(cluster, context, link)
    cluster.requests.onRequest = async (leased, given) => {
      const [name, request] = [
        leased.slice(CONSUMER_LEASES.length),
        given as ConsumerRequest | MovedRequest | ForwardedPullRequest,
      ]
      if (request.to === 'pull') return pullConsumers(context).requestHere(request.given, undefined)
      if (request.to === 'moved') return { value: this.#endings.get(request.given)?.abort() }
      const answer = await askHere(name, request)
      // A node asks for the progress only to learn that the consumer runs, and the reply is stored.
      if (request.to === 'progress') return answer && { value: undefined }
      // The requesting node sees only the consumer's saved state, so save it before replying.
      if (answer !== undefined && request.to !== 'saved')
        await askHere(name, { to: 'saved', given: undefined })
      return answer
    }
  }

  fencingTokenOf(name: string): FencingToken | undefined {
    return this.#cluster.leases.fencingTokenOf(CONSUMER_LEASES + name)
  }

  async isLeased(name: string): Promise<boolean> {
    return (await this.#cluster.leases.idOf(CONSUMER_LEASES + name)) !== undefined
  }

  async runsElsewhere(name: string): Promise<boolean> {
    return (await this.#cluster.leases.heldElsewhere(CONSUMER_LEASES + name)) !== undefined
  }

  /**
   * Competes for the lease until the call is aborted. Calls `begin` each time the lease is acquired, and keeps the
   * owner on standby in between.
   */
  async run(
    name: string,
    holding: string,
    call: OwnerCall,
    begin: RecordsUpdate<void>,
  ): Promise<void> {
    const { signal } = call
    let isStandby = false
    const standBy = async (): Promise<void> => {
      if (!isStandby && !signal?.aborted) await call.ask?.({ to: 'standBy' })
      isStandby = true
    }
    // A reconnecting owner must reload its checkpoint, because another node may have run the consumer meanwhile.
    if (call.isRepeated || !this.#cluster.node.hasCaughtUp) await standBy()
    // Its previous node may need a minute to notice the dead connection, so ask it to release the lease now.
    if (call.isRepeated) this.ask(name, { to: 'moved', given: holding }, ACQUIRE_MS).catch(() => {})
    while (!signal?.aborted) {
      const taking = this.#take(name)
      if ((await within(ACQUIRE_MS, taking, 'late')) === 'late') await standBy().catch(() => {})
      const lease = await taking
      if (lease === undefined) {
        await standBy()
        await this.#cluster.leases.waitForChange(CONSUMER_LEASES + name, signal)
        continue
      }
      const ending = new AbortController()
      this.#endings.set(holding, ending)
      try {
        isStandby = false
        const ended = aborted(ending.signal, lease.lost, signal)
        await Promise.race([begin([lease.fencingToken]), aborted(ending.signal)])
        await ended
      } finally {
        if (this.#endings.get(holding) === ending) this.#endings.delete(holding)
        void lease.release()
      }
      await standBy()
    }
  }

  /** Tries to acquire the lease. Returns undefined if another node holds it, or if this node cannot write. */
  async #take(name: string): Promise<NodeLease | undefined> {
    const { node, leases } = this.#cluster
    try {
      return node.failure === undefined ? await leases.take(CONSUMER_LEASES + name) : undefined
    } catch (error) {
      if (isTemporary(error) || node.failure !== undefined) return undefined
      throw error
    }
  }

  async during<T>(name: string, change: RecordsUpdate<T>, preempts: boolean): Promise<T> {
    const { leases } = this.#cluster
    if (preempts)
      return leases.during(CONSUMER_LEASES + name, (token) => change([token]), { preempt: true })
    const lease = await this.#takeUnlessRunning(name)
    try {
      return await change([lease.fencingToken])
    } finally {
      await lease.release()
    }
  }

  eraseRequests(): Promise<void> {
    return this.#cluster.requests.erase()
  }

  /**
   * Acquires the lease, or throws if the consumer runs on another node. A held lease does not prove that it runs: the
   * holder may be changing the consumer too, or still be releasing the lease, since `close()` does not wait for that.
   */
  async #takeUnlessRunning(name: string): Promise<NodeLease> {
    const { leases } = this.#cluster
    const request = { to: 'progress', given: undefined } as const
    for (const since = now(); ; await leases.waitForChange(CONSUMER_LEASES + name, undefined)) {
      const lease = await leases.take(CONSUMER_LEASES + name)
      if (lease !== undefined) return lease
      const waitedMs = now() - since
      if (waitedMs < ASK_AFTER_MS) continue
      if (waitedMs > LEASE_WAIT_MS || (await this.ask(name, request, REPLY_MS)) !== undefined)
        throw consumerRunning(name, undefined, 'node')
    }
  }

  async ask(
    name: string,
    request: ConsumerRequest | MovedRequest,
    limitMs: number | undefined,
  ): Promise<OwnerReply> {
    const signal = limitMs === undefined ? undefined : timeoutSignal(limitMs)
    let isDone = false
    const question = async () => {
      isDone = await this.#hasKeyLeft(name, request)
      return isDone ? undefined : request
    }
    const reply = await this.#cluster.requests.ask(CONSUMER_LEASES + name, question, signal)
    return isDone ? { value: 0 } : reply
  }

  /**
   * Whether a request is about a parked key that no longer waits. A compaction may have purged that key, and the request
   * would store it again.
   */
  async #hasKeyLeft(name: string, request: ConsumerRequest | MovedRequest): Promise<boolean> {
    if (request.to === 'moved' || typeof request.given !== 'string' || !request.only?.count)
      return false
    const { since = '' } = (await readRecord(this.#state, name)) ?? {}
    return (await readKeys(this.#state, name, since, [request.given])).length === 0
  }
}
