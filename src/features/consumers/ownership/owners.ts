// The writer's record of who runs which consumer. A name has one owner at a time, in any process; the others are on standby.

import { hostname } from 'node:os'
import { consumerRunning, hasCode, isOutdatedDecision } from '../../../base/errors.js'
import { aborted, offAbort, onAbort } from '../../../base/loop/abort.js'
import { Mutex } from '../../../base/loop/mutex.js'
import { within } from '../../../base/loop/time.js'
import { isAlive, now, setTimeout } from '../../../base/platform.js'
import type { StateLog } from '../../../log/state/state-log.js'
import type { Call, FencingToken, NewValue } from '../../../log/writer.js'
import type { ParkedSelection } from '../parked.js'
import type { Progress } from '../progress.js'
import { type Owner, readRecord } from '../state/records.js'

/** An owner that has lost its connection, or its writer, has this long to come back, unless its process is seen to be gone. */
const GRACE_MS = 3000
const POLL_MS = 50

/** How long the writer waits for the reply of an owner. Each parked key that the request is about adds a millisecond. */
const answerMs = ({ only }: ConsumerRequest): number => 5000 + (only?.count ?? 0)

/** What the writer asks of a consumer that runs, by name. */
export interface RunningConsumerCalls {
  progress(): Promise<Progress>
  /** Saves everything that has changed by now. Returns the time of the call on the consumer's clock; an owner of version 1 does not. */
  saved(): Promise<number | undefined>
  retry(key: string | undefined, only?: ParkedSelection): Promise<number>
  skip(key: string, only?: ParkedSelection): Promise<boolean>
  passDeleted(key?: string): Promise<void>
  upTo(position: number): Promise<void>
}

export type OwnerRequest = { readonly to: 'standBy' | 'run' } | ConsumerRequest

export interface ConsumerRequest {
  readonly to: keyof RunningConsumerCalls
  readonly given: unknown
  readonly only?: ParkedSelection | undefined
}

/** The reply to a request for a consumer; undefined if it no longer runs. */
export type OwnerReply = { readonly value: unknown } | undefined

export type OwnerCall = Call<OwnerRequest, OwnerReply>

/** The leases of consumers among the nodes of a cluster. A consumer runs only on the node that has its lease. */
export interface ConsumerLeases {
  /** Returns the fencing token for what a consumer saves, if this node has its lease. */
  fencingTokenOf(name: string): FencingToken | undefined
  runsElsewhere(name: string): Promise<boolean>
  /** Lets an owner run whenever this node has the lease, and keeps it on standby otherwise, until the call is stopped. */
  run(name: string, holding: string, call: OwnerCall, begin: () => Promise<void>): Promise<void>
  /** Changes a consumer that runs on no node, and keeps it from starting meanwhile. */
  whileStopped<T>(name: string, change: () => Promise<T>): Promise<T>
  /** Calls a consumer that runs on another node. Returns undefined if it does not, or does not reply in time. */
  ask(name: string, request: ConsumerRequest, timeoutMs: number | undefined): Promise<OwnerReply>
}

/** Calls a consumer that runs on this node. */
export type AskHere = (name: string, request: ConsumerRequest) => Promise<OwnerReply>

/** A name that is taken: by an owner, or for a change. */
interface NameLease {
  /** Its owner. */
  readonly holder?: Owner
  readonly call?: OwnerCall
}

export class ConsumerOwners {
  readonly #state: StateLog
  readonly #taken = new Map<string, NameLease>()
  /** The last holding of each name that this writer has given; '' after a change. */
  readonly #last = new Map<string, string>()
  /** When names were given up. Before that it is the time at which this writer began. */
  readonly #freeSince = new Map<string, number>()
  readonly #beganAt = now()
  readonly #onFree = new Set<() => void>()
  #nodes: ConsumerLeases | undefined
  readonly #changes = new Mutex()

  constructor(state: StateLog) {
    this.#state = state
  }

  /** Lets an owner run only while this node has the lease of its name. */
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

