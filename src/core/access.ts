// How a process reaches its store, and what its token allows. Most code behaves alike in every mode. Code that cannot
// asks this one value.

import type { Permission } from './permissions.js'

/**
 * - `embedded`: the writer runs in this thread.
 * - `shared`: this thread reads the files itself, and calls whichever process of the directory is the writer.
 * - `attached`: a server's thread reads through its program's engine, and calls that program's writer.
 * - `connected`: reads and writes both go through a server. A server's store for a limited token also has this mode.
 *
 * A store in any of these modes may be a cluster node, which `StoreInfo.isNode` tells.
 */
export type StoreMode = 'embedded' | 'shared' | 'attached' | 'connected'

export interface StoreAccess {
  readonly mode: StoreMode
  /** The permission of the current token, which a reconnection may change. Without a token, it is 'admin'. */
  readonly permission: Permission
  /** Whether the token allowed only reading when the store was opened. */
  readonly hasReadToken?: boolean
  /** Whether the token is limited to some events. */
  readonly isLimited: boolean
  /** False if the store is read-only, or its token is limited or allows only reading. */
  readonly maySaveState: boolean
  /** Set in a server for a limited token: the digest of its limits, and the deletion epoch that it may see. */
  readonly limits?: { readonly digest: string; readonly deletions: { readonly epoch: number } }
  /** Whether the store is on a server that has it only in memory. */
  readonly isServedFromMemory?: boolean | undefined
  /**
   * Subscribes to reconnections after which earlier events may look different: the token has other limits, or a restore
   * has undone deletions. Returns a function that unsubscribes.
   */
  readonly onViewChanged?: (listener: () => void) => () => void
  /**
   * Subscribes to reconnections to a log that lacks something which this client has already seen. The listener is
   * called before any response from that log is processed, and receives a function that creates the error with which
   * pending calls fail. Returns a function that unsubscribes.
   */
  readonly onDiverged?: (listener: (error: () => Error) => void) => () => void
}

/** Whether each read is a round trip over the network, so that loads and commands combine their requests. */
export const isClient = ({ mode, limits }: StoreAccess): boolean =>
  mode === 'connected' && limits === undefined
