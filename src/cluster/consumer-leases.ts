// Decides which node runs a consumer: the one that holds the lease on its name.

import { consumerRunning, hasCode } from '../base/errors.js'
import { aborted } from '../base/loop/abort.js'
import { within } from '../base/loop/time.js'
import { now } from '../base/platform.js'
import type { ConsumerContext } from '../features/consumers/context.js'
import type {
  AskHere,
  ConsumerLeases,
  ConsumerRequest,
  OwnerCall,
  OwnerReply,
} from '../features/consumers/ownership/owners.js'
import type { PullRequest } from '../features/consumers/pull/calls.js'
import type { PeerAddress } from '../log/node-settings.js'
import type { FencingToken } from '../log/writer.js'
import type { Cluster } from './cluster.js'
import { CONSUMER_LEASES, type Lease } from './leases.js'
import { PullForwarder } from './pull-forwarder.js'

/** A change waits this long for a lease before it asks whether a consumer runs, and this long for the answer. */
const ASK_AFTER_MS = 1500
const ANSWER_MS = 5000
/** It waits at most this long for a lease whose node does not say so. */
const LEASE_WAIT_MS = 30_000
/** An owner goes on standby if the journal takes longer than this to grant it the lease. */
const TAKING_MS = 2000

/** Asks a node to give up the lease that it has for an owner, which has connected to another node since. */
interface Moved {
  readonly to: 'moved'
  readonly given: string
}

/** A call of a pull consumer, from a node without a link. */
interface Pull {
  readonly to: 'pull'
  readonly given: PullRequest
}

export class NodeConsumerLeases implements ConsumerLeases {
  readonly #cluster: Cluster
  /** Ends the lease of an owner that runs here, identified by its `holding` (ownership id). */
  readonly #endings = new Map<string, AbortController>()

  constructor(
    cluster: Cluster,
    askHere: AskHere,
    context: ConsumerContext,
    link: PeerAddress | undefined,
  ) {
    this.#cluster = cluster
    context.pullConsumers.nodes = new PullForwarder(cluster, context, link)
    cluster.requests.onRequest = async (leased, given) => {
      const [name, request] = [
        leased.slice(CONSUMER_LEASES.length),
        given as ConsumerRequest | Moved | Pull,
      ]
      if (request.to === 'pull') return context.pullConsumers.requestHere(request.given, undefined)
      if (request.to === 'moved') return { value: this.#endings.get(request.given)?.abort() }
      const answer = await askHere(name, request)
      // Who has asked sees of the consumer only what is saved.
      if (answer !== undefined && request.to !== 'saved')
        await askHere(name, { to: 'saved', given: undefined })
      return answer
    }
  }

  fencingTokenOf(name: string): FencingToken | undefined {
    return this.#cluster.leases.fencingTokenOf(CONSUMER_LEASES + name)
  }

  async runsElsewhere(name: string): Promise<boolean> {
    return (await this.#cluster.leases.elsewhere(CONSUMER_LEASES + name)) !== undefined
  }

  async run(
    name: string,
    holding: string,
    call: OwnerCall,
    begin: () => Promise<void>,
  ): Promise<void> {
    const { signal } = call
    let isStandby = false
    const standBy = async (): Promise<void> => {
      if (!isStandby && !signal?.aborted) await call.ask?.({ to: 'standBy' })
      isStandby = true
    }
    // One that comes back has to read its checkpoint again, because another node may have run it meanwhile.
    if (call.isRepeated || !this.#cluster.node.hasCaughtUp) await standBy()
    // Its last node may take a minute to notice that the connection is dead.
    if (call.isRepeated) this.ask(name, { to: 'moved', given: holding }, TAKING_MS).catch(() => {})
    while (!signal?.aborted) {
      const taking = this.#take(name)
      if ((await within(TAKING_MS, taking, 'late')) === 'late') await standBy().catch(() => {})
      const lease = await taking
      if (lease === undefined) {
        await standBy()
        await this.#cluster.leases.change(CONSUMER_LEASES + name, signal)
        continue
      }
      const ending = new AbortController()
      this.#endings.set(holding, ending)
      try {
        isStandby = false
        const ended = aborted(
          AbortSignal.any([ending.signal, lease.lost, ...(signal ? [signal] : [])]),
        )
        await Promise.race([begin(), aborted(ending.signal)])
        await ended
      } finally {
        if (this.#endings.get(holding) === ending) this.#endings.delete(holding)
        void lease.release()
      }
      await standBy()
    }
  }

  /** Returns undefined also while the node cannot write. */
  async #take(name: string): Promise<Lease | undefined> {
    const { leases, node } = this.#cluster
    try {
      return node.failure === undefined ? await leases.take(CONSUMER_LEASES + name) : undefined
    } catch (error) {
      if (hasCode(error, 'ERR_JOURNAL') || node.failure !== undefined) return undefined
      throw error
    }
  }

  async whileStopped<T>(name: string, change: () => Promise<T>): Promise<T> {
    const lease = await this.#takeUnlessRunning(name)
    try {
      return await change()
    } finally {
      await lease.release()
    }
  }

  /** Another node may have the lease for a change of its own, or be releasing it: `close()` does not wait for that. */
  async #takeUnlessRunning(name: string): Promise<Lease> {
    const { leases } = this.#cluster
    const request = { to: 'progress', given: undefined } as const
    for (const since = now(); ; await leases.change(CONSUMER_LEASES + name, undefined)) {
      const lease = await leases.take(CONSUMER_LEASES + name)
      if (lease !== undefined) return lease
      const waitedMs = now() - since
      if (waitedMs < ASK_AFTER_MS) continue
      if (waitedMs > LEASE_WAIT_MS || (await this.ask(name, request, ANSWER_MS)) !== undefined)
        throw consumerRunning(name, undefined, 'node')
    }
  }

  ask(
    name: string,
    request: ConsumerRequest | Moved,
    limitMs: number | undefined,
  ): Promise<OwnerReply> {
    const signal = limitMs === undefined ? undefined : AbortSignal.timeout(limitMs)
    return this.#cluster.requests.ask(CONSUMER_LEASES + name, request, signal)
  }
}
