// The context that the writer's handlers for deletion and compaction need.
import type { ConsumerContext } from '../consumers/context.js'
import type { FoldContext } from '../folds/context.js'
import type { RetentionRules } from './retention.js'

/**
 * Includes the contexts of consumers and folds, because deleted data must also be removed from their records and saved
 * states.
 */
export interface DeletionContext extends ConsumerContext, FoldContext {
  readonly retention: RetentionRules
}
