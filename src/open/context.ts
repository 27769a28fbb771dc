import type { Cluster } from '../cluster/cluster.js'
import type { DeletionContext } from '../features/deletion/context.js'
import type { ClusterStats } from '../types/index.js'

/** The whole context of a store that is its own writer. */
export interface EmbeddedContext extends DeletionContext {
  /** Set if the store is a node. */
  cluster?: Cluster
  /** The figures of a node that was damaged when it was opened, and so has no `cluster`. */
  damagedNode?: ClusterStats
}
