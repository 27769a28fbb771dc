// Converts the consumers' records of earlier releases to today's form, as they are decoded. They are stored in that
// form when they next change.
import type { KeyRecord } from './key.js'

/** Up to 0.4.0, a consumer with timers had this text as its order, and its pull options in `timedPull`. */
const TIMED_ORDER = 'of timers, which need a newer release of Tetralog'

/** Up to 0.4.0, only their text showed that these messages were the store's own. */
const OWN_MESSAGE =
  /^The (process ended \d+ times while it was handling only this event|worker reported a failure without a message)\.$/

interface StoredConsumer {
  readonly order?: string
  readonly timedPull?: unknown
  /** The owner, up to 0.4.0. */
  readonly holder?: unknown
  /** Up to 0.4.0, this decided whether missed events caused a warning. */
  readonly hasCaughtUp?: unknown
}

export function upgradedConsumer(stored: StoredConsumer): object {
  const { holder, timedPull, hasCaughtUp: _, ...record } = stored
  return {
    ...record,
    ...(holder !== undefined && { owner: holder }),
    ...(record.order === TIMED_ORDER && { order: 'none', pull: timedPull }),
  }
}

export const upgradedKey = (record: KeyRecord): KeyRecord =>
  !record.isOwnMessage && OWN_MESSAGE.test(record.error)
    ? { ...record, isOwnMessage: true }
    : record

/** Up to 0.4.0, a consumer with timers had this waiting key, which stands for no event. A reset removes it. */
export const isPlaceholderKey = (key: string): boolean => key === '\0'
