// What an open store remembers of the events that it has received from pull consumers, until they are done. This lets
// `settle()` name its own lease by a position. To the writer, that means the current lease, which may be another worker's.

import { randomUUID } from '../../../base/platform.js'
import type { StoreContext } from '../../../log/context.js'

/** Leases may expire, or be settled elsewhere, so the older half is forgotten at this size. */
const MAX_EVENTS = 65_536

interface Reception {
  /** Undefined if the event was sent to another process, which may settle it through another server. */
  readonly lease: number | undefined
  readonly worker: string | undefined
  readonly erasedUpTo: number | undefined
  /** The count of `allUses`, or undefined if the event was sent to another process. */
  readonly uses: number | undefined
}

class Receptions {
  /** The default for the option `worker` of `receive()`: each open store counts as one worker. */
  readonly worker: string = randomUUID()
  #events = new Map<string, Reception>()

  /** Once two workers of this store have had an event, its position no longer identifies a lease. */
  add(consumer: string, position: number, received: Reception): void {
    if (this.#events.size >= MAX_EVENTS)
      this.#events = new Map([...this.#events].slice(MAX_EVENTS / 2))
    const key = `${position} ${consumer}`
    const earlier = this.#events.get(key) ?? received
    const isAmbiguous = earlier.worker !== received.worker || earlier.lease === undefined
    this.#events.set(key, isAmbiguous ? { ...received, lease: undefined } : received)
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
