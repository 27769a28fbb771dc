// The types of the validated options that make a store a cluster node.

import { perStore } from '../../core/context.js'
import type { Journal } from '../../types/index.js'

/** The peer address of a node, with its credentials for the other nodes. */
export interface PeerAddress {
  readonly url: URL
  readonly token: string | undefined
  /** `ca`, `cert` and `key` are in PEM format. */
  readonly ca: string | undefined
  readonly cert: string | undefined
  readonly key: string | undefined
}

export interface NodeSettings {
  readonly journal: Journal
  readonly timeoutMs: number
  /** Whether the node's directory is deleted when it closes. */
  readonly isTemporary?: boolean | undefined
  /** Set for a command, which leaves the base and pruning to the other nodes, because it does not know their `keepMs`. */
  readonly isCommand?: boolean | undefined
  readonly reads: 'current' | 'local'
  readonly link: PeerAddress | undefined
}

/** Set if the store's directory is a temporary one, because it was opened without one. */
export const isTemporaryCopy = perStore<boolean>()
