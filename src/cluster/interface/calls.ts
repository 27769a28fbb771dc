// Declares the writer calls with which the other parts ask a node about its cluster.

import type { CallDeclaration } from '../../core/calls/writer.js'
import type { ClusterStats } from '../../types/index.js'

/**
 * Resolves when the node has applied every entry that its journal had at the time of the call. With `'read'`, it does
 * not queue behind the node's puts, and gives up sooner in a long outage.
 */
export const CATCH_UP: CallDeclaration<'read' | undefined, void> = {
  name: 'catchUp',
  action: 'Reading',
  right: 'read',
  lasts: 'long',
}

export const CLUSTER_STATS: CallDeclaration<undefined, ClusterStats | undefined> = {
  name: 'cluster',
  action: 'stats()',
  right: 'read',
}

/** Waits until the nodes that have been quiet lately have reported, or count as silent. Returns whether there were any. */
export const CALL_ROLL: CallDeclaration<undefined, boolean> = {
  name: 'callRoll',
  action: 'problems()',
  right: 'read',
  lasts: 'long',
}

/** Identifies an entry of a journal. */
export interface EntryId {
  readonly journal: string
  readonly n: number
}

/** Returns the last journal entry that the node has applied and saved to disk. */
export const SAVED_INDEX: CallDeclaration<undefined, EntryId | undefined> = {
  name: 'savedPlace',
  action: 'backup()',
  right: 'read',
}

/** Records that a backup covers the journal up to an entry, which allows pruning up to there. */
export const NOTE_BACKUP: CallDeclaration<EntryId, void> = {
  name: 'noteBackup',
  action: 'backup()',
  right: 'admin',
  writes: 'checkpoint',
}
