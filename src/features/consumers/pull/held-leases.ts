// The leases that this process holds. It renews them from their grant on, while their events are read and while handlers run, and
// reports the results in batches.

import { leaseLost } from '../../../base/errors.js'
import type { Timer } from '../../../base/loop/time.js'
import { nextTick, pause } from '../../../base/platform.js'
import type { StoreContext } from '../../../log/context.js'
import type { EventDelivery } from '../handler/delivery.js'
import {
  type Entry,
  type EntryResult,
  type Grant,
  type Received,
  SETTLE,
  SETTLE_DEFERRING,
  type Settle,
  type Settled,
  type Status,
} from './calls.js'

const RENEWALS_PER_LEASE = 4
const RETRY_MS = 200

interface HeldLease {
  readonly position: number
  /** Whether its handler has started, or is about to. */
  isStarted: boolean
  delivery?: EventDelivery
  /** The last time at which it was known to be valid. */
  confirmedAt: number
}

interface Report {
  readonly entry: Entry
  readonly onResult: ((result: EntryResult) => void) | undefined
}

/** A handler may not have awaited its writes, and its event is not done before they are. */
export async function settleAfterWrites(context: StoreContext, settle: Settle): Promise<Settled> {
  const { queue, order, writer } = context
  const has = (wanted: Entry['action']): boolean =>
    settle.entries.some(({ action }) => action === wanted)
  if (has('done')) await Promise.all([queue.settledBefore(queue.sequence), order.settled()])
  return writer.call(has('defer') ? SETTLE_DEFERRING : SETTLE, settle)
}

/** Keeps new leases from expiring until their events have reached the receiver. */
export async function whileRenewing<T>(
  context: StoreContext,
  name: string,
  received: Received,
  work: Promise<T>,
): Promise<T> {
  const leases = new HeldLeases(context, { name }, () => {})
  leases.add(received)
  return work.finally(() => leases.close())
}

export class HeldLeases {
  readonly #context: StoreContext
  readonly #holder: Pick<Settle, 'name' | 'worker'>
  readonly #onStatus: (status: Status) => void
  /** By lease id, until the result is reported. */
  readonly #held = new Map<number, HeldLease>()
  readonly #reports: Report[] = []
  /** The consumer's option, which another process may change. */
  #leaseMs = 0
  #lastBatch = Promise.resolve()
  #timer: Timer | undefined
  #renewals = 0
  #isClosed = false

  constructor(
    context: StoreContext,
    holder: Pick<Settle, 'name' | 'worker'>,
    onStatus: (status: Status) => void,
  ) {
    this.#context = context
    this.#holder = holder
    this.#onStatus = onStatus
  }

  get size(): number {
    return this.#held.size
  }

  add({ grants, leaseMs }: Received): void {
    const confirmedAt = this.#context.time.now()
    this.#leaseMs = leaseMs
    for (const [position, , id] of grants)
      this.#held.set(id, { position, isStarted: false, confirmedAt })
    this.#renewLater()
  }

  /**
   * Returns the grants whose handlers may start. If they were asked for long ago, they may have expired on the way, and later
   * events may be done. So then they are renewed first, as they are if the writer wants to know of the start.
   */
  async confirm(grants: readonly Grant[], askedAt: number): Promise<readonly Grant[]> {
    const isRecent = this.#context.time.now() - askedAt < this.#leaseMs / 2
    const ids = grants.map(([, , id]) => id)
    for (const id of ids) (this.#held.get(id) as HeldLease).isStarted = true
    if (ids.length === 0 || (isRecent && !grants.some(([, , , mustReport]) => mustReport)))
      return grants
    const results = await this.#renew(ids)
    return grants.filter((_, index) => results[index] === 'ok')
  }

  start(leaseId: number, delivery: EventDelivery): void {
    ;(this.#held.get(leaseId) as HeldLease).delivery = delivery
  }

  /** Stops renewing those of the grants that no handler has got. */
  dropUnused(grants: readonly Grant[]): void {
    for (const [, , id] of grants)
      if (this.#held.get(id)?.delivery === undefined) this.#held.delete(id)
  }

  report(entry: Entry, onResult?: Report['onResult']): void {
    if (this.#reports.push({ entry, onResult }) > 1) return
    this.#lastBatch = this.#lastBatch.then(() => this.#send())
    this.#context.time.during(this.#lastBatch)
  }

  /** Resolves when all results so far are reported. */
  flushed(): Promise<void> {
    return this.#lastBatch
  }

  close(): void {
    this.#isClosed = true
    this.#timer?.cancel()
  }

  async #send(): Promise<void> {
    await new Promise<void>(nextTick)
    const reports = this.#reports.splice(0)
    const results = await this.#settle(reports.map(({ entry }) => entry))
    for (const [index, { entry, onResult }] of reports.entries()) {
      this.#held.delete(entry.leaseId as number)
      onResult?.(results[index] ?? 'ignored')
    }
  }

  /** After an error that lasts, the events are delivered again. The worker meets that error when it receives. */
  async #settle(entries: readonly Entry[]): Promise<readonly EntryResult[]> {
    for (; !this.#isClosed; await pause(RETRY_MS)) {
      try {
        const settled = await settleAfterWrites(this.#context, { ...this.#holder, entries })
        this.#onStatus(settled)
        return settled.results
      } catch (error) {
        if ((error as { retryable?: boolean }).retryable !== true) break
      }
    }
    return []
  }

  #renewLater(): void {
    if (this.#timer !== undefined || this.#isClosed || this.#held.size === 0) return
    const { time } = this.#context
    this.#timer = time.after(Math.min(this.#leaseMs / RENEWALS_PER_LEASE, 1000), () => {
      this.#timer = undefined
      if (this.#renewals > 0) this.#abortUnconfirmed()
      // This does not wait for the last renewal, whose answer may be stuck behind a large event.
      if (this.#held.size > 0)
        time.during(this.#renew([...this.#held.keys()]).catch(() => this.#abortUnconfirmed()))
      this.#renewLater()
    })
    this.#timer.unref()
  }

  async #renew(ids: readonly number[]): Promise<readonly EntryResult[]> {
    const { writer, time } = this.#context
    const [leases, sentAt] = [ids.map((id) => this.#held.get(id) as HeldLease), time.now()]
    const entries = leases.map(
      ({ position, isStarted }, index): Entry => ({
        position,
        action: 'renew',
        leaseId: ids[index] as number,
        isWaiting: !isStarted,
      }),
    )
    this.#renewals++
    const { results } = await writer
      .call(SETTLE, { ...this.#holder, entries })
      .finally(() => this.#renewals--)
    for (const [index, lease] of leases.entries()) {
      if (results[index] === 'ok') lease.confirmedAt = Math.max(lease.confirmedAt, sentAt)
      else this.#abort(lease)
    }
    return results
  }

  #abortUnconfirmed(): void {
    const expiredBy = this.#context.time.now() - this.#leaseMs
    for (const lease of this.#held.values()) if (lease.confirmedAt <= expiredBy) this.#abort(lease)
  }

  #abort({ delivery, position }: HeldLease): void {
    delivery?.abort(leaseLost(this.#holder.name, position))
  }
}
