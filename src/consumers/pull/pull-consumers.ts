// The writer's side of pull consumers, and the place to start reading this folder.
//
// A pull consumer shares its events among workers in many processes, so none of those can own it. The writer runs it
// instead, and leases each event to one receiver at a time. An event whose lease expires is delivered again.
// Checkpoints, retries and dead letters use the same code as for a handler.
//
// This class routes each call to the consumer's current run, and starts a run if no node has one.

import type { WriterContext } from '../../core/context.js'
import { perStore } from '../../core/context.js'
import { describe } from '../../core/errors/describe.js'
import {
  closed,
  consumerRunning,
  definitionInUse,
  invalidArgument,
  overloaded,
  readOnly,
} from '../../core/errors/errors.js'
import { unlessAborted } from '../../core/loop/abort.js'
import { Locks } from '../../core/loop/locks.js'
import { now, stringifyJson, wait } from '../../core/loop/platform.js'
import { within } from '../../core/loop/time.js'
import { withStoredNames } from '../due.js'
import { refuseWithoutFilter } from '../omissions.js'
import type { RecordsUpdate } from '../ownership/owners.js'
import { consumerOwners } from '../ownership/owners.js'
import type { OwnerReply } from '../ownership/protocol.js'
import { type ConsumerRecord, nullIfLost, readRecord, unknownConsumer } from '../state/records.js'
import {
  type PullDefinition,
  type PullReplies,
  type PullRequest,
  type ReceiveReply,
  type ReceiveRequest,
  releasesOf,
  type SettleReply,
  type SettleRequest,
} from './calls.js'
import { whileRenewing } from './held-leases.js'
import { checkDefinition, checkReceive, checkSettle, selectionOf } from './options.js'
import { PullRun } from './pull-run.js'

/** While a consumer changes its owner, calls retry every `RETRY_MS` for up to `FAILOVER_MS`. */
const RETRY_MS = 50
const FAILOVER_MS = 20_000
/** How long `create()` waits for a new worker to be attached. */
const ATTACHING_MS = 1000

/** Reaches the pull consumers that run on other nodes. */
export interface OtherNodes {
  /**
   * Returns undefined if no other node replies for the consumer. A `receive` may return empty before its wait is over.
   */
  request(request: PullRequest, signal: AbortSignal | undefined): Promise<OwnerReply>
  /** Returns the id of the lease under which a node runs the consumer, as far as this node has applied the journal. */
  leaseOf(name: string): Promise<string | undefined>
  /** Takes the consumer's lease from the node that holds it, and keeps it during `work`. */
  preempt<T>(name: string, work: () => Promise<T>): Promise<T>
}

export class PullConsumerRegistry {
  /** Set if the store is a cluster node. */
  nodes: OtherNodes | undefined
  readonly #contextOf: () => WriterContext
  readonly #running = new Map<string, PullRun>()
  /** A name's lock is held while its consumer is being started or changed. */
  readonly #locks = new Locks()

  constructor(contextOf: () => WriterContext) {
    this.#contextOf = contextOf
  }

