// The delivery strategy of pull consumers. It leases due events to the waiting receivers, in the order of their calls.

import { overloaded } from '../../core/errors/errors.js'
import { offAbort, onAbort } from '../../core/loop/abort.js'
import { Mutex } from '../../core/loop/mutex.js'
import { clearTimeout, now, setTimeout } from '../../core/loop/platform.js'
import { readEvents } from '../../core/read/by-position.js'
import type { RecordedEvent, WorkerInfo } from '../../types/index.js'
import type { LogConsumer } from '../run/consumer.js'
import type { DeliveryStrategy } from '../run/parts.js'
import type { Key, Positioned } from '../state/key.js'
import type { LeasingRecord, PullRecord, RunState } from '../state/records.js'
import {
  type EntryResult,
  type Grant,
  type ReceiveRequest,
  releasesOf,
  type SettleRequest,
} from './calls.js'
import { EventLeases } from './leases.js'
import { type AttachedWorker, Workers } from './workers.js'

const MAX_RECEIVERS = 1024
/** For this long after a crash, each lease is saved before its event is handed out. */
const CAUTIOUS_MS = 1500
/** How long one receiver may spend loading due events from disk. Settlements are blocked meanwhile. */
const LOADING_MS = 200

/** A call that is waiting for events. */
interface Receiver {
  readonly limit: number
  readonly worker: AttachedWorker | undefined
  readonly reportsStart: boolean
  /** Whether its `waitMs` has passed, so that it gets a reply even if there are no events. */
  isDue: boolean
  answer(grants: readonly Grant[] | undefined): void
}

export class LeaseDispatcher implements DeliveryStrategy {
  readonly #consumer: LogConsumer
  readonly #pull: PullRecord
  readonly #workers: Workers
  readonly #leases: EventLeases
  readonly #receivers = new Set<Receiver>()
  readonly #runBy: (time: number) => void
  /** Serialises granting and settling. Both await reads, and neither may see the other's changes half made. */
  readonly #mutex = new Mutex()
  /** Until this time, leases are saved before delivery. After a crash, it is undefined until the first lease. */
  #cautiousUntil: number | undefined
  /** The key that most recently got its final attempt after an expiry. See `#mayLease()`. */
  #suspect: Key | undefined
  /** Whether the current pass of `#serve()` has taken a key from the schedule. */
  #hasTaken = false
  #isQueued = false
  #isStopped = false

  constructor(consumer: LogConsumer, pull: PullRecord, earlier: LeasingRecord | undefined) {
    this.#consumer = consumer
    this.#pull = pull
    this.#workers = new Workers(() => consumer.alarms.now(), earlier)
    this.#leases = new EventLeases(consumer, this.#workers, pull.leaseMs, earlier)
    this.#runBy = consumer.alarms.earliest(() => this.run())
    this.#cautiousUntil = earlier !== undefined && earlier.upTo === undefined ? undefined : 0
  }

  /** Whether any receiver is waiting for events or holds a lease. */
  get isBusy(): boolean {
    return this.#receivers.size + this.#leases.size > 0
  }

  get workers(): WorkerInfo[] {
    return this.#workers.infos.map(([, info]) => info)
  }

  keep({ position }: Positioned): Positioned {
    return { position }
  }

  /** Reads nothing, because `#load()` checks whether an event is hidden when it is leased. */
  async read(positions: readonly number[]): Promise<Positioned[]> {
    return positions.map((position) => ({ position }))
  }

  onParked({ position }: RecordedEvent): void {
    this.#leases.warnOfParking(position, 'It has no valid due time.')
  }

