// The interface through which the rest of a store uses its continuous backup to a bucket.
import type { BucketStats } from '../types/index.js'

/** `coldBytes` comes from the engine instead. */
export type UploadStats = Omit<BucketStats, 'coldBytes'>

export interface PurgingCompaction<T> {
  /** Whether it ends the earlier restore points in any case. */
  readonly isForced: boolean
  compact(): Promise<T>
  /** Called afterwards. Returns the store's removal mark, if the files have nothing left of what that stands for. */
  purgedMark(): Promise<string | undefined>
}

export interface BucketBackup {
  /** Whether the store was opened with `durability: 'bucket'`. */
  readonly isDefaultDurability: boolean
  /** Why the bucket may still have data that a compaction has purged. */
  owedPurge(): Promise<'pending' | 'deferred' | undefined>
  stats(): UploadStats
  /** Resolves when the bucket has everything that is synced. */
  upload(): Promise<void>
  /** Like `upload()`, unless the event at a position is confirmed already. Returns the newest confirmed position. */
  confirm(position: number): Promise<number>
  /**
   * Runs a compaction, and then purges the bucket, even if the compaction failed. If the bucket fails, `purged` rejects
   * and the purge continues in the background.
   */
  purgeAfter<T>(compaction: PurgingCompaction<T>): Promise<{ result: T; purged: Promise<void> }>
  /** Makes `close()` give up after some time, even if its uploads make progress. */
  limitClosing(ms: number): void
  close(): Promise<void>
}
