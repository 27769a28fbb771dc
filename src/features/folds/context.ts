import type { WriterContext } from '../../log/context.js'
import type { FencingToken } from '../../log/writer.js'
import type { ReadModels } from './read-models.js'

/** Leases among the nodes of a cluster. */
export interface ModelLeases {
  /** Runs work while this node has the lease of a name. What it saves has to carry the fencing token. */
  during(name: string, work: (fencingToken: FencingToken) => Promise<void>): Promise<void>
}

/** What the handlers of the calls about folds and read models need. */
export interface FoldContext extends WriterContext {
  readonly models: ReadModels
  /** Set if the store is a node. */
  readonly cluster?: { readonly leases: ModelLeases }
}
