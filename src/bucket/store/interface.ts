// The interface through which the rest of a store uses its continuous backup to a bucket.

import { perStore } from '../../core/context.js'
import type { BucketStats } from '../../types/index.js'

/** The statistics that the uploader reports. `coldBytes` comes from the engine instead. */
export type UploadStats = Omit<BucketStats, 'coldBytes'>

/** Whether a compaction ends the earlier restore points: in any case, only if data was removed, or not at all. */
export type HistoryEnd = 'always' | 'ifRemoved' | 'never'

export interface PurgingCompaction<T> {
  readonly endsHistory: HistoryEnd
  compact(): Promise<T>
  /**
   * Called after `compact()`. Returns the store's removal mark (see removal-mark.ts) if the compaction has purged all
   * the data that the mark covers, and otherwise undefined.
   */
  purgedMark(): Promise<string | undefined>
}

/** Why a bucket may still have data that a compaction has purged, and until when, in milliseconds since 1970. */
export interface OutstandingPurge {
  /** The purge is `pending`, or `deferred` until the restore points expire, or the writer is `detached` from the bucket. */
  readonly bucket: 'pending' | 'deferred' | 'detached'
  readonly bucketUntil: number
}

export interface BucketBackup {
  /** Whether the store's `durability` is 'bucket', by its options or its recorded settings. */
  readonly isDefaultDurability: boolean
  /** The prefix that the option `movedFrom` names, which no purge reaches. */
  readonly formerUrl: string | undefined
  /** Whether a purge has found that the bucket keeps old versions of deleted objects. */
  readonly keepsVersions: boolean
  /** Garbage collection has deleted all restore points from before this time. */
  readonly keptSince: number | undefined
  outstandingPurge(): Promise<OutstandingPurge | undefined>
  stats(): UploadStats
  /** Resolves when the bucket has everything that is synced. */
  upload(): Promise<void>
  /**
   * Like `upload()`, but returns at once if the event at `position` is already confirmed. Returns the newest confirmed
   * position.
   */
  confirm(position: number): Promise<number>
  /**
   * Runs a compaction, and then uploads its result, even if the compaction failed. If the bucket fails, `purged` rejects
   * and the work continues in the background.
   */
  purgeAfter<T>(compaction: PurgingCompaction<T>): Promise<{ result: T; purged: Promise<void> }>
  /** Sets a timeout for `close()`, which applies even while uploads are making progress. */
  setCloseTimeout(ms: number): void
  close(): Promise<void>
}

/** Set if this store uploads to a bucket itself, rather than through another process. */
export const bucketBackup = perStore<BucketBackup>()

/** The bucket URL in the options of a shared store. It is set even if another process does the uploading. */
export const sharedBucketUrl = perStore<string>()
