// Decides, in the writer, which process runs each consumer.
//
// Any number of processes may call `consume()` with the same name, but only one may handle events and save the
// checkpoint. That one is the owner, and the others are on standby. Each keeps a `HOLD_CONSUMER` call open, through
// which the writer tells it when to run, and forwards calls such as `retry()`. In a cluster, an owner also needs its
// node to hold the consumer's lease.
//
// Every save is fenced: it is accepted only under the grant with which its owner was told to run, and on a node only
// under that lease. So a compaction that revokes either can change the consumer's records, whatever its owner is doing.

import type { FencingToken, NewValue } from '../../core/calls/writer.js'
import type { WriterContext } from '../../core/context.js'
import { perStore } from '../../core/context.js'
import { consumerRunning, hasCode, isOutdatedDecision } from '../../core/errors/errors.js'
import { aborted, offAbort, onAbort } from '../../core/loop/abort.js'
import { Locks } from '../../core/loop/locks.js'
import { Mutex } from '../../core/loop/mutex.js'
import { hostname, isAlive, now, setTimeout } from '../../core/loop/platform.js'
import { within } from '../../core/loop/time.js'
import { TIMEOUTS } from '../../core/loop/timeouts.js'
import type { StateLog } from '../../core/state/state-log.js'
import type { ParkedSelection } from '../parked.js'
import { type Owner, readRecord } from '../state/records.js'
import type { ConsumerRequest, OwnerCall, OwnerReply, RunningConsumerCalls } from './protocol.js'

/**
 * How long a name stays reserved for an owner that lost its connection or its writer, unless its process is known to
 * have ended.
 */
const GRACE_MS = 3000
const POLL_MS = 50
/** The prefix of a revoked owner's id in a consumer's record. */
const REVOKED = 'revoked '

/** How long the writer waits for an owner's reply. Each parked key that the request affects adds a millisecond. */
const answerMs = ({ only }: ConsumerRequest): number => TIMEOUTS.ownerReply + (only?.count ?? 0)

/** Changes a consumer's records. Its writes must carry the tokens. */
export type RecordsUpdate<T> = (tokens: readonly FencingToken[]) => Promise<T>

/** The leases of consumers among the nodes of a cluster. A consumer runs only on the node that has its lease. */
export interface ConsumerLeases {
  /** Returns the fencing token on which a consumer's saves are conditional, or undefined if this node does not hold its lease. */
  fencingTokenOf(name: string): FencingToken | undefined
  /** Whether any node has the lease, even one that has gone silent. */
  isLeased(name: string): Promise<boolean>
  runsElsewhere(name: string): Promise<boolean>
  /** Runs an owner whenever this node holds the lease, and keeps it on standby otherwise, until the call is aborted. */
  run(name: string, holding: string, call: OwnerCall, begin: RecordsUpdate<void>): Promise<void>
  /** Makes a change under the lease. Rejects if the consumer runs on another node, unless `preempts` is set. */
  during<T>(name: string, change: RecordsUpdate<T>, preempts: boolean): Promise<T>
  /** Removes the keys and error messages from the requests and replies that nodes have stored. */
  eraseRequests(): Promise<void>
  /** Calls a consumer on another node. Returns undefined if it is not running there, or does not reply in time. */
  ask(name: string, request: ConsumerRequest, timeoutMs: number | undefined): Promise<OwnerReply>
}

/** Calls a consumer that runs on this node. */
export type AskHere = (name: string, request: ConsumerRequest) => Promise<OwnerReply>

/** A call of `HOLD_CONSUMER` that has got the name. */
interface Holding {
  readonly owner: Owner
  readonly call: OwnerCall
}

/** The permission to save a consumer's records. */
interface Grant {
  /** The owner's id, or '' if the consumer was changed after its last owner. */
  readonly holding: string
  /** Set when the owner is told to run. On a node, it has the lease under which that was. */
  tokens?: readonly FencingToken[]
  /** Aborted when another grant replaces this one. */
  readonly ended: AbortController
}

export class ConsumerOwners {
  readonly #state: StateLog
  readonly #taken = new Map<string, Holding>()
  /** The most recent grant for each name under this writer. It outlasts a lost connection. */
  readonly #grants = new Map<string, Grant>()
  /** A name's lock is held while the writer changes that consumer. No run starts meanwhile. */
  readonly #changing = new Locks()
  /** When each name was last released. Other names count as free since this writer started. */
  readonly #freeSince = new Map<string, number>()
  readonly #beganAt = now()
  readonly #onFree = new Set<() => void>()
  #nodes: ConsumerLeases | undefined
  readonly #changes = new Mutex()

  constructor(state: StateLog) {
    this.#state = state
  }

