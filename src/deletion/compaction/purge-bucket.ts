// Extends a compaction to the bucket, whose earlier restore points still contain the purged data.

import { readBucketRecord, withPurge, writeBucketRecord } from '../../bucket/record.js'
import { NOTHING_REMOVED, removalMark } from '../../bucket/removal-mark.js'
import { restorePointsExpiry } from '../../bucket/restore-points.js'
import type { OutstandingPurge, PurgingCompaction } from '../../bucket/store/interface.js'
import { bucketBackup } from '../../bucket/store/interface.js'
import type { WriterContext } from '../../core/context.js'
import { CodedError } from '../../core/errors/errors.js'
import { dateNow } from '../../core/loop/platform.js'

export interface CompactionWithPurge<T> {
  readonly result: T
  /**
   * Resolves when the bucket has the compacted files, and is purged if it has to be. A caller may ignore this promise without causing an unhandled rejection.
   */
  readonly purged: Promise<void>
}

/**
 * Runs a compaction, and then brings the bucket up to date. If the store was opened with `bucket: false`, a purge is
 * recorded for later.
 */
export async function withBucketPurge<T>(
  context: WriterContext,
  compaction: PurgingCompaction<T>,
): Promise<CompactionWithPurge<T>> {
  const { directory, info } = context
  const bucket = bucketBackup(context)
  const { endsHistory } = compaction
  if (bucket !== undefined) {
    const { result, purged } = await bucket.purgeAfter(compaction)
    const explained = purged.catch((error: unknown) => {
      // Unless it has to be purged, a failing bucket only falls behind, which `problems()` reports.
      if (endsHistory !== 'never') explain(directory, error)
    })
    explained.catch(() => {})
    return { result, purged: explained }
  }
  if (directory !== undefined && !info.readOnly && endsHistory !== 'never') {
    const record = await readBucketRecord(directory)
    if (record) await writeBucketRecord(directory, withPurge(record, endsHistory === 'always'))
  }
  return { result: await compaction.compact(), purged: Promise.resolve() }
}

export async function outstandingPurge(
  context: WriterContext,
): Promise<OutstandingPurge | undefined> {
  const { directory } = context
  const bucket = bucketBackup(context)
  if (bucket !== undefined) return bucket.outstandingPurge()
  const record = directory === undefined ? undefined : await readBucketRecord(directory)
  if (record === undefined) return undefined
  // Only the bucket knows what has been purged from it, so any removal counts.
  if (!record.purge && (await removalMark(context)) === NOTHING_REMOVED) return undefined
  const bucketUntil = restorePointsExpiry(dateNow(), record.historyMs)
  return { bucket: record.purge ? 'detached' : 'deferred', bucketUntil }
}

function explain(directory: string | undefined, error: unknown): never {
  if (!(error instanceof CodedError)) throw error
  const { code, written: _, ...details } = error
  const message = `The files in ${directory} are compacted, but their bucket still has the purged data. The purge is retried until the bucket works again. ${error.message}`
  throw new CodedError({ code, message, retryable: error.retryable }, details, { cause: error })
}
