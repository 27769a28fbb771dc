// The interface through which the rest of a store uses its continuous backup to a bucket.
import type { BucketStats } from '../types/index.js'

/** The statistics that the uploader reports. `coldBytes` comes from the engine instead. */
export type UploadStats = Omit<BucketStats, 'coldBytes'>

export interface PurgingCompaction<T> {
  /** Whether the purge removes the earlier restore points even if no data was removed from the store. */
  readonly isForced: boolean
  compact(): Promise<T>
  /**
   * Called after `compact()`. Returns the store's removal mark (see removal-mark.ts) if the compaction has purged all
   * the data that the mark covers, and otherwise undefined.
   */
  purgedMark(): Promise<string | undefined>
}

export interface BucketBackup {
  /** Whether the store was opened with `durability: 'bucket'`. */
  readonly isDefaultDurability: boolean
  /** Returns why the bucket may still have data that a compaction has purged, or undefined if it has none. */
  outstandingPurge(): Promise<'pending' | 'deferred' | undefined>
  stats(): UploadStats
  /** Resolves when the bucket has everything that is synced. */
  upload(): Promise<void>
  /**
   * Like `upload()`, but returns at once if the event at `position` is already confirmed. Returns the newest confirmed
   * position.
   */
  confirm(position: number): Promise<number>
  /**
   * Runs a compaction, and then purges the bucket, even if the compaction failed. If the bucket fails, `purged` rejects
   * and the purge continues in the background.
   */
  purgeAfter<T>(compaction: PurgingCompaction<T>): Promise<{ result: T; purged: Promise<void> }>
  /** Sets a timeout for `close()`, which applies even while uploads are making progress. */
  setCloseTimeout(ms: number): void
  close(): Promise<void>
}
