// Options and results of appends.
import type { ExpectedVersion, OneOrMore } from './events.js'
import type { Match } from './reads.js'

/**
 * The moment when an append resolves.
 *
 * - `sync` (the default): when it is on the device.
 * - `interval`: when it is written. It is synced within 100 ms or 1000 events.
 * - `none`: when it is written. It is synced in the background.
 */
export type Durability = 'sync' | 'interval' | 'none'

/** Makes an append fail if an event after position `after` matches. With -1, or without `after`, every event counts. */
export interface AppendCondition {
  /** A query, as `store.query({ fact: 'placed' })`, can only name facts of the store's own type. A filter can name any. */
  readonly match: Match
  readonly after?: number | undefined
}

export interface AppendOptions {
  /**
   * One version for a batch of one entity, or versions by entity. These may include entities without events in the
   * batch.
   */
  readonly expect?: ExpectedVersion | Readonly<Record<string, ExpectedVersion>> | undefined
  /** Conditions. Each of them can make the append fail with ERR_CONDITION_FAILED. */
  readonly unless?: OneOrMore<AppendCondition> | undefined
  /** A stricter durability than the store's, for this append. A weaker one is refused. */
  readonly durability?: Durability | undefined
  /** Rejects the append at once on an abort, with ERR_ABORTED. Its `written` is false if it was not sent, and else `'unknown'`. */
  readonly signal?: AbortSignal | undefined
}

/** The result of an append. For an empty batch, count is 0 and the other numbers are -1. */
export interface Receipt {
  /** Position of the first event. */
  readonly position: number
  /** Position of the last event. */
  readonly lastPosition: number
  /** Version of the first event in its entity. */
  readonly version: number
  /** Version of the last event in its entity. */
  readonly lastVersion: number
  readonly count: number
  /**
   * Whether all ids were stored already. Then nothing was written, and the other fields are those of the first append.
   */
  readonly duplicate: boolean
  /**
   * Only there together with `duplicate`, if events of the first append were deleted, or a retention rule has hidden them.
   * Readers do not see them, and nothing was written.
   */
  readonly deleted?: true
  /**
   * The last version that the batch gave to each entity. In JSON it is an object. The receipt of an earlier append may lack
   * entities whose events were deleted and compacted.
   */
  readonly versions: ReadonlyMap<string, number>
}
