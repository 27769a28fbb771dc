// The context that the writer's handlers for deletion and compaction need.
import type { ConsumerContext } from '../consumers/context.js'
import type { FoldContext } from '../folds/context.js'
import type { RetentionRules } from './retention/retention.js'

/** What a compaction needs from the cluster of a node. */
export interface CompactingCluster {
  /** Makes the other nodes purge their buckets too, the replaced values in their state logs, or their expired events. */
  readonly purges: { request(what: 'buckets' | 'values' | 'expired'): Promise<void> }
  /** Returns the time until which the journal keeps the data deleted up to an epoch, or undefined if it has none. */
  deletedDataUntil(deletionEpoch?: number): Promise<number | undefined>
  /** The same for everything that was written before a time. */
  writtenDataUntil(time: number): Promise<number | undefined>
}

/**
 * Includes the contexts of consumers and folds, because deleted data must also be removed from their records and saved
 * states.
 */
export interface DeletionContext extends ConsumerContext, FoldContext {
  readonly retention: RetentionRules
  readonly cluster?: FoldContext['cluster'] & CompactingCluster
}
