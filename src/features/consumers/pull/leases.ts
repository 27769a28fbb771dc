// The leases of one pull consumer: grants them, lets them expire, and applies settlements.

import { randomInt } from 'node:crypto'
import { invalidArgument } from '../../../base/errors.js'
import { readEvent } from '../../../log/read/single-events.js'
import { shortened } from '../failures.js'
import { type Key, keyOf, type Positioned } from '../key.js'
import type { LeasingRecord, PullRecord } from '../records.js'
import type { Retries, RetriesDependencies, RetryPolicy } from '../retries.js'
import type { Entry, EntryResult, Grant } from './calls.js'

/** The shortest time between two searches for expired leases. */
const SWEEP_MS = 20
/** A timer that is this late shows that the thread was blocked, so renewals may be waiting. They get a moment. */
const BLOCKED = { lateMs: 1000, graceMs: 250 } as const
const CAUSES = { retry: 'unknown', fail: 'event', park: 'fatal' } as const
export const EXPIRED = 'The lease expired before the event was settled.'
const UNEXPLAINED = 'The worker reported a failure without a message.'

export type LeasedKey = Key<Positioned>

interface ActiveLease {
  readonly id: number
  readonly key: LeasedKey
  readonly worker: string | undefined
  expiresAt: number
}

export interface LeasesDependencies extends RetriesDependencies<Positioned> {
  readonly options: RetryPolicy & PullRecord
  /** What the last run has saved. Undefined for a consumer that is new, or was reset. */
  readonly earlier: LeasingRecord | undefined
}

export class Leases {
  readonly #dependencies: LeasesDependencies
  readonly #retries: Retries<Positioned>
  /** By position. */
  readonly #active = new Map<number, ActiveLease>()
  /** For a key whose next event was delivered before: its position, and the leases that may still report success. */
  readonly #ended = new WeakMap<LeasedKey, { position: number; expiredIds: readonly number[] }>()
  /** Earlier runs may have delivered the events up to here. */
  readonly #earlierUpTo: number
  #grantedUpTo: number
  #toInherit: LeasingRecord['leases']
  /** Begins at random, so that the ids of different runs differ. */
  #lastId = randomInt(2 ** 47)
  #sweepAt = Number.POSITIVE_INFINITY

  constructor(dependencies: LeasesDependencies, retries: Retries<Positioned>) {
    const { earlier, origin } = dependencies
    this.#dependencies = dependencies
    this.#retries = retries
    this.#earlierUpTo = earlier ? (earlier.upTo ?? origin.open.session.native.newest()) : -1
    this.#grantedUpTo = this.#earlierUpTo
    this.#toInherit = earlier?.leases ?? []
  }

  get size(): number {
    return this.#active.size
  }