  async create(given: PullDefinition): Promise<void> {
    const definition = checkDefinition(given)
    const { name } = definition
    const { session } = this.#contextOf()
    for (const until = now() + FAILOVER_MS; ; await wait(RETRY_MS)) {
      if (await this.#locks.run(name, () => this.#define(definition)))
        return this.#attach(definition)
      // Another node may be creating it at this moment.
      const hasOwner = (await consumerOwners(this.#contextOf()).ask(name, 'saved')) !== undefined
      await session.catchUp?.()
      const isExclusive = hasOwner && (await this.#record(name))?.pull === undefined
      if (isExclusive || now() >= until) throw consumerRunning(name, undefined, 'elsewhere')
    }
  }

  /** Creates the consumer or changes its definition. Returns false if the name has another owner. */
  async #define(given: PullDefinition): Promise<boolean> {
    const { name, worker } = given
    const record = await this.#record(name)
    if (record === undefined && worker === 'standby')
      throw await unknownConsumer(this.#contextOf().state, name)
    if (given.isFilterOmitted) refuseWithoutFilter(name, record)
    const pull = worker ? { ...given.pull, metadata: record?.pull?.metadata } : given.pull
    const definition = { ...given, pull, due: withStoredNames(given.due, record?.due) }
    const start = async () => (await this.#start(name, async () => definition)) !== undefined
    if (record?.pull === undefined) return start()
    const isSame =
      selectionOf(record) === selectionOf(definition) &&
      stringifyJson(record.due ?? null) === stringifyJson(definition.due ?? null)
    if (isSame && stringifyJson(record.pull) === stringifyJson(pull)) return true
    if (worker) {
      if (!isSame && (await this.#isInUse(name, record, false)))
        throw consumerRunning(name, undefined, 'elsewhere')
    } else if (await this.#isInUse(name, record, true)) {
      // While workers are attached, their options take precedence over those of `consumers.create()`.
      if (isSame) return true
      throw definitionInUse(name)
    }
    return this.#preempt(name, start)
  }

  async #isInUse(name: string, record: ConsumerRecord, byWorkers: boolean): Promise<boolean> {
    // If the record lists workers, they may be about to reconnect after a restart. Starting a run lets them count.
    const run = record.leasing?.workers?.length
      ? await this.#find(name)
      : (this.#running.get(name) ?? this.nodes)
    return (await run?.request({ to: 'isInUse', name, byWorkers }, undefined))?.value === true
  }

  /**
   * Attaches a new worker, so that its definition cannot be replaced before it first asks for events. If this fails,
   * that first request attaches it.
   */
  async #attach({ name, identity }: PullDefinition): Promise<void> {
    if (identity === undefined) return
    const attaching = this.#request({ to: 'settle', name, entries: [], worker: identity })
    await within(ATTACHING_MS, attaching, undefined).catch(() => {})
  }

  async receive(
    given: ReceiveRequest,
    signal: AbortSignal | undefined,
  ): Promise<ReceiveReply | undefined> {
    const receive = checkReceive(given)
    const upTo = this.#contextOf().session.native.newest()
    for (const until = now() + receive.waitMs; ;) {
      const waitMs = Math.max(Math.ceil(until - now()), 0)
      const received = await this.#request({ ...receive, to: 'receive', upTo, waitMs }, signal)
      if (received?.grants.length) {
        if (await this.#confirm(receive.name, received, signal)) return received
        await this.settle({ name: receive.name, entries: releasesOf(received.grants) }, signal)
        continue
      }
      signal?.throwIfAborted()
      if (now() >= until) return received
      if (received === undefined) await this.#beforeRetry()
    }
  }

  /**
   * On a node, catches up with the journal before leases are handed out. The caller must be able to read their events,
   * and whatever the handlers of earlier events have appended. Returns false if that shows that the run which granted
   * them has been replaced.
   */
  async #confirm(name: string, received: ReceiveReply, signal?: AbortSignal): Promise<boolean> {
    try {
      const context = this.#contextOf()
      if (context.session.catchUp)
        await whileRenewing(context, name, received, context.session.catchUp())
      const { nodeLease } = received
      const isCurrent = nodeLease === undefined || nodeLease === (await this.nodes?.leaseOf(name))
      signal?.throwIfAborted()
      return isCurrent
    } catch (error) {
      // Release the leases, so that their events need not wait for the expiry.
      await this.#request({ to: 'settle', name, entries: releasesOf(received.grants) }).catch(
        () => {},
      )
      throw error
    }
  }

  async settle(given: SettleRequest, signal: AbortSignal | undefined): Promise<SettleReply> {
    const request = { to: 'settle', ...checkSettle(given) } as const
    for (const until = now() + FAILOVER_MS; now() < until; await this.#beforeRetry()) {
      const settled = await this.#request(request)
      if (settled !== undefined) return settled
      signal?.throwIfAborted()
    }
    throw overloaded(
      `The node that runs the consumer '${request.name}' does not answer: try again.`,
    )
  }

  /** Waits before a request is repeated. Rejects if the journal is unavailable. */
  async #beforeRetry(): Promise<void> {
    await wait(RETRY_MS)
    await this.#contextOf().session.catchUp?.()
  }

  /** Handles a request that another node has forwarded. It never starts a run. */
  async requestHere(request: PullRequest, signal: AbortSignal | undefined): Promise<OwnerReply> {
    const find = async () => this.#running.get(request.name)
    const run = (await find()) ?? (await this.#locks.run(request.name, find))
    return run?.request(request, signal)
  }

  async #request<R extends PullRequest>(
    request: R,
    signal?: AbortSignal,
  ): Promise<PullReplies[R['to']] | undefined> {
    const { name } = request
    // Finding a run may start one, which reads the log and so may wait for the bucket. The caller can abort that wait.
    const find = () => this.#locks.run(name, () => this.#find(name))
    const target = this.#running.get(name) ?? (await unlessAborted(find(), signal))
    return (await target?.request(request, signal))?.value as PullReplies[R['to']] | undefined
  }

  /**
   * Returns where to send a consumer's requests: to its run here, which is started if necessary, or to the other nodes.
   */
  async #find(name: string): Promise<PullRun | OtherNodes | undefined> {
    if (this.#running.has(name)) return this.#running.get(name)
    await this.#stored(name)
    if (await consumerOwners(this.#contextOf()).runsElsewhere(name)) return this.nodes
    return (await this.#start(name, () => this.#stored(name))) ?? this.nodes
  }

  async #start(name: string, define: () => Promise<PullDefinition>): Promise<PullRun | undefined> {
    const context = this.#contextOf()
    if (context.info.readOnly) throw readOnly()
    if (context.shutdown.hasReached('commands')) throw closed()
    const starting = PullRun.start(context, name, define, () => this.nodes?.leaseOf(name))
    // Stop in the stage after 'consumers', in which this store's own workers settle their last events.
    const unregister = context.shutdown.add('commands', async () => (await starting)?.stop())
    const run = await starting.catch(() => undefined)
    const forget = (): void => {
      unregister()
      if (this.#running.get(name) === run) this.#running.delete(name)
    }
    if (run === undefined) unregister()
    else {
      this.#running.set(name, run)
      run.stopped.then(forget, forget)
    }
    return starting
  }

  #record(name: string): Promise<ConsumerRecord | undefined> {
    return readRecord(this.#contextOf().state, name)
  }

  async #stored(name: string): Promise<PullDefinition> {
    const { session, state } = this.#contextOf()
    let record = await this.#record(name)
    if (record?.pull === undefined) {
      await session.catchUp?.()
      record = await this.#record(name)
    }
    if (record === undefined)
      throw await unknownConsumer(state, name, ': create it first, with consumers.create()')
    const { filters, order, due, pull, after } = record
    if (pull !== undefined) return { name, filters, order, due, pull, start: after }
    throw invalidArgument(
      'name',
      `is ${describe(name)}, which is not a pull consumer: close its handler, and call consumers.create()`,
    )
  }

  /** Whether the consumer is running here without being used. */
  isIdle(name: string): boolean {
    return this.#running.get(name)?.isInUse === false
  }

  /** Stops an idle run, so that a process with a handler can take the name. */
  async stopIfIdle(name: string): Promise<void> {
    if (this.isIdle(name)) await this.#running.get(name)?.stop()
  }

  /** Changes a consumer while it is stopped. A pull consumer is stopped for the change, and its receivers wait. */
  whileStopped<T>(name: string, change: RecordsUpdate<T>): Promise<T> {
    return this.#locks.run(name, async () => {
      const run = (): Promise<T> => consumerOwners(this.#contextOf()).whileStopped(name, change)
      const record = await this.#record(name).catch(nullIfLost)
      return record?.pull === undefined ? run() : this.#preempt(name, run)
    })
  }

  async #preempt<T>(name: string, work: () => Promise<T>): Promise<T> {
    // A run here saves for the last time while it still has its lease.
    await this.#running.get(name)?.stop()
    if (this.nodes === undefined) return work()
    await consumerOwners(this.#contextOf()).ask(name, 'saved')
    return this.nodes.preempt(name, work)
  }
}

export const pullConsumers = perStore(
  (context: WriterContext) => new PullConsumerRegistry(() => context),
)
