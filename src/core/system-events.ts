// The events that the store and its server write for themselves.

/** The events of these entities count the resets of a consumer. */
export const RESERVED_PREFIX = '$consumer/'

/**
 * The name prefix of the consumers that back KurrentDB's persistent subscriptions. Like `$all`, they receive system
 * events.
 */
export const GROUP_PREFIX = '$kurrent/'

/** The fact that the store appends when a consumer is reset so that its effects are repeated. It has no payload. */
export const AGAIN = '$again'

/** Whether an event is a reset of a consumer, or stream metadata of KurrentDB's protocol. */
export const isSystemEvent = (entity: string, fact: string): boolean =>
  fact === AGAIN
    ? entity.startsWith(RESERVED_PREFIX)
    : (fact === '$metadata' || fact === '$streamDeleted') && entity.startsWith('$$')

/** Marks the imported copy of a redacted event. */
export const REDACTED_TAG = '$redacted'
