// The writer's side of the leases of one pull consumer: it grants them, expires them, and applies settlements.

import { invalidArgument } from '../../core/errors/errors.js'
import { warn } from '../../core/health/warnings.js'
import { randomInt } from '../../core/loop/platform.js'
import { readEvents } from '../../core/read/by-position.js'
import { PARKED, shortened } from '../handler/failures.js'
import type { LogConsumer } from '../run/consumer.js'
import type { Cause } from '../run/retries.js'
import { type Key, keyOf } from '../state/key.js'
import type { LeasingRecord, PullRecord } from '../state/records.js'
import type { EntryResult, Grant, SettlementEntry } from './calls.js'
import { Strays } from './strays.js'
import type { AttachedWorker, Workers } from './workers.js'

/** The minimum time between two scans for expired leases. */
const SWEEP_MS = 20
/**
 * A timer that fires `lateMs` late means that the thread was blocked, so renewals may be queued. They get `graceMs` to
 * arrive before any lease expires.
 */
const BLOCKED = { lateMs: 1000, graceMs: 250 } as const
const EXPIRED = 'The lease expired before the event was settled.'
const UNEXPLAINED = 'The worker reported a failure without a message.'
const EXHAUSTED = 'All its attempts have failed.'

interface ActiveLease {
  readonly id: number
  readonly key: Key
  readonly worker: AttachedWorker | undefined
  expiresAt: number
  /** Whether a handler is known to have started. Only then does an expiry use up an attempt. */
  isStarted: boolean
  /** Whether its worker has reported that the handler is running. */
  isRunning: boolean
  /**
   * The positions of the key's later events that it also covers, last first. It is set only if the worker has leased ahead,
   * and so may have started none of them, nor the first.
   */
  later: number[] | undefined
}

/** A key to lease. `later` is set if the worker leases ahead, and has the positions of the other events in the run. */
export interface Offer {
  readonly key: Key
  readonly later?: readonly number[] | undefined
}

export class EventLeases {
  readonly #consumer: LogConsumer
  #hasWarned = false
  readonly #workers: Workers
  readonly #leaseMs: number
  readonly #sweepBy: (time: number) => void
  /** The current leases, by position. */
  readonly #active = new Map<number, ActiveLease>()
  /** Those that began as runs, by id, because a worker's entry may name any of their events. */
  readonly #runs = new Map<number, ActiveLease>()
  /** Present only with `globalConcurrency`. */
  readonly #strays: Strays | undefined
  /** For each key whose run has expired, the end of that run. Any event up to there may have crashed the worker. */
  readonly #suspectUpTo = new WeakMap<Key, number>()
  /**
   * For each key whose next event has been leased before: that event's position, and the ids of its expired leases,
   * whose holders may still report success.
   */
  readonly #ended = new WeakMap<Key, { position: number; expiredIds: readonly number[] }>()
  /** Earlier runs may have delivered the events up to this position. */
  readonly #earlierUpTo: number
  #grantedUpTo: number
  #toInherit: LeasingRecord['leases']
  /** Starts at a random number, so that different runs use different ids. */
  #lastId = randomInt(0, 2 ** 47)

