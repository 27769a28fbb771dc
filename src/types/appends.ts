// Options and results of appends.
import type { ExpectedVersion, OneOrMore } from './events.js'
import type { Match } from './reads.js'

/**
 * When an append resolves.
 *
 * - `sync` (the default): when it is synced to disk.
 * - `interval`: when it is written. It is synced within 100 ms or 1000 events.
 * - `none`: when it is written. It is synced in the background.
 */
export type Durability = 'sync' | 'interval' | 'none'

/**
 * An append condition (dynamic consistency boundary): the append fails if an event after position `after` matches. With -1, or
 * without `after`, every event counts.
 */
export interface AppendCondition {
  /** A query, as `store.query({ fact: 'placed' })`, can only name facts of the store's own type. A filter can name any. */
  readonly match: Match
  readonly after?: number | undefined
}

export interface AppendOptions {
  /**
   * Optimistic concurrency: one expected version for a batch of one entity, or versions by entity. These may include entities
   * without events in the batch.
   */
  readonly expect?: ExpectedVersion | Readonly<Record<string, ExpectedVersion>> | undefined
  /** Append conditions. Each can fail the append with ERR_CONDITION_FAILED. */
  readonly unless?: OneOrMore<AppendCondition> | undefined
  /** A stricter durability than the store's, for this append. A weaker one is rejected. */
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
  /** Whether all ids were already stored. If so, nothing was written, and the other fields describe the original append. */
  readonly duplicate: boolean
  /**
   * Present only with `duplicate`, if events of the original append were deleted or have expired. Readers do not see them, and
   * nothing was written.
   */
  readonly deleted?: true
  /**
   * Each entity's last appended version. In JSON it is an object. The receipt of an earlier append may lack entities whose
   * events were deleted and compacted.
   */
  readonly versions: ReadonlyMap<string, number>
}
