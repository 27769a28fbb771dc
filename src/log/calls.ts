// Declares the writer calls that the log itself makes. Each feature declares its own in a file of this name.

import type { BucketStats, ClusterStats, StoreStats } from '../types/index.js'
import type { Call, CallDeclaration } from './writer.js'

/** Takes a packed submission, and returns the packed outcomes. */
export const APPEND_CALL: CallDeclaration<Uint8Array, Uint8Array> = {
  name: 'append',
  action: 'append()',
  right: 'append',
  writes: 'append',
  appendsOf: (submission) => submission,
}

export const SYNC: CallDeclaration<undefined, void> = {
  name: 'sync',
  action: 'sync()',
  right: 'append',
}

export const UPLOAD: CallDeclaration<undefined, void> = {
  name: 'upload',
  action: 'upload()',
  right: 'append',
  lasts: 'long',
}

/** Resolves when a node has applied all that its journal has at the call. */
export const CATCH_UP: CallDeclaration<undefined, void> = {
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

/** The figures that only the writer knows. */
export const WRITER_STATS: CallDeclaration<
  undefined,
  Pick<StoreStats, 'syncedPosition' | 'pendingBytes'> & {
    readonly bucket?: Omit<BucketStats, 'coldBytes'>
  }
> = { name: 'unsettled', action: 'stats()', right: 'read' }

/** An entry of a journal. */
export interface EntryId {
  readonly journal: string
  readonly n: number
}

/** Returns the applied index that a node has on its disk. */
export const SAVED_INDEX: CallDeclaration<undefined, EntryId | undefined> = {
  name: 'savedPlace',
  action: 'backup()',
  right: 'read',
}

/** Records that a backup has the journal up to an entry, which may be pruned then. */
export const NOTE_BACKUP: CallDeclaration<EntryId, void> = {
  name: 'noteBackup',
  action: 'backup()',
  right: 'admin',
  writes: 'checkpoint',
}

export type LockCall = Call<'go', 'conflict' | undefined>

/** Locks what `execute()` decides on, from a callback until its reply. After the reply `conflict` a node calls back once more. */
export const LOCK: CallDeclaration<string, void, LockCall> = {
  name: 'turn',
  action: 'execute()',
  right: 'append',
  lasts: 'long',
}

/** The same if another caller has the lock. Otherwise it ends without a callback. */
export const JOIN_LOCK: typeof LOCK = { ...LOCK, name: 'joinLock', since: 3 }
