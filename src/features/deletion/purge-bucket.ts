// Extends a compaction to the bucket, whose earlier restore points still contain the purged data.

import { CodedError } from '../../base/errors.js'
import { warn } from '../../base/warnings.js'
import type { PurgingCompaction } from '../../log/bucket-backup.js'
import {
  BUCKET_FILE,
  hasColdSegments,
  NEEDS_ITS_BUCKET,
  readBucketRecord,
  withPurge,
  writeBucketRecord,
} from '../../log/bucket-record.js'
import type { WriterContext } from '../../log/context.js'
import type { Unpurged } from './calls.js'

export interface CompactionWithPurge<T> {
  readonly result: T
  /**
   * Resolves when the bucket is purged too. A caller may ignore this promise without causing an unhandled rejection.
   */
  readonly purged: Promise<void>
}

/**
 * Runs a compaction, and then purges the bucket. If the store was opened without its bucket, the purge is recorded for
 * later.
 */
export async function withBucketPurge<T>(
  { bucket, directory, info }: WriterContext,
  compaction: PurgingCompaction<T>,
): Promise<CompactionWithPurge<T>> {
  if (bucket !== undefined) {
    const { result, purged } = await bucket.purgeAfter(compaction)
    const explained = purged.catch((error: unknown) => explain(directory, error))
    explained.catch(() => {})
    return { result, purged: explained }
  }
  const record =
    directory === undefined || info.readOnly ? undefined : await readBucketRecord(directory)
  if (directory !== undefined && record !== undefined) {
    await writeBucketRecord(directory, withPurge(record, compaction.isForced))
    const advice = (await hasColdSegments(directory))
      ? NEEDS_ITS_BUCKET
      : `If the store no longer has a bucket, delete that prefix, and the file ${BUCKET_FILE} in ${directory}.`
    warn(
      'TETRALOG_BUCKET',
      `The compaction does not purge ${record.url}, because the store was opened without its bucket. That happens the next time the store is opened with it. ${advice}`,
    )
  }
  return { result: await compaction.compact(), purged: Promise.resolve() }
}

export async function outstandingPurge({
  bucket,
  directory,
}: WriterContext): Promise<Unpurged['bucket']> {
  if (bucket !== undefined) return bucket.outstandingPurge()
  const record = directory === undefined ? undefined : await readBucketRecord(directory)
  return record?.purge ? 'detached' : record?.deferPurge && 'deferred'
}

function explain(directory: string | undefined, error: unknown): never {
  if (!(error instanceof CodedError)) throw error
  const { code, written: _, ...details } = error
  const message = `The files in ${directory} are compacted, but their bucket still has the purged data. The purge is retried until the bucket works again. ${error.message}`
  throw new CodedError({ code, message, retryable: error.retryable }, details, { cause: error })
}
