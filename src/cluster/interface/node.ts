// What the other parts need from the cluster of a node. They import only this folder of the cluster, which imports them.

import type { FencingToken } from '../../core/calls/writer.js'
import { perStore } from '../../core/context.js'
import type { Problem } from '../../types/index.js'

/** The locks of commands among the nodes. */
export interface NodeLocks {
  isContended(key: string): boolean
  /** Acquires the lock for this node, and returns the function that releases it. */
  take(key: string, signal: AbortSignal | undefined): Promise<() => void>
}

export interface ClusterNode {
  readonly tickets: NodeLocks
  readonly leases: {
    /** Runs `work` while this node holds the named lease. Its writes must carry the fencing token. */
    during(name: string, work: (fencingToken: FencingToken) => Promise<void>): Promise<void>
  }
  readonly members: { readonly trustedTime: number }
  /** Makes the other nodes purge their buckets too, the replaced values in their state logs, or their expired events. */
  readonly purges: { request(what: 'buckets' | 'values' | 'expired'): Promise<void> }
  /** Returns the time until which the journal keeps the data deleted up to an epoch, or undefined if it has none. */
  deletedDataUntil(deletionEpoch?: number): Promise<number | undefined>
  /** The same for everything that was written before a time. */
  writtenDataUntil(time: number): Promise<number | undefined>
  /**
   * Catches up, unless the journal is failing. Programs declare their rules, indexes and consumers at every start, and an
   * unchanged declaration must succeed without the journal.
   */
  catchUpIfPossible(): Promise<void>
  problems(): Promise<Problem[]>
}

/** Set if the store is a node that follows its journal in this thread. */
export const clusterNode = perStore<ClusterNode>()
