// Declares the calls that the log itself makes to the writer. Each feature declares its calls in its own calls.ts.

import type { BucketStats, ClusterStats, Damage, Problem, StoreStats } from '../../types/index.js'
import type { Condition } from '../health/conditions.js'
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

/** See `BucketDurability.confirm()`. */
export const CONFIRM: CallDeclaration<number | undefined, number> = {
  name: 'confirm',
  action: "The durability 'bucket'",
  right: 'append',
  lasts: 'long',
}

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

/** What the writer contributes to `problems()`. */
export interface WriterReport {
  readonly problems: readonly Problem[]
  /** What the writer's components, its clients and other nodes have raised. */
  readonly conditions: readonly Condition[]
  /** Whether the store was opened with `readOnly`, so that the reporting process does not actually write it. */
  readonly isReadOnly?: boolean
  readonly isBoundToVault?: boolean
  /** The vault's problems, which a server that has the vault adds on request. */
  readonly ofVault?: readonly Problem[]
}

export interface ProblemsRequest {
  /** Whether the caller cannot check the vault itself. */
  readonly lacksVault: boolean
  /** The caller's process, if it logs this store's problems as those of a vault. */
  readonly loggedIn: string | undefined
}

interface OfUploader {
  readonly bucket?: Omit<BucketStats, 'coldBytes'> | undefined
}

/** Returns the statistics that only the writer has. */
export const WRITER_STATS: CallDeclaration<
  undefined,
  Pick<StoreStats, 'syncedPosition' | 'pendingBytes'> & OfUploader
> = { name: 'writerStats', action: 'stats()', right: 'read' }

export const WRITER_PROBLEMS: CallDeclaration<
  ProblemsRequest | undefined,
  WriterReport & OfUploader
> = {
  name: 'writerProblems',
  action: 'problems()',
  right: 'read',
}

/** Waits until the nodes that have been quiet lately have reported, or count as silent. Returns whether there were any. */
export const CALL_ROLL: CallDeclaration<undefined, boolean> = {
  name: 'callRoll',
  action: 'problems()',
  right: 'read',
  lasts: 'long',
}

/** Makes the writer look for damage that a reader has found at some positions, or without them anywhere. */
export const CHECK_DAMAGE: CallDeclaration<Damage['positions'], void> = {
  name: 'checkDamage',
  action: 'Reporting damage',
  right: 'admin',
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

export type LockCall = Call<'go', 'conflict' | undefined>

/**
 * Acquires the lock for the entity or query of an `execute()`. The caller holds it from the writer's callback until it
 * replies. If it replies `conflict`, a node calls back a second time.
 */
export const LOCK: CallDeclaration<string, void, LockCall> = {
  name: 'turn',
  action: 'execute()',
  right: 'append',
  lasts: 'long',
}

/** Like `LOCK`, but only if another caller holds the lock. Otherwise it returns without a callback. */
export const JOIN_LOCK: typeof LOCK = { ...LOCK, name: 'joinLock' }