  /** `earlier` is what the previous run saved. It is undefined if the consumer is new or was reset. */
  constructor(
    consumer: LogConsumer,
    workers: Workers,
    { leaseMs, globalConcurrency }: PullRecord,
    earlier: LeasingRecord | undefined,
  ) {
    const { alarms, state } = consumer
    this.#consumer = consumer
    this.#workers = workers
    this.#leaseMs = leaseMs
    this.#earlierUpTo = earlier ? (earlier.upTo ?? state.context.session.native.newest()) : -1
    this.#grantedUpTo = this.#earlierUpTo
    this.#toInherit = earlier?.leases ?? []
    this.#sweepBy = alarms.earliest((dueAt) => {
      if (alarms.now() - dueAt < BLOCKED.lateMs) this.#sweep()
      else alarms.after(BLOCKED.graceMs, () => this.#sweep())
    })
    this.#strays = globalConcurrency === undefined ? undefined : new Strays(earlier?.strays)
    this.#sweepBy(this.#strays?.expire(alarms.now()) ?? Infinity)
  }

  get size(): number {
    return this.#active.size
  }

  /** How many handlers may be running, as far as can be known. */
  get handlers(): number {
    return this.#active.size + (this.#strays?.size ?? 0) + this.#toInherit.length
  }

  /** How many handlers are known to be running without a lease. */
  get runningStrays(): number {
    return this.#strays?.running ?? 0
  }

  /** Whether a worker may still start a handler for an event that it has leased. */
  get mayStart(): boolean {
    return this.#active
      .values()
      .some(
        ({ worker, isRunning, later }) => worker?.isDistributed && (!isRunning || later?.length),
      )
  }

  record(isClosed: boolean): LeasingRecord {
    const leases = [...this.#toInherit]
    const strays = this.#strays && [...this.#strays.record]
    for (const [position, { id, key, worker, later, expiresAt, isRunning }] of this.#active) {
      const saved = [position, id, key.record?.counted ?? 0] as const
      if (!worker?.isDistributed) strays?.push([id, position, expiresAt])
      else if (later === undefined || (isRunning && later.length === 0))
        leases.push([...saved, worker.id])
      else leases.push([...saved, worker.id, later.toReversed()])
    }
    const upTo = isClosed ? this.#grantedUpTo : undefined
    return { leases, strays, workers: this.#workers.infos, upTo }
  }

  /** Restores the leases that workers held during the previous run, so that their events are not delivered twice. */
  async inherit(): Promise<void> {
    const { state, alarms, gate } = this.#consumer
    for (const [position, id, , worker = '', later] of this.#toInherit) {
      const key = await this.#idleKeyAt(position)
      if (key === undefined) {
        this.#addStray(id, position, alarms.now() + this.#leaseMs)
        continue
      }
      state.schedule.startOutOfTurn(key, { position })
      gate.rate?.inherited(key)
      // It is not known when the worker read the event.
      key.readEpoch = 0
      this.#begin(key, id, this.#workers.see({ id: worker }), later === undefined, later)
    }
    this.#toInherit = []
  }

  /** Returns the key whose next event is at a position, unless it is running or parked. */
  async #idleKeyAt(position: number): Promise<Key | undefined> {
    const key = await this.#keyOf(position)
    if (key === undefined || key.isParked || key.state === 'running') return undefined
    const [next] =
      key.events.length > 0
        ? [{ position: key.nextPosition }]
        : (await this.#consumer.state.readBacklog(key, false)).events
    return next?.position === position && key.state !== 'gone' ? key : undefined
  }

  #addStray(id: number, position: number, until: number): void {
    this.#strays?.add(id, position, until)
    if (this.#strays !== undefined) this.#sweepBy(until)
  }

  /**
   * Returns the positions of up to `most` events that can be leased in a run with a key's next one. After an expiry, events
   * are leased singly, so that the one which crashes its worker is found.
   */
  laterOf(key: Key, most: number): number[] {
    if (key.record?.isExpiry || key.nextPosition <= (this.#suspectUpTo.get(key) ?? -1)) return []
    return key.events.slice(1, 1 + most).map(({ event }) => event.position)
  }

  /**
   * Leases the next events of keys that were taken from the schedule.
   *
   * A worker with `reportsStart` confirms in its first renewal that the handler has started, which needs no extra call.
   * But a handler can crash its process before that renewal. So after an expiry, the grant makes the worker renew
   * first.
   */
  grant(
    offers: readonly Offer[],
    worker: AttachedWorker | undefined,
    reportsStart: boolean,
  ): Grant[] {
    const { deletionEpoch } = this.#consumer.state.context.session.native
    return offers.map(({ key, later }): Grant => {
      const id = ++this.#lastId
      this.#begin(key, id, worker, !reportsStart, later)
      key.readEpoch = deletionEpoch
      const { isExpiry = false, failedUpTo = -1 } = key.record ?? {}
      const [position, attempt] = [key.nextPosition, key.attempts + 1]
      if (later?.length) return [position, attempt, id, isExpiry, failedUpTo, later]
      return isExpiry || failedUpTo >= 0
        ? [position, attempt, id, isExpiry, failedUpTo]
        : [position, attempt, id]
    })
  }

  /** For a leased event, the last position that its failed attempts may have appended. */
  failedUpTo(position: number): number | undefined {
    return this.#active.get(position)?.key.record?.failedUpTo
  }

  #begin(
    key: Key,
    id: number,
    worker: AttachedWorker | undefined,
    isStarted: boolean,
    later: readonly number[] | undefined,
  ): void {
    const now = this.#consumer.alarms.now()
    const expiresAt = now + this.#leaseMs
    const lease = {
      id,
      key,
      worker,
      expiresAt,
      isStarted,
      isRunning: false,
      later: later?.toReversed(),
    }
    key.startedAt ??= now
    if (worker !== undefined) worker.busy++
    this.#active.set(key.nextPosition, lease)
    if (later?.length) this.#runs.set(id, lease)
    this.#grantedUpTo = Math.max(this.#grantedUpTo, later?.at(-1) ?? key.nextPosition)
    this.#consumer.retries.watch()
    this.#sweepBy(expiresAt)
  }

  /** Applies all entries, or none if one of them names the position of an event that was never delivered. */
  async settle(entries: readonly SettlementEntry[]): Promise<EntryResult[]> {
    const keys = entries.map(
      ({ position, leaseId = -1 }) => (this.#runs.get(leaseId) ?? this.#active.get(position))?.key,
    )
    for (const [index, entry] of entries.entries()) keys[index] ??= await this.#lateKeyOf(entry)
    const hasSuccess = entries.some(({ action }) => action === 'done')
    return entries.map((entry, index) => this.#apply(entry, keys[index], hasSuccess))
  }

  releaseAllOf(workerId: string): void {
    for (const [position, { id, key, worker }] of this.#active)
      if (worker?.id === workerId)
        this.#apply({ position, action: 'release', leaseId: id }, key, false)
  }

  /**
   * Finds the key for an entry whose event is not currently leased, as when a worker reports after its lease expired.
   */
  async #lateKeyOf({ position, action, leaseId }: SettlementEntry): Promise<Key | undefined> {
    const isAhead = position > this.#grantedUpTo
    const key = isAhead ? undefined : await this.#keyOf(position)
    const isUndelivered =
      key !== undefined &&
      position >= key.nextPosition &&
      position > this.#earlierUpTo &&
      position !== this.#ended.get(key)?.position &&
      // A key that was evicted has lost its entry in `#ended`, but its due time shows that its event was delivered.
      !(position === key.nextPosition && key.record?.dueAt)
    if (!isAhead && !isUndelivered) return key
    if (leaseId !== undefined) return undefined
    throw invalidArgument(
      `settlement.${action}`,
      `has the position ${position}, which the consumer '${this.#consumer.state.name}' has not delivered: pass the leases or positions of received events`,
    )
  }

  async #keyOf(position: number): Promise<Key | undefined> {
    const { context, record, schedule, waiting } = this.#consumer.state
    const [event] = await readEvents(context.session, [position], false)
    if (event === undefined) return undefined
    const name = keyOf(record.order, event)
    if (waiting.hasEvicted) await waiting.withKeys([name], (stored) => stored.position === position)
    return schedule.get(name)
  }

  #apply(entry: SettlementEntry, key: Key | undefined, hasSuccess: boolean): EntryResult {
    const { position, action, leaseId } = entry
    const { state, retries, alarms } = this.#consumer
    const run = leaseId === undefined ? undefined : this.#runs.get(leaseId)
    if (run !== undefined && action === 'renew') return this.#renew(run, entry)
    if (run !== undefined && action === 'done') return this.#finishUpTo(run, position)
    const lease = this.#active.get(position)
    const holdsLease = lease !== undefined && (leaseId ?? lease.id) === lease.id
    if (!holdsLease && this.#strays !== undefined) {
      this.#strays.note(entry, alarms.now() + this.#leaseMs)
      this.#sweepBy(alarms.now() + this.#leaseMs)
    }
    if (key === undefined || key.state === 'gone' || key.nextPosition !== position) return 'ignored'
    if (action === 'done') {
      const counts =
        holdsLease ||
        leaseId === undefined ||
        entry.anyLease ||
        this.#expiredIds(key).includes(leaseId)
      // The holder of a run goes on with its later events, which nobody else may get meanwhile.
      if (!counts || (!holdsLease && lease?.later?.length)) return 'ignored'
      if (lease === undefined) state.schedule.startOutOfTurn(key, { position })
      else this.#remove(lease)
      if (lease !== undefined && !holdsLease) this.#addStray(lease.id, position, lease.expiresAt)
      if (holdsLease && lease.worker) this.#workers.succeeded(lease.worker)
      retries.succeeded(key)
      return 'ok'
    }
    if (!holdsLease) return 'ignored'
    if (action === 'renew') return this.#renew(lease, entry)
    this.#end(lease, [])
    if (action === 'release') {
      if (!lease.isStarted) key.startedAt = undefined
      state.schedule.release(key)
    } else if (action === 'defer')
      retries.defer(key, { ...entry, failedUpTo: entry.failedUpTo ?? key.record?.failedUpTo })
    else {
      const message = shortened(String(entry.error ?? UNEXPLAINED))
      const outcome = retries.failed(key, {
        cause: this.#causeOf(action, lease, hasSuccess),
        message,
        summary: entry.errorSummary,
        error: message,
        isOwnMessage: entry.error === undefined || undefined,
        // Only a worker with a handler says what it has appended.
        failedUpTo: lease.worker?.isDistributed
          ? entry.failedUpTo
          : state.context.session.native.newest(),
      })
      // A worker with a handler reports this itself, and one that asks for parking knows of it.
      if (outcome === 'park' && action !== 'park' && !lease.worker?.isDistributed)
        this.warnOfParking(position, EXHAUSTED)
      return outcome
    }
    return 'ok'
  }

  #renew(lease: ActiveLease, { position, isWaiting, isRunning, isLast }: SettlementEntry): 'ok' {
    const { alarms, gate } = this.#consumer
    // In a run, the worker may be at a later event, while the results of earlier ones are on their way.
    const isCurrent = position === lease.key.nextPosition
    lease.expiresAt = alarms.now() + this.#leaseMs
    // Only workers report when their handler starts. For a caller of `receive()`, it starts when that call returns.
    lease.isStarted = !lease.worker?.isDistributed || (isCurrent && !isWaiting)
    lease.isRunning = isCurrent && isRunning === true
    if (lease.isRunning) gate.rate?.started(lease.key)
    if (isLast) lease.later &&= lease.later.filter((one) => one <= position)
    return 'ok'
  }

  /** Finishes the events of a run up to a position. The lease moves on to the next one, or ends with the last. */
  #finishUpTo(lease: ActiveLease, position: number): EntryResult {
    const { state, retries, alarms } = this.#consumer
    const { key, worker, later = [] } = lease
    if (position < key.nextPosition) return 'ignored'
    if (worker !== undefined) this.#workers.succeeded(worker)
    this.#remove(lease)
    for (;;) {
      retries.succeeded(key)
      const next = later.pop()
      // A key that has become slow has dropped its later events. An inherited run may have others than the key.
      const isNext =
        next !== undefined &&
        key.state === 'idle' &&
        (key.events.length > 0 ? next === key.nextPosition : next <= key.backlogEnd)
      if (!isNext) return 'ok'
      state.schedule.startOutOfTurn(key, { position: next })
      if (next > position) break
    }
    key.startedAt = alarms.now()
    lease.isStarted = lease.isRunning = false
    if (worker !== undefined) worker.busy++
    this.#active.set(key.nextPosition, lease)
    this.#runs.set(lease.id, lease)
    retries.watch()
    return 'ok'
  }

  /** Warns once per run. The reason must not quote a worker's message or a payload, which may be personal data. */
  warnOfParking(position: number, reason: string): void {
    if (this.#hasWarned) return
    this.#hasWarned = true
    warn(
      'TETRALOG_HANDLER_FAILED',
      `The consumer '${this.#consumer.state.name}' has given up on the event at position ${position}. ${reason} ${PARKED} This warning appears once, and consumers.parked() lists all such events.`,
    )
  }

  #causeOf(action: SettlementEntry['action'], { worker }: ActiveLease, hasSuccess: boolean): Cause {
    if (action === 'park') return 'permanent'
    // If the same settlement reports a success, neither the downstream service nor the worker is down.
    if (action === 'fail' || hasSuccess) return 'event'
    return worker !== undefined && this.#workers.failed(worker) ? 'worker' : 'unknown'
  }

  #expiredIds(key: Key): readonly number[] {
    const ended = this.#ended.get(key)
    return ended?.position === key.nextPosition ? ended.expiredIds : []
  }

  #remove({ id, key, worker }: ActiveLease): void {
    // Its handler may have started, although the worker has not said so.
    this.#consumer.gate.rate?.started(key)
    this.#runs.delete(id)
    this.#active.delete(key.nextPosition)
    if (worker !== undefined) worker.busy--
  }

  #end(lease: ActiveLease, expired: readonly number[]): void {
    const { key } = lease
    this.#remove(lease)
    this.#ended.set(key, {
      position: key.nextPosition,
      expiredIds: [...this.#expiredIds(key), ...expired],
    })
  }

  /** Treats each expired lease as a failure, and schedules the next scan. */
  #sweep(): void {
    const now = this.#consumer.alarms.now()
    let next = this.#strays?.expire(now) ?? Infinity
    for (const [position, lease] of this.#active) {
      if (lease.expiresAt > now) next = Math.min(next, lease.expiresAt)
      else {
        this.#end(lease, [lease.id])
        if (lease.later?.length) this.#suspectUpTo.set(lease.key, lease.later[0] as number)
        // In a run, the first event may have succeeded, and a later one have crashed the worker.
        const isCertain = lease.isRunning || !lease.later?.length
        const cause = lease.isStarted && isCertain ? 'event' : 'undelivered'
        const outcome = this.#consumer.retries.failed(lease.key, {
          cause,
          message: EXPIRED,
          error: EXPIRED,
          isExpiry: true,
        })
        if (outcome === 'park') this.warnOfParking(position, EXPIRED)
      }
    }
    this.#sweepBy(Math.max(next, now + SWEEP_MS))
    this.#consumer.onChange()
  }
}
