// The delivery strategy of pull consumers. It leases due events to the waiting receivers, in the order of their calls.

import { overloaded } from '../../core/errors/errors.js'
import { offAbort, onAbort } from '../../core/loop/abort.js'
import { Mutex } from '../../core/loop/mutex.js'
import { clearTimeout, now, setTimeout } from '../../core/loop/platform.js'
import { within } from '../../core/loop/time.js'
import { Waiters } from '../../core/loop/waiters.js'
import { readEvents } from '../../core/read/by-position.js'
import type { RecordedEvent, WorkerInfo } from '../../types/index.js'
import type { LogConsumer } from '../run/consumer.js'
import type { DeliveryStrategy } from '../run/parts.js'
import type { Key, Positioned } from '../state/key.js'
import type { LeasingRecord, PullRecord, RunState } from '../state/records.js'
import {
  type EntryResult,
  type Grant,
  type Lookahead,
  type ReceiveRequest,
  releasesOf,
  type SettleRequest,
} from './calls.js'
import { EventLeases, type Offer } from './leases.js'
import { type AttachedWorker, Workers } from './workers.js'

const MAX_RECEIVERS = 1024
/** For this long after a crash, each lease is saved before its event is handed out. */
const CAUTIOUS_MS = 1500
/** How long one receiver may spend loading due events from disk. Settlements are blocked meanwhile. */
const LOADING_MS = 200
/** The delay after leases could not be saved. */
const RETRY_MS = 100
/** How long a pause waits to hear from workers. They renew their leases every second. */
const QUIET_MS = 2000

/** A call that is waiting for events. */
interface Receiver {
  readonly limit: number
  readonly ahead: Lookahead | undefined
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
  /** After a failed save, nothing is leased before this time. */
  #retryAt = 0
  readonly #pausing = new Waiters<undefined>()
  #isQueued = false
  #isStopped = false

  constructor(consumer: LogConsumer, pull: PullRecord, earlier: LeasingRecord | undefined) {
    this.#consumer = consumer
    this.#pull = pull
    this.#workers = new Workers(() => consumer.alarms.now(), earlier)
    this.#leases = new EventLeases(consumer, this.#workers, pull, earlier)
    this.#runBy = consumer.alarms.earliest(() => this.run())
    this.#cautiousUntil = earlier !== undefined && earlier.upTo === undefined ? undefined : 0
  }

  /** Whether any receiver is waiting for events or holds a lease. */
  get isBusy(): boolean {
    return this.#receivers.size + this.#leases.size > 0
  }

