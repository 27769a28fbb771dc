// Passes the answers of a group's readers to its consumer, many in one call.
import { Mutex } from '../../../base/loop/mutex.js'
import { setImmediate } from '../../../base/platform.js'
import type { Consumers } from '../../../types/index.js'

export type Verdict = 'done' | 'retry' | 'park' | 'release'

const MAX_POSITIONS = 4096
const MAX_REASON_LENGTH = 1000

export class Settlements {
  readonly #consumers: Consumers
  readonly #name: string
  readonly #onError: (error: unknown) => void
  readonly #order = new Mutex()
  /** The call that has not been made yet. It has one reason for all its failures. */
  #next: Batch | undefined
  /** Resolves when all that was added so far is settled, or has failed. */
  flushed: Promise<void> = Promise.resolve()

  constructor(consumers: Consumers, name: string, onError: (error: unknown) => void) {
    this.#consumers = consumers
    this.#name = name
    this.#onError = onError
  }

  add(position: number, verdict: Verdict, reason?: string): void {
    const error = reason?.slice(0, MAX_REASON_LENGTH).toWellFormed()
    if (this.#next === undefined || !fits(this.#next, position, error)) {
      const batch: Batch = { verdicts: new Map(), error }
      this.#next = batch
      this.flushed = this.#order.run(() => this.#settle(batch)).catch(this.#onError)
    }
    this.#next.verdicts.set(position, verdict)
    this.#next.error ??= error
  }

  async #settle(batch: Batch): Promise<void> {
    // The Node.js clients send each ack in a message of its own.
    await new Promise<void>((resolve) => setImmediate(resolve))
    if (this.#next === batch) this.#next = undefined
    const lists: Record<Verdict, number[]> = { done: [], retry: [], park: [], release: [] }
    for (const [position, verdict] of batch.verdicts) lists[verdict].push(position)
    await this.#consumers.settle(this.#name, { ...lists, error: batch.error })
  }
}

interface Batch {
  readonly verdicts: Map<number, Verdict>
  error: string | undefined
}

function fits(batch: Batch, position: number, error: string | undefined): boolean {
  if (batch.verdicts.size === MAX_POSITIONS || batch.verdicts.has(position)) return false
  return error === undefined || batch.error === undefined || error === batch.error
}
