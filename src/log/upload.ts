// The backup to a bucket, as the rest of a store sees it.
import { isUnknownCall } from '../base/error-data.js'
import { bucketError } from '../base/errors.js'
import type { BucketStats } from '../types/index.js'
import { UPLOAD } from './calls.js'
import { afterEarlierWrites } from './close.js'
import type { StoreContext } from './context.js'

/** The engine adds the rest. */
export type UploadStats = Omit<BucketStats, 'coldBytes'>

export interface BucketBackup {
  stats(): UploadStats
  /** Resolves when the bucket has everything that is synced. */
  upload(): Promise<void>
  /**
   * Runs a compaction, and then ends all earlier restore points, also if it has failed. `purged` rejects if the bucket fails, and
   * the purge then goes on by itself.
   */
  purgeAfter<T>(compact: () => Promise<T>): Promise<{ result: T; purged: Promise<void> }>
  /** Makes `close()` give up after some time, even if its uploads make progress. */
  limitClosing(ms: number): void
  close(): Promise<void>
}

export const unconfigured = (): Error =>
  bucketError(
    'unconfigured',
    'The store has no bucket to upload to: give the process that writes it the option bucket, or --bucket.',
  )

export async function uploadStore(open: StoreContext): Promise<void> {
  await afterEarlierWrites(open)
  await open.writer.call(UPLOAD, undefined).catch((error: unknown) => {
    throw isUnknownCall(error) ? unconfigured() : error
  })
}