  get problem(): string | undefined {
    if (this.#leases.runningStrays < (this.#pull.globalConcurrency ?? Infinity)) return undefined
    return `The consumer '${this.#consumer.state.name}' starts no handler, because handlers whose leases have ended are still running, and use up its globalConcurrency. If they hang, restart their processes, and pass their signal to the calls that they make.`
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
    const { name, limit, ahead, waitMs, worker: identity, caller } = request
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
        ahead: identity && ahead,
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

  async untilQuiet(): Promise<void> {
    await this.#mutex.run(() => {})
    if (!this.#leases.mayStart || this.#isStopped) return
    await within(QUIET_MS, this.#pausing.add(undefined), undefined)
  }

  run(): void {
    if (this.#pausing.size > 0 && !this.#leases.mayStart) this.#pausing.resolve(() => true)
    if (this.#isQueued || this.#receivers.size === 0) return
    const { state, onFailure } = this.#consumer
    this.#isQueued = true
    state.context.time.during(this.#mutex.run(() => this.#serve()).catch(onFailure))
  }

  stop(): Promise<void> {
    this.#isStopped = true
    this.#pausing.resolve(() => true)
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
      const { worker } = receiver
      const backsOffUntil = worker && this.#workers.backsOffUntil(worker)
      const waitsUntil = Math.max(backsOffUntil ?? 0, this.#retryAt)
      if (waitsUntil > this.#consumer.alarms.now()) {
        this.#runBy(waitsUntil)
        continue
      }
      // A failing worker gets a single event as a probe, preferably a new one.
      const isProbe = backsOffUntil !== undefined
      const room = (this.#pull.globalConcurrency ?? Infinity) - this.#leases.handlers
      const keys = await this.#take(receiver, Math.min(isProbe ? 1 : receiver.limit, room), isProbe)
      if (keys.length === 0) break
      await this.#lease(receiver, keys)
    }
    for (const receiver of receivers) if (receiver.isDue) receiver.answer([])
    if (this.#hasTaken) this.#consumer.onChange()
  }

  async #lease(receiver: Receiver, keys: readonly Key[]): Promise<void> {
    const { state, gate, alarms } = this.#consumer
    const { worker, reportsStart } = receiver
    const mayCrash = worker?.isDistributed === true && this.#mayCrash(keys)
    const ahead = mayCrash ? undefined : this.#lookaheadOf(receiver)
    const offers = ahead ? await this.#takeAhead(keys, ahead) : keys.map((key) => ({ key }))
    const grants = this.#leases.grant(offers, worker, reportsStart)
    // The next run could not count a lease that was not saved. Otherwise the next autosave repeats a failed save.
    const mustSave = this.#pull.globalConcurrency !== undefined
    const isSaved =
      (mayCrash || mustSave) &&
      (await state.save().then(
        () => true,
        () => false,
      ))
    if (mustSave && !isSaved) {
      this.#retryAt = alarms.now() + RETRY_MS
    } else if (this.#receivers.has(receiver)) {
      for (const key of reportsStart ? [] : keys) gate.rate?.started(key)
      return receiver.answer(grants)
    }
    await this.#leases.settle(releasesOf(grants))
  }

  /** Events are not leased ahead if each start has to be counted, or if they are likely to fail. */
  #lookaheadOf({ ahead, worker }: Receiver): Lookahead | undefined {
    const { globalConcurrency, rateLimit } = this.#pull
    const isFailing = worker?.isFailing || this.#consumer.retries.isPaused
    return isFailing || (globalConcurrency ?? rateLimit) !== undefined ? undefined : ahead
  }

  /** Offers runs of the keys that can start at once, and then further keys, until the lookahead is used up. */
  async #takeAhead(first: readonly Key[], ahead: Lookahead): Promise<Offer[]> {
    const mayBeHidden = this.#mayBeHidden
    const offers: Offer[] = []
    let left = ahead.events
    const offer = (key: Key, most: number, startsAtOnce: boolean): void => {
      const later = this.#leases.laterOf(key, Math.min(most, ahead.ofKey, left))
      left -= later.length
      offers.push({ key, later: startsAtOnce && later.length === 0 ? undefined : later })
    }
    for (const key of first) offer(key, Math.ceil(ahead.events / first.length), true)
    while (left > 0 && !this.#isStopped) {
      const key = this.#consumer.gate.take()
      if (key === undefined) break
      // After an expiry, the worker reports the start of a handler in advance.
      if (key.record?.isExpiry) {
        this.#consumer.state.schedule.release(key)
        break
      }
      if ((key.events.length === 0 || mayBeHidden) && !(await this.#load(key))) continue
      left--
      offer(key, Infinity, false)
    }
    return offers
  }

  /**
   * Whether to save the leases before delivery. A handler may run in the writer's process and crash it, and that counts
   * as an attempt only if the lease was saved.
   */
  #mayCrash(keys: readonly Key[]): boolean {
    this.#cautiousUntil ??= now() + CAUTIOUS_MS
    return now() < this.#cautiousUntil || keys.some(({ record }) => record?.isExpiry === true)
  }

  /** Takes up to `limit` keys that a receiver can start at once. */
  async #take({ worker }: Receiver, limit: number, prefersNew: boolean): Promise<Key[]> {
    const { state, gate } = this.#consumer
    const mayBeHidden = this.#mayBeHidden
    const keys: Key[] = []
    const postponed: Key[] = []
    for (const until = now() + LOADING_MS; keys.length < limit && !this.#isStopped;) {
      const key = gate.take(prefersNew)
      if (key === undefined) {
        // A receiver that does not wait must still get the events that the rate limit allows.
        const reserving = gate.rate?.reserving
        if (now() >= until && (reserving === undefined || keys.length > 0)) break
        const loading = reserving ?? this.#consumer.loadDue()
        if (loading === undefined) break
        await loading
      } else if (worker?.isDistributed && !this.#mayLease(key)) {
        postponed.push(key)
      } else {
        this.#hasTaken = true
        if ((key.events.length > 0 && !mayBeHidden) || (await this.#load(key))) keys.push(key)
      }
    }
    for (const key of postponed) {
      gate.rate?.putBack(key)
      state.schedule.release(key)
    }
    return keys
  }

  /** Whether any event is deleted or has expired, so that each has to be looked up before it is leased. */
  get #mayBeHidden(): boolean {
    const { native } = this.#consumer.state.context.session
    return native.deletionEpoch > 0 || native.hasExpired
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