  /** Lets a caller run a consumer as soon as its name is free, until the call is stopped. */
  async hold(name: string, holder: Owner, call: OwnerCall): Promise<void> {
    const { signal } = call
    const own = { holder, call }
    let isStandby = false
    while (!signal?.aborted) {
      const previous = (await readRecord(this.#state, name))?.holder
      const taken = this.#taken.get(name)
      const isOwn = (this.#last.get(name) ?? previous?.holding) === holder.holding
      const isFree = isOwn || (taken === undefined && !this.#mayComeBack(name, previous))
      // One that comes back has to learn first that another one has run meanwhile.
      const mustBeTold = isFree
        ? call.isRepeated === true && !isOwn
        : taken === undefined || taken.holder !== undefined
      if (mustBeTold && !isStandby) {
        isStandby = true
        await call.ask?.({ to: 'standBy' })
      } else if (isFree) return this.#run(name, own)
      else if (taken === undefined || this.#taken.has(name))
        await this.#change(taken === undefined, signal)
    }
  }

  async #run(name: string, own: Required<NameLease>): Promise<void> {
    const { holder, call } = own
    this.#taken.set(name, own)
    this.#last.set(name, holder.holding)
    // At once, so that the name is free when its consumer has closed.
    const release = (): void => this.#release(name, own)
    onAbort(call.signal, release)
    try {
      const begin = async (): Promise<void> => {
        // The new owner must read all that the one before has saved.
        await this.#state.settled()
        if (!call.signal?.aborted) await call.ask?.({ to: 'run' })
      }
      if (this.#nodes !== undefined) return await this.#nodes.run(name, holder.holding, call, begin)
      await begin()
      await aborted(call.signal)
    } finally {
      release()
    }
  }

  #mayComeBack(name: string, previous: Owner | undefined): boolean {
    if (previous === undefined) return false
    if (previous.host === hostname() && !isAlive(previous.pid)) return false
    return now() - (this.#freeSince.get(name) ?? this.#beganAt) < GRACE_MS
  }

  /** Resolves when a name is given up or the signal is aborted, and with `isSoon` after a moment. */
  #change(isSoon: boolean, signal: AbortSignal | undefined): Promise<void> {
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

  #release(name: string, own: NameLease): void {
    if (this.#taken.get(name) !== own) return
    this.#taken.delete(name)
    this.#freeSince.set(name, now())
    for (const tell of [...this.#onFree]) tell()
  }

  /** Saves what an owner sends, all or nothing, unless another owner has had the name since. */
  async commit(name: string, holding: string, values: readonly NewValue[]): Promise<void> {
    const recorded = this.#last.has(name) ? undefined : await readRecord(this.#state, name)
    if ((this.#last.get(name) ?? recorded?.holder?.holding) !== holding) throw this.#running(name)
    if (!this.#isHere(name)) throw consumerRunning(name, undefined, 'node')
    const token = this.#nodes?.fencingTokenOf(name)
    await this.#state.commit(values, token ? [token] : []).catch((error: unknown) => {
      throw isOutdatedDecision(error) ? consumerRunning(name, undefined, 'node') : error
    })
  }

  /** Runs changes one after the other, for a value that several processes read and write. */
  inOrder(change: () => Promise<void>): Promise<void> {
    return this.#changes.run(change)
  }

  /** Changes a consumer that does not run, and keeps it from starting meanwhile. */
  async whileStopped<T>(name: string, change: () => Promise<T>): Promise<T> {
    for (let taken = this.#taken.get(name); taken !== undefined; taken = this.#taken.get(name)) {
      if (taken.holder !== undefined) throw this.#running(name)
      // Another change has the name.
      await this.#change(false, undefined)
    }
    const own = {}
    this.#taken.set(name, own)
    this.#last.set(name, '')
    try {
      return await (this.#nodes?.whileStopped(name, change) ?? change())
    } finally {
      this.#release(name, own)
    }
  }

  /**
   * Calls a consumer where it runs. Returns undefined if it does not, or does not answer for some seconds; `upTo` may take any
   * time.
   */
  async ask<N extends keyof RunningConsumerCalls>(
    name: string,
    to: N,
    given?: Parameters<RunningConsumerCalls[N]>[0],
    only?: ParkedSelection,
  ): Promise<{ readonly value: Awaited<ReturnType<RunningConsumerCalls[N]>> } | undefined> {
    const request = { to, given, only }
    if (this.#isHere(name)) return (await this.#askHere(name, request)) as never
    // Figures are asked for often, and the saved ones are at most a second old.
    if (to === 'progress') return undefined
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
    const call = this.#taken.get(name)?.call
    if (call === undefined) return undefined
    // An owner recognizes these requests by the member `given`, which is dropped on the way between nodes if it is undefined.
    const answer = Promise.resolve(call.ask?.({ ...request, given: request.given })).catch(
      (error: unknown) => {
        // One that cannot save has lost the name, and does not run any more.
        if (!call.signal?.aborted && !hasCode(error, 'ERR_CONSUMER_RUNNING')) throw error
        return undefined
      },
    )
    return request.to === 'upTo' || !call.isOverRpc
      ? answer
      : within(answerMs(request), answer, undefined)
  }

  #running(name: string): Error {
    if (!this.#isHere(name)) return consumerRunning(name, undefined, 'node')
    const holder = this.#taken.get(name)?.holder
    return consumerRunning(name, holder?.host === hostname() ? holder.pid : undefined, 'elsewhere')
  }
}
