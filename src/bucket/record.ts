// Reads and writes the file BUCKET. It records which bucket a directory uses, even while the store is opened without
// one.
import { readdir, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { fromSystem } from '../core/errors/errors.js'
import { parseJson, stringifyJson } from '../core/loop/platform.js'
import { readFileAtMost, SMALL_FILE_BYTES } from '../files/bounded-reads.js'
import { createStoreFile } from '../files/file-access.js'
import { syncFolder } from '../files/folders.js'
import { withReserve } from '../files/reserve.js'

export const BUCKET_FILE = 'BUCKET'
/**
 * Marks a directory that `Store.restore()` has created, and holds the URL of its source. The directory may continue to
 * upload there, or to an empty prefix.
 */
export const RESTORED_FILE = 'RESTORED'

export interface BucketRecord {
  /** The bucket's URL, without secrets. */
  readonly url: string
  /** Set until the bucket at `url` has accepted this directory as its writer. */
  readonly isPending?: true | undefined
  /** Whether a compaction that must purge the bucket has begun, and the bucket still has the data that it removes. */
  readonly purge: boolean
  /**
   * Set if the pending purge is not forced: it removes the earlier restore points only if data was removed from the
   * store.
   */
  readonly isRoutine?: boolean | undefined
  /** Whether a purge has found that the bucket keeps old versions of deleted objects. */
  readonly keepsVersions?: boolean | undefined
  /** The previous bucket and its pending purge, which are kept in case the store returns to that bucket. */
  readonly former?: Pick<BucketRecord, 'url' | 'purge' | 'isRoutine'> | undefined
  /** The directory's copy of the settings that its bucket records. See bucket/recorded-settings.ts. */
  readonly historyMs?: number | undefined
  readonly localBytes?: number | undefined
  readonly segmentMaxBytes?: number | undefined
  readonly isDefaultDurability?: boolean | undefined
  /**
   * The numbers of the segments in which a repair has discarded damaged events. They are kept until the bucket has the
   * repaired files.
   */
  readonly salvaged?: readonly number[] | undefined
  /**
   * The point in the bucket's history from which the directory was restored, and the lease that the restore acquired.
   */
  readonly origin?:
    | { readonly lease: string; readonly manifest: string; readonly end: number }
    | undefined
}

/** Returns a copy of a record with a purge marked as pending, also for the previous bucket. */
export const withPurge = (record: BucketRecord, isForced: boolean): BucketRecord => ({
  ...record,
  purge: true,
  isRoutine: !isForced && (!record.purge || record.isRoutine === true),
  former: record.former && withPurge(record.former, isForced),
})

/** Up to 0.4.0 every compaction was recorded as a purge, and `deferPurge` said that it must keep the restore points. */
type EarlierRecord = BucketRecord & { readonly deferPurge?: true }

const upgraded = ({ deferPurge, ...record }: EarlierRecord): BucketRecord =>
  deferPurge && record.isRoutine ? { ...record, purge: false, isRoutine: undefined } : record

export async function readBucketRecord(directory: string): Promise<BucketRecord | undefined> {
  const path = join(directory, BUCKET_FILE)
  const text = await readFileAtMost(path, SMALL_FILE_BYTES)
    .then(String)
    .catch((error: NodeJS.ErrnoException) =>
      error.code === 'ENOENT' ? undefined : Promise.reject(fromSystem(path, error)),
    )
  try {
    const record = text === undefined ? undefined : (parseJson(text) as EarlierRecord)
    if (record === undefined) return undefined
    if (typeof record.url === 'string') return upgraded(record)
  } catch {
    // Invalid JSON is handled below, like any other damage.
  }
  // The file is damaged. It still shows that the store has a bucket, but nobody is known to have asked for a purge.
  return { url: '', purge: false }
}

/** Returns the URL from which a directory was restored. Earlier releases did not record it. */
export async function restoredFrom(directory: string): Promise<string | undefined> {
  const url = await readFileAtMost(join(directory, RESTORED_FILE), SMALL_FILE_BYTES).catch(() => '')
  return String(url) || undefined
}

export async function writeBucketRecord(directory: string, record: BucketRecord): Promise<void> {
  const path = join(directory, BUCKET_FILE)
  try {
    // A compaction begins with this record, so a full disk must not stop it.
    await withReserve(directory, async () => {
      await rm(`${path}.tmp`, { force: true })
      await createStoreFile(directory, `${BUCKET_FILE}.tmp`, `${stringifyJson(record)}\n`)
    })
    await rename(`${path}.tmp`, path)
    await syncFolder(directory)
  } catch (error) {
    throw fromSystem(path, error)
  }
}

/** Returns the names of a directory's cold segments, in the form in which the bucket's manifests list them. */
export async function coldSegmentsIn(directory: string): Promise<string[]> {
  const names = await readdir(join(directory, 'segments')).catch(() => [])
  return names
    .filter((name) => name.endsWith('.cold'))
    .map((name) => `segments/${name.replace('.cold', '')}`)
}

/** Whether the bucket has the only copy of some segments, so that the directory is incomplete without the bucket. */
export async function hasColdSegments(directory: string): Promise<boolean> {
  return (await coldSegmentsIn(directory)).length > 0
}
