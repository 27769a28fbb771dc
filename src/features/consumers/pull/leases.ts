// The leases of one pull consumer: grants them, lets them expire, and applies settlements.

import { randomInt } from 'node:crypto'
import { invalidArgument } from '../../../base/errors.js'
import { readEvents } from '../../../log/read/by-position.js'
import { shortened } from '../handler/failures.js'
import type { LogConsumer } from '../run/consumer.js'
import type { Cause } from '../run/retries.js'
import { type Key, keyOf } from '../state/key.js'
import type { LeasingRecord } from '../state/records.js'
import type { Entry, EntryResult, Grant } from './calls.js'
import type { AttachedWorker, Workers } from './workers.js'

/** The shortest time between two searches for expired leases. */
const SWEEP_MS = 20
/** A timer that is this late shows that the thread was blocked, so renewals may be waiting. They get a moment. */
const BLOCKED = { lateMs: 1000, graceMs: 250 } as const
const EXPIRED = 'The lease expired before the event was settled.'
const UNEXPLAINED = 'The worker reported a failure without a message.'

interface ActiveLease {
  readonly id: number
  readonly key: Key
  readonly worker: AttachedWorker | undefined
  expiresAt: number
  /** Whether a handler has the event, as far as is known. Only then does an expiry use up an attempt. */
  isStarted: boolean
}

export class Leases {
  readonly #consumer: LogConsumer
  readonly #workers: Workers
  readonly #leaseMs: number
  readonly #sweepBy: (time: number) => void
  /** By position. */
  readonly #active = new Map<number, ActiveLease>()
  /** For a key whose next event was delivered before: its position, and the expired leases that may still report success. */
  readonly #ended = new WeakMap<Key, { position: number; expiredIds: readonly number[] }>()
  /** Earlier runs may have delivered the events up to here. */
  readonly #earlierUpTo: number
  #grantedUpTo: number
  #toInherit: LeasingRecord['leases']
  /** Begins at random, so that the ids of different runs differ. */
  #lastId = randomInt(2 ** 47)

  /** `earlier` is what the last run saved. It is undefined for a consumer that is new, or was reset. */
  constructor(
    consumer: LogConsumer,
    workers: Workers,
    leaseMs: number,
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
  }

  get size(): number {
    return this.#active.size
  }

  record(isClosed: boolean): LeasingRecord {
    const leases = [...this.#toInherit]
    for (const [position, { id, key, worker }] of this.#active)
      if (worker?.isDistributed) leases.push([position, id, key.record?.counted ?? 0, worker.id])
    return { leases, workers: this.#workers.infos, upTo: isClosed ? this.#grantedUpTo : undefined }
  }

  /** Takes over the leases that workers had in the last run. */
  async inherit(): Promise<void> {
    const { state } = this.#consumer
    for (const [position, id, , worker = ''] of this.#toInherit) {
      const key = await this.#keyOf(position)
      if (key === undefined || key.isParked || key.state === 'running') continue
      const [next] =
        key.events.length > 0
          ? [{ position: key.nextPosition }]
          : (await state.readAgain(key, false)).events
      if (next?.position !== position || key.state === 'gone') continue
      state.schedule.startOutOfTurn(key, { position })
      this.#begin(key, id, this.#workers.see({ id: worker }), true)
    }
    this.#toInherit = []
  }

  /**
   * Leases the next event of a key that was taken from the schedule. A receiver that `reportsStart` does so with its first renewal,
   * which costs nothing. But a handler may crash its process before that, so after an expiry the report has to come first.
   */
  grant(key: Key, worker: AttachedWorker | undefined, reportsStart: boolean): Grant {
    this.#begin(key, ++this.#lastId, worker, !reportsStart)
    key.readEpoch = this.#consumer.state.context.session.native.deletionEpoch
    return [key.nextPosition, key.attempts + 1, this.#lastId, key.record?.isExpiry === true]
  }

  #begin(key: Key, id: number, worker: AttachedWorker | undefined, isStarted: boolean): void {
    const now = this.#consumer.alarms.now()
    key.startedAt ??= now
    if (worker !== undefined) worker.busy++
    this.#active.set(key.nextPosition, {
      id,
      key,
      worker,
      expiresAt: now + this.#leaseMs,
      isStarted,
    })
    this.#grantedUpTo = Math.max(this.#grantedUpTo, key.nextPosition)
    this.#consumer.retries.watch()
    this.#sweepBy(now + this.#leaseMs)
  }

