// The events of an append that arrives in several messages.
import type { NewEvent } from '../../types/index.js'
import { AppendTooLarge } from '../errors.js'
import { MAX_EVENTS } from '../messages/shared.js'

/** The store's limit for one append. */
export const MAX_APPEND_BYTES = 64 * 1024 * 1024
/** The memory of a decoded event, beside its bytes. */
const EVENT_OVERHEAD = 256

export class EventCollector {
  readonly events: NewEvent[] = []
  #bytes = 0

  /** What counts against the server's memory budget. */
  get heldBytes(): number {
    return this.#bytes + this.events.length * EVENT_OVERHEAD
  }

  /** Adds the events of a message with this many bytes. */
  add(events: readonly NewEvent[], bytes: number): void {
    this.#bytes += bytes
    if (this.#bytes > MAX_APPEND_BYTES || this.events.length + events.length > MAX_EVENTS) {
      const message = `An append has more than ${MAX_EVENTS} events or ${MAX_APPEND_BYTES} bytes: send it in several.`
      throw new AppendTooLarge(message, this.#bytes, MAX_APPEND_BYTES)
    }
    for (const event of events) this.events.push(event)
  }
}
