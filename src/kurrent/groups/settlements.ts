// Passes the acks and nacks of a group's readers to its pull consumer, in batches.
import { Mutex } from '../../core/loop/mutex.js'
import { clearTimeout, setTimeout } from '../../core/loop/platform.js'
import type { Consumers, Lease, Settlement } from '../../types/index.js'

export type SettlementKind = 'done' | 'retry' | 'park' | 'release' | 'renew'

/** The Node.js clients send each ack in its own message, so acks are collected for this long. */
export const LINGER_MS = 5
const MAX_POSITIONS = 4096
const MAX_REASON_LENGTH = 1000

export class Settlements {
  readonly #consumers: Consumers
  readonly #name: string
  readonly #onError: (error: unknown) => void
  readonly #order = new Mutex()
  /** The leases that have not ended, by position. */
  readonly #leases = new Map<number, string>()
  /** The batch that is being collected. All failures in a batch share one reason. */
  #next: Batch | undefined
  #timer: NodeJS.Timeout | undefined
  #last: Promise<void> = Promise.resolve()

  constructor(consumers: Consumers, name: string, onError: (error: unknown) => void) {
    this.#consumers = consumers
    this.#name = name
    this.#onError = onError
  }

  hold({ event, lease }: Lease): void {
    this.#leases.set(event.position, lease)
  }

  add(position: number, verdict: SettlementKind, reason?: string): void {
    // An ack counts even after its lease has ended.
    const id = verdict === 'done' ? position : this.#leases.get(position)
    if (verdict !== 'renew') this.#leases.delete(position)
    if (id === undefined) return
    const error = reason?.slice(0, MAX_REASON_LENGTH).toWellFormed()
    if (this.#next !== undefined && !fits(this.#next, position, error)) void this.flush()
    this.#timer ??= setTimeout(() => void this.flush(), LINGER_MS)
    this.#next ??= { verdicts: new Map(), error }
    this.#next.verdicts.set(position, [verdict, id])
    this.#next.error ??= error
  }

  /** Resolves when all that was added so far is settled, or has failed. */
  flush(): Promise<void> {
    const batch = this.#next
    clearTimeout(this.#timer)
    this.#next = this.#timer = undefined
    if (batch !== undefined)
      this.#last = this.#order.run(() => this.#settle(batch)).catch(this.#onError)
    return this.#last
  }

  async #settle(batch: Batch): Promise<void> {
    const lists: Record<SettlementKind, (number | string)[]> = {
      done: [],
      retry: [],
      park: [],
      release: [],
      renew: [],
    }
    for (const [verdict, id] of batch.verdicts.values()) lists[verdict].push(id)
    await this.#consumers.settle(this.#name, { ...lists, error: batch.error } as Settlement)
  }
}

interface Batch {
  readonly verdicts: Map<number, readonly [verdict: SettlementKind, id: number | string]>
  error: string | undefined
}

function fits(batch: Batch, position: number, error: string | undefined): boolean {
  if (batch.verdicts.size === MAX_POSITIONS || batch.verdicts.has(position)) return false
  return error === undefined || batch.error === undefined || error === batch.error
}
