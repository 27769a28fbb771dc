// The receiver's side of leases. It renews each lease from the moment it is granted, while its event is read and while
// its handler runs, and reports the results to the writer in batches.

import type { StoreContext } from '../../core/context.js'
import { leaseLost } from '../../core/errors/errors.js'
import { nextTick } from '../../core/loop/platform.js'
import { longWait, Task } from '../../core/loop/task.js'
import type { Timer } from '../../core/loop/time.js'
import type { EventDelivery } from '../handler/delivery.js'
import { stepsStarted } from '../step-keys.js'
import {
  type EntryResult,
  type Grant,
  type PullStatus,
  type ReceiveReply,
  SETTLE,
  type SettlementEntry,
  type SettleReply,
  type SettleRequest,
} from './calls.js'

const RENEWALS_PER_LEASE = 4
const RETRY_MS = 200

interface HeldLease {
  readonly position: number
  /** Whether its handler has started, or is about to. */
  isStarted: boolean
  delivery?: EventDelivery
  /** The last time at which the lease was known to be valid. */
  confirmedAt: number
}

interface Report {
  readonly entry: SettlementEntry
  readonly onResult: ((result: EntryResult) => void) | undefined
}

/**
 * Sends a settlement once this store's pending writes have settled. A handler may not have awaited its writes, and its
 * event must not count as done before they are stored.
 */
export async function settleAfterWrites(
  context: StoreContext,
  settle: SettleRequest,
): Promise<SettleReply> {
  const { queue, order, writer } = context
  const hasDone = settle.entries.some(({ action }) => action === 'done')
  const steps = hasDone && stepsStarted(context)
  if (steps) await steps
  if (hasDone) await Promise.all([queue.settledBefore(queue.sequence), order.settled()])
  return writer.call(SETTLE, settle)
}

/** Renews new leases until `work` has settled, so that they do not expire before their events reach the receiver. */
export async function whileRenewing<T>(
  context: StoreContext,
  name: string,
  received: ReceiveReply,
  work: Promise<T>,
): Promise<T> {
  const leases = new HeldLeases(context, { name }, () => {})
  leases.add(received)
  return work.finally(() => leases.close())
}

export class HeldLeases {
  readonly #context: StoreContext
  readonly #holder: Pick<SettleRequest, 'name' | 'worker'>
  readonly #onStatus: (status: PullStatus) => void
  /** The leases by id, until their results have been reported. */
  readonly #held = new Map<number, HeldLease>()
  readonly #reports: Report[] = []
  /** Taken from the latest reply, because another process may change the consumer's option. */
  #leaseMs = 0
  #lastBatch = Promise.resolve()
  #timer: Timer | undefined
  /** How many renewals are in flight. */
  #renewals = 0
  /** Repeats a report that has failed, until the leases are closed. */
  readonly #task: Task

  constructor(
    context: StoreContext,
    holder: Pick<SettleRequest, 'name' | 'worker'>,
    onStatus: (status: PullStatus) => void,
  ) {
    this.#context = context
    this.#holder = holder
    this.#onStatus = onStatus
    const text = `A worker of the consumer '${holder.name}' cannot report its results, and keeps trying.`
    this.#task = new Task({
      backoff: [RETRY_MS, RETRY_MS],
      waiting: longWait(text),
      listedIn: context.session.health.conditions,
    })
  }

  get size(): number {
    return this.#held.size
  }

  add({ grants, leaseMs }: ReceiveReply): void {
    const confirmedAt = this.#context.time.now()
    this.#leaseMs = leaseMs
    for (const [position, , id] of grants)
      this.#held.set(id, { position, isStarted: false, confirmedAt })
    this.#renewLater()
  }

  /**
   * Returns the grants whose handlers may start. A reply that took long may hold leases that have already expired, and
   * another worker may have handled later events of their keys. Such leases are renewed first, and so are those with
   * `mustReport`.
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

  /** Stops renewing those of the grants that were not passed to a handler. */
  dropUnused(grants: readonly Grant[]): void {
    for (const [, , id] of grants)
      if (this.#held.get(id)?.delivery === undefined) this.#held.delete(id)
  }

  /** Queues a result for the next batch. `onResult` is called with the writer's verdict. */
  report(entry: SettlementEntry, onResult?: Report['onResult']): void {
    if (this.#reports.push({ entry, onResult }) > 1) return
    this.#lastBatch = this.#lastBatch.then(() => this.#send())
    this.#context.time.during(this.#lastBatch)
  }

  /** Resolves when all results queued so far have been sent. */
  flushed(): Promise<void> {
    return this.#lastBatch
  }

  close(): void {
    this.#task.stop()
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

  /**
   * Sends entries, and retries on temporary errors. After any other error it gives up, so the events are redelivered.
   * The worker meets the same error, or notices the restore, when it next asks for events.
   */
  async #settle(entries: readonly SettlementEntry[]): Promise<readonly EntryResult[]> {
    if (this.#task.isStopped) return []
    const send = () => settleAfterWrites(this.#context, { ...this.#holder, entries })
    const settled = await this.#task.retry(send).catch(() => undefined)
    if (settled !== undefined) this.#onStatus(settled)
    return settled?.results ?? []
  }

  #renewLater(): void {
    if (this.#timer !== undefined || this.#task.isStopped || this.#held.size === 0) return
    const { time } = this.#context
    this.#timer = time.after(Math.min(this.#leaseMs / RENEWALS_PER_LEASE, 1000), () => {
      this.#timer = undefined
      if (this.#renewals > 0) this.#abortUnconfirmed()
      // Do not wait for the previous renewal, whose reply may be queued behind a large event.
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
      ({ position, isStarted }, index): SettlementEntry => ({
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

  /** Aborts the handlers whose leases have probably expired, because no renewal was confirmed in time. */
  #abortUnconfirmed(): void {
    const expiredBy = this.#context.time.now() - this.#leaseMs
    for (const lease of this.#held.values()) if (lease.confirmedAt <= expiredBy) this.#abort(lease)
  }

  #abort({ delivery, position }: HeldLease): void {
    delivery?.abort(leaseLost(this.#holder.name, position))
  }
}
