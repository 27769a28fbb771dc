// Declares the parts of a store that the writer's handlers for folds and projections depend on.

import type { FencingToken } from '../core/calls/writer.js'
import type { WriterContext } from '../core/context.js'
import type { ProjectionRegistry } from './projections/registry.js'

/** Leases among the nodes of a cluster. */
export interface NodeLeases {
  /** Runs `work` while this node holds the named lease. Its writes must carry the fencing token. */
  during(name: string, work: (fencingToken: FencingToken) => Promise<void>): Promise<void>
}

export interface FoldContext extends WriterContext {
  readonly projections: ProjectionRegistry
  /** Set if the store is a node. */
  readonly cluster?: { readonly leases: NodeLeases }
}