  /** Applies all entries, or none if one names an event that was never delivered. */
  async settle(entries: readonly Entry[]): Promise<EntryResult[]> {
    const keys = entries.map(({ position }) => this.#active.get(position)?.key)
    for (const [index, entry] of entries.entries()) keys[index] ??= await this.#lateKeyOf(entry)
    const hasSuccess = entries.some(({ action }) => action === 'done')
    return entries.map((entry, index) => this.#apply(entry, keys[index], hasSuccess))
  }

  releaseAllOf(workerId: string): void {
    for (const [position, { key, worker }] of this.#active)
      if (worker?.id === workerId) this.#apply({ position, action: 'release' }, key, false)
  }

  /** Finds the key of an event that is not leased now. */
  async #lateKeyOf({ position, action, leaseId }: Entry): Promise<Key | undefined> {
    const isAhead = position > this.#grantedUpTo
    const key = isAhead ? undefined : await this.#keyOf(position)
    const isUndelivered =
      key !== undefined &&
      position >= key.nextPosition &&
      position > this.#earlierUpTo &&
      position !== this.#ended.get(key)?.position &&
      // An evicted key has lost its entry in `#ended`.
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

  #apply(entry: Entry, key: Key | undefined, hasSuccess: boolean): EntryResult {
    const { position, action, leaseId } = entry
    const { state, retries, alarms } = this.#consumer
    if (key === undefined || key.state === 'gone' || key.nextPosition !== position) return 'ignored'
    const lease = this.#active.get(position)
    const holdsLease = lease !== undefined && (leaseId ?? lease.id) === lease.id
    if (action === 'done') {
      const counts =
        holdsLease ||
        leaseId === undefined ||
        entry.anyLease ||
        this.#expiredIds(key).includes(leaseId)
      if (!counts) return 'ignored'
      if (lease === undefined) state.schedule.startOutOfTurn(key, { position })
      else this.#remove(lease)
      if (holdsLease && lease.worker) this.#workers.succeeded(lease.worker)
      retries.succeeded(key)
      return 'ok'
    }
    if (!holdsLease) return 'ignored'
    if (action === 'renew') {
      lease.expiresAt = alarms.now() + this.#leaseMs
      // Only a worker says when its handler starts. For `receive()`, that is when the call returns.
      lease.isStarted = !lease.worker?.isDistributed || !entry.isWaiting
      return 'ok'
    }
    this.#end(lease, [])
    if (action === 'release') state.schedule.release(key)
    else if (action === 'defer') retries.defer(key, entry)
    else {
      const message = shortened(String(entry.error ?? UNEXPLAINED))
      return retries.failed(key, {
        cause: this.#causeOf(action, lease, hasSuccess),
        message,
        error: message,
      })
    }
    return 'ok'
  }

  #causeOf(action: Entry['action'], { worker }: ActiveLease, hasSuccess: boolean): Cause {
    if (action === 'park') return 'permanent'
    // A settlement with a success shows that neither the service nor the worker is down.
    if (action === 'fail' || hasSuccess) return 'event'
    return worker !== undefined && this.#workers.failed(worker) ? 'worker' : 'unknown'
  }

  #expiredIds(key: Key): readonly number[] {
    const ended = this.#ended.get(key)
    return ended?.position === key.nextPosition ? ended.expiredIds : []
  }

  #remove({ key, worker }: ActiveLease): void {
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

  #sweep(): void {
    const now = this.#consumer.alarms.now()
    let next = Infinity
    for (const lease of this.#active.values()) {
      if (lease.expiresAt > now) next = Math.min(next, lease.expiresAt)
      else {
        this.#end(lease, [lease.id])
        const cause = lease.isStarted ? 'event' : 'undelivered'
        this.#consumer.retries.failed(lease.key, {
          cause,
          message: EXPIRED,
          error: EXPIRED,
          isExpiry: true,
        })
      }
    }
    this.#sweepBy(Math.max(next, now + SWEEP_MS))
    this.#consumer.onChange()
  }
}
