// Counts the handlers that a consumer has stopped waiting for, but that still run because they ignore their signal. They
// count towards the `concurrency` of that consumer's later runs in the same store.

import { perStore, type StoreContext } from '../../core/context.js'
import { thisProcess } from '../../core/health/conditions.js'
import type { EventDelivery } from './delivery.js'

/** The consumers that have any, by name. */
const byName = perStore(() => new Map<string, AbandonedHandlers>())

export class AbandonedHandlers {
  /** The consumer's latest run sets this, to hear when a place becomes free. */
  onEnd: (() => void) | undefined
  readonly #context: StoreContext
  readonly #consumer: string
  readonly #running = new Set<EventDelivery>()

  static of(context: StoreContext, consumer: string): AbandonedHandlers {
    return byName(context).get(consumer) ?? new AbandonedHandlers(context, consumer)
  }

  private constructor(context: StoreContext, consumer: string) {
    this.#context = context
    this.#consumer = consumer
  }

  get size(): number {
    return this.#running.size
  }

  add(delivery: EventDelivery): void {
    this.#running.add(delivery)
    byName(this.#context).set(this.#consumer, this)
  }

  end(delivery: EventDelivery): void {
    if (!this.#running.delete(delivery)) return
    if (this.size === 0) byName(this.#context).delete(this.#consumer)
    this.onEnd?.()
  }

  /** Describes the stall, if they leave no place for another handler. */
  problem(maxHandlers: number): string | undefined {
    if (this.size < maxHandlers) return undefined
    return `The consumer '${this.#consumer}' starts no handler in the ${thisProcess()}, because handlers from before it was last closed still run there and use up its concurrency. If they hang, restart the process, and pass their signal to the calls that they make.`
  }
}
