import type { Cluster } from '../cluster/cluster.js'
import type { DeletionContext } from '../deletion/context.js'
import type { DeclaringContext } from '../personal/declaring/declaration-record.js'
import type { ClusterStats } from '../types/index.js'

/** The context of a store whose writer runs in this thread. */
export interface EmbeddedContext extends DeletionContext, DeclaringContext {
  /** Set if the store is a node. */
  cluster?: Cluster
  /** The statistics of a node that was damaged when it was opened, and therefore has no `cluster`. */
  damagedNode?: ClusterStats
}