  runState(isClosed: boolean): RunState {
    return { leasing: this.#leases.record(isClosed) }
  }

  inherit(): Promise<void> {
    return this.#mutex.run(() => this.#leases.inherit())
  }

  /** Waits for events and leases them. Returns undefined if the run ends first. */
  receive(
    request: ReceiveRequest,
    signal: AbortSignal | undefined,
  ): Promise<readonly Grant[] | undefined> {
    const { name, limit, waitMs, worker: identity, caller } = request
    return new Promise((resolve) => {
      if (this.#isStopped || signal?.aborted) return resolve(undefined)
      if (this.#receivers.size >= MAX_RECEIVERS) {
        throw overloaded(
          `${MAX_RECEIVERS} receivers are already waiting for the consumer '${name}': use fewer receivers, each with a higher limit.`,
        )
      }
      const leave = (): void => receiver.answer([])
      const endWait = (): void => {
        receiver.isDue = true
        this.run()
      }
      const timer = waitMs > 0 ? setTimeout(endWait, waitMs).unref() : undefined
      // In one of KurrentDB's groups, every attempt counts, so there is no need to track the caller's health.
      const isJudged = caller !== undefined && this.#pull.retryDelayMs !== undefined
      const worker = identity
        ? this.#workers.see(identity)
        : isJudged
          ? this.#workers.seeCaller(caller)
          : undefined
      const receiver: Receiver = {
        limit,
        worker,
        reportsStart: identity !== undefined,
        isDue: waitMs === 0,
        answer: (grants) => {
          if (!this.#receivers.delete(receiver)) return
          if (worker !== undefined) worker.busy--
          if (worker !== undefined && !signal?.aborted) worker.seenAt = this.#consumer.alarms.now()
          clearTimeout(timer)
          offAbort(signal, leave)
          resolve(grants)
        },
      }
      if (worker !== undefined) worker.busy++
      onAbort(signal, leave)
      this.#receivers.add(receiver)
      this.run()
    })
  }

  failedUpTo(position: number): number | undefined {
    return this.#leases.failedUpTo(position)
  }

  /** Applies a settlement. Returns undefined if the run has ended. */
  settle({ entries, worker, leaving }: SettleRequest): Promise<EntryResult[] | undefined> {
    return this.#mutex.run(async () => {
      if (this.#isStopped) return undefined
      if (worker !== undefined) this.#workers.see(worker)
      const results = await this.#leases.settle(entries)
      if (leaving !== undefined) {
        for (const receiver of this.#receivers)
          if (receiver.worker?.id === leaving) receiver.answer([])
        this.#leases.releaseAllOf(leaving)
        this.#workers.remove(leaving)
      }
      this.#consumer.onChange()
      return results
    })
  }

  run(): void {
    if (this.#isQueued || this.#receivers.size === 0) return
    const { state, onFailure } = this.#consumer
    this.#isQueued = true
    state.context.time.during(this.#mutex.run(() => this.#serve()).catch(onFailure))
  }

  stop(): Promise<void> {
    this.#isStopped = true
    for (const receiver of this.#receivers) receiver.answer(undefined)
    return this.#mutex.run(() => {})
  }

  /** Makes one pass over the waiting receivers, healthy ones first, and leases them whatever is due. */
  async #serve(): Promise<void> {
    this.#isQueued = false
    this.#hasTaken = false
    const isFailing = ({ worker }: Receiver): number => Number(worker?.isFailing === true)
    const receivers = [...this.#receivers].sort((one, other) => isFailing(one) - isFailing(other))
    for (const receiver of receivers) {
      const { worker, reportsStart } = receiver
      const backsOffUntil = worker && this.#workers.backsOffUntil(worker)
      if (backsOffUntil !== undefined && backsOffUntil > this.#consumer.alarms.now()) {
        this.#runBy(backsOffUntil)
        continue
      }
      const keys = await this.#take(receiver, backsOffUntil !== undefined)
      if (keys.length === 0) break
      const grants = keys.map((key) => this.#leases.grant(key, worker, reportsStart))
      // If this save fails, the next autosave repeats it.
      if (worker?.isDistributed && this.#mayCrash(keys))
        await this.#consumer.state.save().catch(() => {})
      if (this.#receivers.has(receiver)) receiver.answer(grants)
      else await this.#leases.settle(releasesOf(grants))
    }
    for (const receiver of receivers) if (receiver.isDue) receiver.answer([])
    if (this.#hasTaken) this.#consumer.onChange()
  }

  /**
   * Whether to save the leases before delivery. A handler may run in the writer's process and crash it, and that counts
   * as an attempt only if the lease was saved.
   */
  #mayCrash(keys: readonly Key[]): boolean {
    this.#cautiousUntil ??= now() + CAUTIOUS_MS
    return now() < this.#cautiousUntil || keys.some(({ record }) => record?.isExpiry === true)
  }

  /** Takes the keys to lease to a receiver. A failing worker gets a single event as a probe, preferably a new one. */
  async #take({ limit, worker }: Receiver, isProbe: boolean): Promise<Key[]> {
    const { state, retries } = this.#consumer
    const { native } = state.context.session
    const mayBeHidden = native.deletionEpoch > 0 || native.hasExpired
    const keys: Key[] = []
    const postponed: Key[] = []
    for (
      const until = now() + LOADING_MS;
      keys.length < (isProbe ? 1 : limit) && !this.#isStopped;
    ) {
      const key = retries.take(isProbe)
      if (key === undefined) {
        const loading = now() < until ? this.#consumer.loadDue() : undefined
        if (loading === undefined) break
        await loading
      } else if (worker?.isDistributed && !this.#mayLease(key)) {
        postponed.push(key)
      } else {
        this.#hasTaken = true
        if ((key.events.length > 0 && !mayBeHidden) || (await this.#load(key))) keys.push(key)
      }
    }
    for (const key of postponed) state.schedule.release(key)
    return keys
  }

  /**
   * Allows only one final attempt after an expiry at a time. An event that crashes its worker also expires that
   * worker's other leases, and those events must not be parked with it.
   */
  #mayLease(key: Key): boolean {
    const isSuspect = ({ state, record }: Key): boolean =>
      state === 'running' && record?.isExpiry === true && record.counted + 1 >= this.#pull.attempts
    if (!isSuspect(key)) return true
    if (this.#suspect !== undefined && this.#suspect !== key && isSuspect(this.#suspect))
      return false
    this.#suspect = key
    return true
  }

  /** Prepares a key's next event, and returns whether it can be delivered. A hidden event is skipped. */
  async #load(key: Key): Promise<boolean> {
    const { state } = this.#consumer
    if (key.events.length === 0) {
      const { events, loadedTo } = await state.readBacklog(key, false)
      return state.schedule.load(key, events.map(this.keep), loadedTo)
    }
    const [event] = await readEvents(state.context.session, [key.nextPosition], false)
    if (event !== undefined) return true
    await state.countIfExpired(key.nextPosition)
    state.schedule.done(key)
    return false
  }
}
