// Counts the handlers that may be running without a lease, because they count towards `globalConcurrency` too. Their
// leases have expired or were given up, or were granted by an earlier run that could not pass them on.

import type { ConsumerRecord, LeasingRecord } from '../state/records.js'
import type { SettlementEntry } from './calls.js'

/** A reset ends all leases, but not their handlers. */
export function leasingAfterReset(
  { pull, leasing }: ConsumerRecord,
  now: number,
): LeasingRecord | undefined {
  if (pull?.globalConcurrency === undefined || leasing === undefined) return undefined
  const ended = leasing.leases.map(([position, id]) => [id, position, now + pull.leaseMs] as const)
  return { leases: [], strays: [...(leasing.strays ?? []), ...ended], upTo: -1 }
}

export class Strays {
  /** By the id of the lease that they had. */
  readonly #byId = new Map<
    number,
    { readonly position: number; readonly until: number; readonly isRenewed: boolean }
  >()

  constructor(saved: LeasingRecord['strays'] = []) {
    for (const [id, position, until] of saved) this.add(id, position, until)
  }

  get size(): number {
    return this.#byId.size
  }

  get record(): NonNullable<LeasingRecord['strays']> {
    return [...this.#byId].map(([id, { position, until }]) => [id, position, until])
  }

  /** How many of them a worker has confirmed. The others may have ended with their process. */
  get running(): number {
    return this.#byId
      .values()
      .filter(({ isRenewed }) => isRenewed)
      .toArray().length
  }

  add(id: number, position: number, until: number, isRenewed = false): void {
    this.#byId.set(id, { position, until, isRenewed })
  }

  /** Notes an entry whose lease is not active. A renewal shows that its handler runs, and any other that it has ended. */
  note({ action, position, leaseId, isRunning }: SettlementEntry, until: number): void {
    if (leaseId === undefined) {
      for (const [id, stray] of this.#byId) if (stray.position === position) this.#byId.delete(id)
    } else if (action !== 'renew') this.#byId.delete(leaseId)
    else if (isRunning || this.#byId.has(leaseId)) this.add(leaseId, position, until, true)
  }

  /** Forgets those that have not been heard of for a lease's time. Returns when the next one expires. */
  expire(now: number): number {
    let next = Infinity
    for (const [id, { until }] of this.#byId) {
      if (until <= now) this.#byId.delete(id)
      else next = Math.min(next, until)
    }
    return next
  }
}
