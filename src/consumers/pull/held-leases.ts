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
  type PullStatus,
  type ReceiveReply,
  SETTLE,
  type SettlementEntry,
  type SettleReply,
  type SettleRequest,
} from './calls.js'

const RENEWALS_PER_LEASE = 4
const RETRY_MS = 200

export interface OwnLease {
  readonly id: number
  /** In a run, the event that is being handled or comes next. */
  position: number
  /** Whether its handler has started, or is about to. */
  isStarted: boolean
  /** Set while its handler runs. */
  delivery: EventDelivery | undefined
  /** Whether it may start further events of its run. */
  mayContinue: boolean
  /** Set if it has expired, or probably has. */
  isLost: boolean
  /** The last time at which the lease was known to be valid. */
  confirmedAt: number
  /** Its success that has not been sent yet. The next one replaces it, because `done` includes the earlier events of a run. */
  unsent: Report | undefined
}

interface Report {
  readonly lease: OwnLease
  entry: SettlementEntry
  endsLease: boolean
  readonly onResult: ((result: EntryResult) => void) | undefined
}

/** A result, without the lease that it belongs to. */
export type Outcome = Omit<SettlementEntry, 'position' | 'leaseId'>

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
  #holder: Pick<SettleRequest, 'name' | 'worker'>
  readonly #onStatus: (status: PullStatus) => void
  /** The leases by id, until their results have been reported. */
  readonly #held = new Map<number, OwnLease>()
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

  /** Starts to renew the leases, and returns one for each grant. */
  add({ grants, leaseMs }: ReceiveReply): OwnLease[] {
    const confirmedAt = this.#context.time.now()
    this.#leaseMs = leaseMs
    const leases = grants.map((grant): OwnLease => {
      const lease = {
        id: grant[2],
        position: grant[0],
        isStarted: false,
        delivery: undefined,
        mayContinue: true,
        isLost: false,
        confirmedAt,
        unsent: undefined,
      }
      this.#held.set(lease.id, lease)
      return lease
    })
    this.#renewLater()
    return leases
  }

  /** Stops renewing a lease that has no result to report. */
  drop({ id }: OwnLease): void {
    this.#held.delete(id)
  }

  /** Queues the result of a lease's current event for the next batch, and ends the lease. `onResult` gets the writer's verdict. */
  report(lease: OwnLease, outcome: Outcome, onResult?: Report['onResult']): void {
    const entry = { position: lease.position, leaseId: lease.id, ...outcome }
    this.#queue({ lease, entry, endsLease: true, onResult })
  }

  /** Queues a success. The lease moves on to the event at `next`, or ends if there is none. */
  reportDone(lease: OwnLease, next: number | undefined): void {
    const entry = { position: lease.position, leaseId: lease.id, action: 'done' } as const
    const endsLease = next === undefined
    lease.position = next ?? lease.position
    lease.isStarted &&= endsLease
    if (lease.unsent === undefined) {
      lease.unsent = { lease, entry, endsLease, onResult: undefined }
      this.#queue(lease.unsent)
    } else {
      lease.unsent.entry = entry
      lease.unsent.endsLease = endsLease
    }
  }

  #queue(report: Report): void {
    if (this.#reports.push(report) > 1) return
    this.#lastBatch = this.#lastBatch.then(() => this.#send())
    this.#context.time.during(this.#lastBatch)
  }

  /**
   * Detaches the leases from a worker that is leaving. Returns the entries that give up those whose handlers are still
   * running, and say so. The renewals go on saying it, until each has a result.
   */
  leave(): SettlementEntry[] {
    this.#holder = { name: this.#holder.name }
    for (const lease of this.#held.values()) if (lease.delivery === undefined) this.drop(lease)
    return [...this.#held.values()].flatMap((lease) => [
      { position: lease.position, leaseId: lease.id, action: 'release' as const },
      renewalOf(lease),
    ])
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
    for (const { lease } of reports) lease.unsent = undefined
    const results = await this.#settle(reports.map(({ entry }) => entry))
    for (const [index, { lease, endsLease, onResult }] of reports.entries()) {
      const result = results[index] ?? 'ignored'
      if (endsLease) this.drop(lease)
      else if (result === 'ignored') this.#abort(lease)
      onResult?.(result)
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
    const { time, session } = this.#context
    this.#timer = time.after(Math.min(this.#leaseMs / RENEWALS_PER_LEASE, 1000), () => {
      this.#timer = undefined
      if (this.#renewals > 0) this.#abortUnconfirmed()
      // Do not wait for the previous renewal, whose reply may be queued behind a large event.
      if (this.#held.size > 0) this.renewSoon([...this.#held.values()])
      if (!session.closed) this.#renewLater()
    })
    this.#timer.unref()
  }

  /** Like `renew()`, in the background. */
  renewSoon(leases: readonly OwnLease[]): void {
    this.#context.time.during(this.renew(leases).catch(() => this.#abortUnconfirmed()))
  }

  /** Renews leases now, and marks those that have expired as lost. */
  async renew(leases: readonly OwnLease[]): Promise<void> {
    const { writer, time } = this.#context
    const [entries, sentAt] = [leases.map(renewalOf), time.now()]
    this.#renewals++
    const { results } = await writer
      .call(SETTLE, { ...this.#holder, entries })
      .finally(() => this.#renewals--)
    for (const [index, lease] of leases.entries()) {
      if (results[index] !== 'ok') this.#abort(lease)
      else if (sentAt >= lease.confirmedAt)
        Object.assign(lease, { confirmedAt: sentAt, isLost: false })
    }
  }

  /** Aborts the handlers whose leases have probably expired, because no renewal was confirmed in time. */
  #abortUnconfirmed(): void {
    const expiredBy = this.#context.time.now() - this.#leaseMs
    for (const lease of this.#held.values()) if (lease.confirmedAt <= expiredBy) this.#abort(lease)
  }

  #abort(lease: OwnLease): void {
    lease.isLost = true
    lease.delivery?.abort(leaseLost(this.#holder.name, lease.position))
  }
}

const renewalOf = ({
  id,
  position,
  isStarted,
  delivery,
  mayContinue,
}: OwnLease): SettlementEntry => ({
  position,
  action: 'renew',
  leaseId: id,
  isWaiting: !isStarted,
  isRunning: delivery !== undefined,
  isLast: !mayContinue,
})