  record(isClosed: boolean): LeasingRecord {
    const leases = [...this.#toInherit]
    for (const [position, { id, key, worker }] of this.#active)
      if (worker !== undefined) leases.push([position, id, key.countedAttempts])
    return { leases, upTo: isClosed ? this.#grantedUpTo : undefined }
  }

  /** Takes over the leases that workers had in the last run. */
  async inherit(): Promise<void> {
    const { schedule } = this.#dependencies
    for (const [position, id, attempts] of this.#toInherit) {
      const key = await this.#keyOf(position)
      if (key === undefined || key.state === 'parked' || !(await this.#isNext(key, position)))
        continue
      schedule.seize(key, { position })
      key.countedAttempts = attempts
      key.attempts = Math.max(key.attempts, attempts)
      this.#begin(key, id, '')
    }
    this.#toInherit = []
  }

  async #isNext(key: LeasedKey, position: number): Promise<boolean> {
    if (key.events.length > 0) return key.nextPosition === position
    return (await this.#retries.readAgain(key)).events[0]?.position === position
  }

  /** Leases the next event of a key that was taken from the schedule. */
  grant(key: LeasedKey, worker: string | undefined): Grant {
    this.#begin(key, ++this.#lastId, worker)
    key.readEpoch = this.#dependencies.origin.open.session.native.deletionEpoch
    return [key.nextPosition, key.attempts + 1, this.#lastId]
  }

  #begin(key: LeasedKey, id: number, worker: string | undefined): void {
    const { leaseMs } = this.#dependencies.options
    const now = this.#dependencies.timers.now()
    key.begunAt ??= now
    this.#active.set(key.nextPosition, { id, key, worker, expiresAt: now + leaseMs })
    this.#grantedUpTo = Math.max(this.#grantedUpTo, key.nextPosition)
    this.#retries.watch()
    this.#sweepBy(now + leaseMs)
  }

  /** Applies all entries, or none if one names an event that was never delivered. */
  async settle(entries: readonly Entry[]): Promise<EntryResult[]> {
    const keys = entries.map(({ position }) => this.#active.get(position)?.key)
    for (const [index, entry] of entries.entries()) keys[index] ??= await this.#lateKeyOf(entry)
    return entries.map((entry, index) => this.#apply(entry, keys[index]))
  }

  releaseAllOf(worker: string): void {
    for (const [position, lease] of this.#active)
      if (lease.worker === worker) this.#apply({ position, action: 'release' }, lease.key)
  }

  /** Finds the key of an event that is not leased now. */
  async #lateKeyOf({ position, action, leaseId }: Entry): Promise<LeasedKey | undefined> {
    const isAhead = position > this.#grantedUpTo
    const key = isAhead ? undefined : await this.#keyOf(position)
    const isUndelivered =
      key !== undefined &&
      position >= key.nextPosition &&
      position > this.#earlierUpTo &&
      position !== this.#ended.get(key)?.position
    if (leaseId !== undefined || !(isAhead || isUndelivered)) return key
    throw invalidArgument(
      `settlement.${action}`,
      `has the position ${position}, which the consumer '${this.#dependencies.origin.name}' has not delivered: give the positions of received events`,
    )
  }

  async #keyOf(position: number): Promise<LeasedKey | undefined> {
    const { origin, options, schedule } = this.#dependencies
    const event = await readEvent(origin.open.session, position)
    return event && schedule.get(keyOf(options.order, event))
  }

  #apply({ position, action, leaseId, error }: Entry, key: LeasedKey | undefined): EntryResult {
    const { schedule, timers, options } = this.#dependencies
    if (key === undefined || key.state === 'done' || key.nextPosition !== position) return 'ignored'
    const lease = this.#active.get(position)
    const holdsLease = lease !== undefined && (leaseId ?? lease.id) === lease.id
    if (action === 'done') {
      if (!holdsLease && leaseId !== undefined && !this.#expiredIds(key).includes(leaseId))
        return 'ignored'
      if (!this.#active.delete(position)) schedule.seize(key, { position })
      this.#retries.succeeded(key)
      return 'ok'
    }
    if (!holdsLease) return 'ignored'
    if (action === 'renew') {
      lease.expiresAt = timers.now() + options.leaseMs
      return 'ok'
    }
    this.#end(lease, [])
    if (action !== 'release')
      return this.#fail(key, action, shortened(String(error ?? UNEXPLAINED)))
    schedule.putBack(key)
    return 'ok'
  }

  #expiredIds(key: LeasedKey): readonly number[] {
    const ended = this.#ended.get(key)
    return ended?.position === key.nextPosition ? ended.expiredIds : []
  }

  #end({ key }: ActiveLease, expired: readonly number[]): void {
    const position = key.nextPosition
    this.#active.delete(position)
    this.#ended.set(key, { position, expiredIds: [...this.#expiredIds(key), ...expired] })
  }

  #fail(key: LeasedKey, action: keyof typeof CAUSES, message: string): EntryResult {
    const failure = { position: key.nextPosition, cause: CAUSES[action], message, error: message }
    return this.#retries.failed(key, failure)
  }

  #sweepBy(time: number): void {
    if (time >= this.#sweepAt) return
    const { timers } = this.#dependencies
    this.#sweepAt = time
    timers.after(time - timers.now(), () => {
      if (this.#sweepAt !== time) return
      this.#sweepAt = Number.POSITIVE_INFINITY
      if (timers.now() - time < BLOCKED.lateMs) this.#sweep()
      else timers.after(BLOCKED.graceMs, () => this.#sweep())
    })
  }

  #sweep(): void {
    const { timers, onChange } = this.#dependencies
    const now = timers.now()
    let next = Number.POSITIVE_INFINITY
    for (const lease of this.#active.values()) {
      if (lease.expiresAt > now) next = Math.min(next, lease.expiresAt)
      else {
        this.#end(lease, [lease.id])
        this.#fail(lease.key, 'fail', EXPIRED)
      }
    }
    this.#sweepBy(Math.max(next, now + SWEEP_MS))
    onChange()
  }
}
