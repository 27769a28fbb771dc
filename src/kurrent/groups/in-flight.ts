// Tracks the events that were sent to a group's readers and not yet acknowledged, and times them out.
import { clearTimeout, now, setTimeout } from '../../core/loop/platform.js'
import type { GroupReader } from './reader.js'

export interface InFlightEvent {
  readonly position: number
  /** The id that an ack or nack names. Events of different streams may share it. */
  readonly id: string
  readonly reader: GroupReader
  readonly at: number
}

export class InFlight {
  readonly #timeoutMs: number
  readonly #onTimeout: (sent: InFlightEvent) => void
  /** The oldest comes first. */
  readonly #byPosition = new Map<number, InFlightEvent>()
  readonly #byId = new Map<string, InFlightEvent[]>()
  #timer: NodeJS.Timeout | undefined

  constructor(timeoutMs: number, onTimeout: (sent: InFlightEvent) => void) {
    this.#timeoutMs = timeoutMs
    this.#onTimeout = onTimeout
  }

  add(position: number, id: string, reader: GroupReader): void {
    const sent = { position, id, reader, at: now() }
    this.#byPosition.set(position, sent)
    this.#byId.set(id, [...this.withId(id), sent])
    reader.inFlight++
    this.#timer ??= setTimeout(() => this.#expire(), this.#timeoutMs)
  }

  remove(position: number): void {
    const sent = this.#byPosition.get(position)
    if (sent === undefined) return
    this.#byPosition.delete(position)
    const others = this.withId(sent.id).filter((one) => one !== sent)
    if (others.length > 0) this.#byId.set(sent.id, others)
    else this.#byId.delete(sent.id)
    sent.reader.inFlight--
  }

  withId(id: string): readonly InFlightEvent[] {
    return this.#byId.get(id) ?? []
  }

  positions(): Iterable<number> {
    return this.#byPosition.keys()
  }

  of(reader: GroupReader): InFlightEvent[] {
    return [...this.#byPosition.values()].filter((sent) => sent.reader === reader)
  }

  close(): void {
    clearTimeout(this.#timer)
  }

  #expire(): void {
    this.#timer = undefined
    for (const sent of this.#byPosition.values()) {
      const leftMs = sent.at + this.#timeoutMs - now()
      if (leftMs > 0) {
        this.#timer = setTimeout(() => this.#expire(), Math.ceil(leftMs))
        break
      }
      this.remove(sent.position)
      this.#onTimeout(sent)
    }
  }
}