  /** Makes ownership depend on the cluster's leases. A node calls this when it opens. */
  useLeases(create: (askHere: AskHere) => ConsumerLeases): void {
    this.#nodes = create((name, request) => this.#askHere(name, request))
  }

  /** Whether a consumer runs on another node. */
  async runsElsewhere(name: string): Promise<boolean> {
    return (await this.#nodes?.runsElsewhere(name)) === true
  }

  get names(): string[] {
    return [...this.#taken.keys()].filter((name) => this.#isHere(name))
  }

  isChanging(name: string): boolean {
    return this.#changing.isLocked(name)
  }

  /** Makes the caller the owner as soon as the name is free, until the call is aborted. */
  async hold(name: string, owner: Owner, call: OwnerCall): Promise<void> {
    const { signal } = call
    const own = { owner, call }
    let isStandby = false
    while (!signal?.aborted) {
      const previous = (await readRecord(this.#state, name))?.owner
      const taken = this.#taken.get(name)
      const isOwn = (this.#grants.get(name)?.holding ?? previous?.holding) === owner.holding
      const isAwaited = [owner.holding, REVOKED + owner.holding].includes(previous?.holding ?? '')
      const isReserved = !isAwaited && this.#mayReconnect(name, previous)
      const isFree = isOwn || (taken === undefined && !isReserved)
      if (isFree) return this.#run(name, own, !isStandby && call.isRepeated === true && !isOwn)
      if (!isStandby) {
        isStandby = true
        await call.ask?.({ to: 'standBy' })
      } else if (taken === undefined || this.#taken.has(name))
        await this.#waitForRelease(taken === undefined, signal)
    }
  }

  /** `isOutdated` is set for a caller that reconnects without a grant, and so must discard its state in memory. */
  async #run(name: string, own: Holding, isOutdated: boolean): Promise<void> {
    const { owner, call } = own
    const isWanted = (): boolean => !call.signal?.aborted && this.#taken.get(name) === own
    this.#taken.set(name, own)
    // Release synchronously on abort, so that the name is already free when `close()` resolves.
    const release = (): void => this.#release(name, own)
    onAbort(call.signal, release)
    try {
      // The reply waits for running handlers, which can outlast the grace period. So the caller has the name meanwhile,
      // but nobody has a grant.
      if (isOutdated) {
        this.#grant(name, '')
        await call.ask?.({ to: 'standBy' })
      }
      while (isWanted()) {
        const grant = this.#grant(name, owner.holding)
        const { signal } = grant.ended
        const begin: RecordsUpdate<void> = async (tokens) => {
          grant.tokens = tokens
          // The owner must be able to read everything that was saved or changed before its grant.
          await this.#changing.run(name, () => this.#state.settled())
          if (isWanted() && !signal.aborted) await call.ask?.({ to: 'run' })
        }
        if (this.#nodes) return await this.#nodes.run(name, owner.holding, call, begin)
        await begin([])
        await aborted(call.signal, signal)
        if (isWanted()) await call.ask?.({ to: 'standBy' })
      }
    } finally {
      release()
    }
  }

  #grant(name: string, holding: string): Grant {
    const grant = { holding, ended: new AbortController() }
    this.#grants.get(name)?.ended.abort()
    this.#grants.set(name, grant)
    return grant
  }

  /** Whether the previous owner is within its grace period, and may still reconnect. */
  #mayReconnect(name: string, previous: Owner | undefined): boolean {
    if (previous === undefined) return false
    if (previous.host === hostname() && !isAlive(previous.pid)) return false
    return now() - (this.#freeSince.get(name) ?? this.#beganAt) < GRACE_MS
  }

  /**
   * Resolves when any name is released or the signal is aborted. With `isSoon`, it resolves after `POLL_MS` at the
   * latest.
   */
  #waitForRelease(isSoon: boolean, signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve) => {
      const end = (): void => {
        this.#onFree.delete(end)
        offAbort(signal, end)
        resolve()
      }
      this.#onFree.add(end)
      onAbort(signal, end)
      if (isSoon || signal?.aborted) setTimeout(end, POLL_MS).unref()
    })
  }

  #release(name: string, own: Holding): void {
    if (this.#taken.get(name) !== own) return
    this.#taken.delete(name)
    this.#freeSince.set(name, now())
    for (const notify of [...this.#onFree]) notify()
  }

  /**
   * Commits an owner's values atomically. Rejects with ERR_CONSUMER_RUNNING if it has lost its grant or its lease.
   */
  async commit(name: string, holding: string, values: readonly NewValue[]): Promise<void> {
    const recorded = this.#grants.has(name) ? undefined : await readRecord(this.#state, name)
    const grant = this.#grants.get(name)
    if ((grant?.holding ?? recorded?.owner?.holding) !== holding) throw this.#runningError(name)
    const tokens = grant ? grant.tokens : []
    if (tokens === undefined) throw this.#runningError(name)
    if (!this.#isHere(name) || tokens[0] !== this.#nodes?.fencingTokenOf(name))
      throw consumerRunning(name, undefined, 'node')
    await this.#state.commit(values, tokens).catch((error: unknown) => {
      throw isOutdatedDecision(error) ? consumerRunning(name, undefined, 'node') : error
    })
  }

  /** Serialises changes to a value that several processes modify, such as the handover. */
  inOrder(change: () => Promise<void>): Promise<void> {
    return this.#changes.run(change)
  }

  /** Changes a stopped consumer, and prevents it from starting meanwhile. Rejects if the consumer is running. */
  whileStopped<T>(name: string, change: RecordsUpdate<T>): Promise<T> {
    return this.#changing.run(name, () => {
      if (this.#taken.has(name)) throw this.#runningError(name)
      return this.#change(name, change, false)
    })
  }

  /**
   * Changes a consumer whether it is running or not. Its owner's saves are refused from now on, until that owner has
   * been on standby and has loaded its state again.
   */
  overrule(name: string, change: RecordsUpdate<void>): Promise<void> {
    return this.#changing.run(name, () => this.#change(name, change, true))
  }

  /**
   * Returns the `owner` for a record that is changed without its owner. If that owner may still be handling events, the
   * name stays reserved for it. But its id no longer matches, so every writer refuses its saves until it has loaded the
   * record again.
   */
  revoked(name: string, owner: Owner | undefined): Owner | undefined {
    if (owner === undefined || !(this.#taken.has(name) || this.#mayReconnect(name, owner)))
      return undefined
    if (owner.holding.startsWith(REVOKED)) return owner
    return { holding: REVOKED + owner.holding, host: owner.host, pid: owner.pid }
  }

  async #change<T>(name: string, change: RecordsUpdate<T>, preempts: boolean): Promise<T> {
    // An owner on a node keeps its grant, and loses its lease instead.
    if (this.#nodes === undefined || !this.#taken.has(name)) this.#grant(name, '')
    await this.#state.settled()
    return this.#nodes ? this.#nodes.during(name, change, preempts) : change([])
  }

  /** Returns false only if no owner can save, not even one that is disconnected or frozen. */
  async mayHaveOwner(name: string): Promise<boolean> {
    return this.#nodes?.isLeased(name) ?? true
  }

  async eraseRequests(): Promise<void> {
    await this.#nodes?.eraseRequests()
  }

  /**
   * Calls a method of a consumer, wherever it runs. Returns undefined if it is not running, or does not reply within a
   * few seconds. Only `upTo` has no timeout.
   */
  async ask<N extends keyof RunningConsumerCalls>(
    name: string,
    to: N,
    given?: Parameters<RunningConsumerCalls[N]>[0],
    only?: ParkedSelection,
  ): Promise<OwnerReply<Awaited<ReturnType<RunningConsumerCalls[N]>>>> {
    const request = { to, given, only }
    if (this.#isHere(name)) return (await this.#askHere(name, request)) as never
    // Progress is requested often, and the saved figures are at most a second old, so other nodes are not asked.
    // Their replies pass through the journal, which must not get a decrypted message.
    if (to === 'progress' || to === 'reveal') return undefined
    return (await this.#nodes?.ask(
      name,
      request,
      to === 'upTo' ? undefined : answerMs(request),
    )) as never
  }

  #isHere(name: string): boolean {
    return this.#nodes === undefined || this.#nodes.fencingTokenOf(name) !== undefined
  }

  async #askHere(name: string, request: ConsumerRequest): Promise<OwnerReply> {
    const own = this.#taken.get(name)
    if (own === undefined) return undefined
    const { call } = own
    // Owners recognise these requests by the property `given`. If it is undefined, it is lost between nodes, so restore it.
    const ask = async () => call.ask?.({ ...request, given: request.given })
    const answer = ask().catch((error: unknown) => {
      // These errors mean that the owner has lost the name, which is the same as not running.
      if (!call.signal?.aborted && !hasCode(error, 'ERR_CONSUMER_RUNNING')) throw error
      return undefined
    })
    if (request.to === 'upTo' || !call.isOverRpc) return answer
    return within(answerMs(request), answer, undefined)
  }

  #runningError(name: string): Error {
    if (!this.#isHere(name)) return consumerRunning(name, undefined, 'node')
    const owner = this.#taken.get(name)?.owner
    return consumerRunning(name, owner?.host === hostname() ? owner.pid : undefined, 'elsewhere')
  }
}

export const consumerOwners = perStore(({ state }: WriterContext) => new ConsumerOwners(state))
