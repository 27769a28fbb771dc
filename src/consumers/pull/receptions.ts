// What an open store remembers of the events that it has received from pull consumers, until they are done. It shows
// whose personal data the message of a failure may quote.

import type { StoreContext } from '../../core/context.js'
import { randomUUID } from '../../core/loop/platform.js'

/** Leases may expire, or be settled elsewhere, so the older half is forgotten at this size. */
const MAX_EVENTS = 65_536

export interface Reception {
  readonly erasedUpTo: number
  /** The count of `allUses`, or undefined if the event was sent to another process. */
  readonly uses: number | undefined
}

class Receptions {
  /** The default for the option `worker` of `receive()`: each open store counts as one worker. */
  readonly worker: string = randomUUID()
  #events = new Map<string, Reception>()

  add(consumer: string, position: number, reception: Reception): void {
    if (this.#events.size >= MAX_EVENTS)
      this.#events = new Map([...this.#events].slice(MAX_EVENTS / 2))
    this.#events.set(`${position} ${consumer}`, reception)
  }

  get(consumer: string, position: number): Reception | undefined {
    return this.#events.get(`${position} ${consumer}`)
  }

  delete(consumer: string, position: number): void {
    this.#events.delete(`${position} ${consumer}`)
  }
}

const all = new WeakMap<StoreContext, Receptions>()

export function receptionsOf(context: StoreContext): Receptions {
  if (!all.has(context)) all.set(context, new Receptions())
  return all.get(context) as Receptions
}
