// The leases of one worker: renews them while their handlers run, and reports the results in batches.

import { leaseLost } from '../../../base/errors.js'
import type { Timer } from '../../../base/loop/time.js'
import { nextTick, pause } from '../../../base/platform.js'
import type { StoreContext } from '../../../log/context.js'
import type { EventDelivery } from '../delivery.js'
import { type Entry, type EntryResult, SETTLE, type Status } from './calls.js'
import { type HeldLease, settleAfterWrites } from './client.js'

const RENEWALS_PER_LEASE = 4
const RETRY_MS = 200

interface Held {
  readonly delivery: EventDelivery
  /** The last time at which it was known to be this worker's. */
  confirmedAt: number
}

interface Report {
  readonly entry: Entry
  readonly onResult: ((result: EntryResult) => void) | undefined
}

export class HeldLeases {
  /** The consumer's, which another process may change. */
  leaseMs = 0
  readonly #open: StoreContext
  readonly #name: string
  readonly #onStatus: (status: Status) => void
  /** By lease id, until the result is reported. */
  readonly #held = new Map<number, Held>()
  readonly #reports: Report[] = []
  #lastBatch = Promise.resolve()
  #timer: Timer | undefined
  #isRenewing = false
  #isClosed = false

  constructor(open: StoreContext, name: string, onStatus: (status: Status) => void) {
    this.#open = open
    this.#name = name
    this.#onStatus = onStatus
  }

  get size(): number {
    return this.#held.size
  }

  /** After a long wait, new leases may have expired on their way, and later events may be done. So they are renewed first. */
  async stillValid(leases: readonly HeldLease[], askedAt: number): Promise<readonly HeldLease[]> {
    const { writer, time } = this.#open
    if (leases.length === 0 || time.now() - askedAt < this.leaseMs / 2) return leases
    const entries = leases.map(
      ({ event, id }): Entry => ({ position: event.position, action: 'renew', leaseId: id }),
    )
    const { results } = await writer.call(SETTLE, { name: this.#name, entries })
    return leases.filter((_, index) => results[index] === 'ok')
  }

  add(leaseId: number, delivery: EventDelivery): void {
    this.#held.set(leaseId, { delivery, confirmedAt: this.#open.time.now() })
    this.#renewLater()
  }

  report(entry: Entry, onResult?: Report['onResult']): void {
    if (this.#reports.push({ entry, onResult }) > 1) return
    this.#lastBatch = this.#lastBatch.then(() => this.#send())
    this.#open.time.during(this.#lastBatch)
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
        const settled = await settleAfterWrites(this.#open, { name: this.#name, entries })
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
    const { time } = this.#open
    this.#timer = time.after(Math.min(this.leaseMs / RENEWALS_PER_LEASE, 1000), () => {
      this.#timer = undefined
      if (this.#isRenewing) this.#abortUnconfirmed()
      else if (this.#held.size > 0) time.during(this.#renew())
      this.#renewLater()
    })
    this.#timer.unref()
  }

  async #renew(): Promise<void> {
    const { writer, time } = this.#open
    const [held, sentAt] = [[...this.#held], time.now()]
    const entries = held.map(
      ([leaseId, { delivery }]): Entry => ({
        position: delivery.position,
        action: 'renew',
        leaseId,
      }),
    )
    this.#isRenewing = true
    try {
      const { results } = await writer.call(SETTLE, { name: this.#name, entries })
      for (const [index, [, lease]] of held.entries()) {
        if (results[index] === 'ok') lease.confirmedAt = sentAt
        else this.#abort(lease)
      }
    } catch {
      this.#abortUnconfirmed()
    } finally {
      this.#isRenewing = false
    }
  }

  #abortUnconfirmed(): void {
    const expiredBy = this.#open.time.now() - this.leaseMs
    for (const lease of this.#held.values()) if (lease.confirmedAt <= expiredBy) this.#abort(lease)
  }

  #abort({ delivery }: Held): void {
    delivery.abort(leaseLost(this.#name, delivery.position))
  }
}
