// Anybody who may append can store an envelope that can never be decrypted. Readers that serve all tenants, such as
// projections, skip such an event when they catch its error, so that intact events need no check in advance.

import { warn } from '../../../base/warnings.js'

const positions = new WeakMap<object, number>()

/** Marks an error as the fault of the event at a position, rather than of the reader's keys. */
export function undecryptable(error: Error, position: number): Error {
  positions.set(error, position)
  return error
}

/** Whether an error, or its cause, says that this event can never be decrypted. */
export const isUndecryptable = (
  error: unknown,
  { position }: { readonly position: number },
): boolean => [error, Object(error).cause].some((one) => positions.get(one) === position)

/** The events that one reader has skipped. */
export class SkippedEvents {
  count = 0
  readonly #reader: string

  /** `reader` begins a sentence, as in "The export". */
  constructor(reader: string) {
    this.#reader = reader
  }

  /** Counts an event, and warns of the first one. */
  add({ position }: { readonly position: number }): void {
    if (this.count++ > 0) return
    warn(
      'TETRALOG_EVENT_UNDECRYPTABLE',
      `${this.#reader} skipped the event at position ${position}, which cannot be decrypted: it was changed, copied from another entity or fact, or made with another vault. Delete it, or leave it out of the filter. Further such events are skipped without a warning.`,
    )
  }
}
