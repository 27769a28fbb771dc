// Tracks a server's open streams of server-sent events, and shares encoded events between them.

import { renamedFieldsOf } from '../../core/read/event.js'
import {
  framed,
  lineOf,
  type Piece,
  type ServedForm,
  sizeOf,
  textOf,
} from '../../transfer/lines.js'
import type { RecordedEvent } from '../../types/index.js'

// The cache holds this many messages, each of up to this many characters.
const KEPT_MESSAGES = 1024
const KEPT_LENGTH = 4096

export class Followers {
  readonly #ends = new Set<AbortController>()
  /**
   * Encoded events by position. Most subscribers want the same few, and encoding one costs more than reading and sending it.
   */
  readonly #messages = new Map<number, { readonly message: string; readonly renames: unknown }>()

  add(end: AbortController): void {
    this.#ends.add(end)
  }

  delete(end: AbortController): void {
    this.#ends.delete(end)
    if (this.#ends.size < 2) this.#messages.clear()
  }

  endAll(): void {
    for (const end of this.#ends) end.abort()
  }

  messageOf(event: RecordedEvent, isLimited: boolean, form: ServedForm = 'served'): Piece {
    // An event is encoded alike for all subscribers, unless a redaction or a new rename changes it. A limited token
    // may also get its `previousLink` blanked.
    const isShared = this.#ends.size > 1 && !event.redacted && !isLimited
    // The two forms of a line are kept under different keys.
    const key = form === 'served' ? event.position : -1 - event.position
    const kept = isShared ? this.#messages.get(key) : undefined
    const renames = isShared ? renamedFieldsOf(event) : undefined
    if (kept !== undefined && kept.renames === renames) return kept.message
    const line = framed(`id: ${event.checkpoint}\ndata: `, lineOf(event, form), '\n\n')
    if (!isShared || sizeOf(line) > KEPT_LENGTH) return line
    const message = textOf(line)
    if (message.length > KEPT_LENGTH) return message
    if (this.#messages.size === KEPT_MESSAGES) this.#messages.clear()
    this.#messages.set(key, { message, renames })
    return message
  }
}
