// Declares the writer calls for deletions, retention rules and compaction.
import type { OutstandingPurge } from '../bucket/store/interface.js'
import type { Call, CallDeclaration } from '../core/calls/writer.js'
import type { CheckedFilter } from '../core/read/checked-filter.js'
import type { CheckedRule } from '../folds/snapshots/rule-records.js'
import type { Compacted, Deleted, Progress } from '../types/index.js'

/** A deletion or redaction, as it is sent to the writer. */
export interface Removal {
  /** The packed read that selects the events to remove. */
  readonly spec: Uint8Array
  /** What `spec` selects, from which the writer finds the entities that SQL projections must replay. */
  readonly selection?: {
    readonly filters: readonly CheckedFilter[]
    readonly window: { readonly from?: number; readonly asOf?: number }
  }
  readonly partial?: boolean
  /** The members to redact. Null for a deletion. */
  readonly members: string[] | null
  /** The tags to redact, or true for all. */
  readonly tags?: readonly string[] | true | undefined
  /** Whether the whole payload and metadata are redacted beside the tags. */
  readonly content?: boolean
  /** The name of the caller's token. A server sets it, and overwrites whatever the client sent. */
  readonly by?: string | undefined
  /** The packed append to store in the same commit, or null for a dry run. */
  readonly append: Uint8Array | null
  readonly id: Uint8Array
}

const ADMIN_WRITE = { right: 'admin', lasts: 'long', writes: 'once' } as const

export const DELETE: CallDeclaration<Removal, Deleted> = {
  ...ADMIN_WRITE,
  name: 'delete',
  action: 'delete() or redact()',
  appendsOf: ({ append }) => append,
  decides: true,
  hides: true,
}

export const DELETE_DRY_RUN: CallDeclaration<Removal, Deleted> = {
  name: 'deleteDryRun',
  action: 'A dry run of delete() or redact()',
  right: 'read',
  lasts: 'long',
  decides: true,
}

export interface Undeletion {
  /** The id of a deletion or redaction. */
  readonly id: Uint8Array
  readonly partial: boolean
}

export const UNDELETE: CallDeclaration<Undeletion, Deleted> = {
  ...ADMIN_WRITE,
  name: 'undelete',
  action: 'undelete()',
  decides: true,
  hides: true,
}

/** Takes the id of a deletion or redaction. */
export const UNDELETE_DRY_RUN: CallDeclaration<Uint8Array, Deleted> = {
  name: 'undeleteDryRun',
  action: 'A dry run of undelete()',
  right: 'read',
  lasts: 'long',
  decides: true,
}

export interface Compaction {
  readonly rekey: boolean
  readonly purgeBucket: boolean
  readonly dryRun: boolean
  /** For a rekeying, the id of the caller's first key, if it has keys. */
  readonly keyId: string | undefined
}

/** The times until which copies outside the store's files keep deleted data, in milliseconds since 1970. */
export interface CopyTimes {
  /** For the bucket's restore points. It is absent if they have no such data. */
  readonly bucketUntil?: number | undefined
  /** For a node's journal, if all nodes and a backup have the entries by then. It is absent if it has no such data. */
  readonly journalUntil?: number | undefined
}

export type CompactionResult = Omit<Compacted, keyof CopyTimes> & CopyTimes

export const COMPACT: CallDeclaration<Compaction, CompactionResult, Call<Progress>> = {
  ...ADMIN_WRITE,
  name: 'compact',
  action: 'compact()',
  runsBeside: true,
  decides: true,
}

/** The same call for a dry run, which the client need not deduplicate. */
export const COMPACT_DRY_RUN: typeof COMPACT = {
  name: COMPACT.name,
  action: COMPACT.action,
  right: COMPACT.right,
  lasts: 'long',
}

/** The deleted data that remains after past compactions. */
export interface Unpurged extends CopyTimes {
  /** Whether the last compaction could not remove some old files. */
  readonly hasFilesLeft: boolean
  readonly bucket: OutstandingPurge['bucket'] | undefined
  /** Whether the store has a bucket or a journal. */
  readonly hasCopies: boolean
  /** Whether the writer's options still name a prefix that the backup has left, and that no purge reaches. */
  readonly hasFormerBucket: boolean
  readonly bucketKeepsVersions: boolean
}

export const READ_UNPURGED: CallDeclaration<undefined, Unpurged> = {
  name: 'readUnpurged',
  action: 'erase()',
  right: 'read',
}

export const SET_RULE: CallDeclaration<CheckedRule, void> = {
  ...ADMIN_WRITE,
  name: 'setRule',
  action: 'retention.set()',
  hides: true,
}

/** Counts the events that a rule would expire. */
export const RULE_DRY_RUN: CallDeclaration<CheckedRule, number> = {
  name: 'ruleDryRun',
  action: 'A dry run of retention.set()',
  right: 'read',
  lasts: 'long',
  decides: true,
}

export const DELETE_RULE: CallDeclaration<string, boolean> = {
  ...ADMIN_WRITE,
  name: 'deleteRule',
  action: 'retention.delete()',
  decides: true,
}

/** Takes the name of a hold, as `problems()` lists it. */
export const RELEASE_HOLD: CallDeclaration<string, boolean> = {
  ...ADMIN_WRITE,
  name: 'releaseHold',
  action: 'retention.release()',
  decides: true,
}
