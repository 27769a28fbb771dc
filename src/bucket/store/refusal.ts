// Decides whether a process may write a directory that has a bucket. Only the file BUCKET is consulted, so the answer
// never depends on whether the bucket responds.

import { lockDirectory } from '../../core/addon/binding.js'
import { bucketError, fromNative } from '../../core/errors/errors.js'
import { isModuleLabel } from '../location.js'
import { BUCKET_FILE, type BucketRecord } from '../record.js'
import type { BucketChoice } from './options.js'

/** Returns the error for a writer whose options would leave the store's backup behind without saying so. */
export function bucketRefusal(
  directory: string,
  record: BucketRecord | undefined,
  { bucket, skipsBucket }: BucketChoice,
): Error | undefined {
  if (record === undefined || skipsBucket) return undefined
  if (bucket === undefined) {
    const url = record.url || 'URL'
    return bucketError(
      'unconfigured',
      `The store in ${directory} has a backup in ${record.url || 'a bucket'}, and is not changed without it. Pass bucket: { url: '${url}' }, or --bucket '${url}'. If this directory is only a copy, pass bucket: false, or --no-bucket. To end the backup of a store without cold segments, delete its file ${BUCKET_FILE}.`,
    )
  }
  const [{ url, isPending }, { label }] = [record, bucket.location]
  if (!url || isPending || url === label || url === bucket.movedFrom) return undefined
  // The path of a module may change with each release of a program, and says nothing about where its objects are.
  if (isModuleLabel(url) && isModuleLabel(label)) return undefined
  const move = bucket.isCommand
    ? 'If the backup has moved, start the service with the new URL first.'
    : `To move the backup, add movedFrom: '${url}' to the option bucket, or --bucket-moved-from '${url}'. Keep that until you have deleted the former prefix, which no purge or erasure reaches.`
  return bucketError(
    'diverged',
    `The store in ${directory} uploads to ${url}, not to ${label}. Correct the URL. ${move}`,
  )
}

/**
 * Throws a refusal, or `ERR_LOCKED` if the directory has a writer: a command or a sharing process can join that writer
 * instead.
 */
export async function refuseUnlessLocked(directory: string, refusal: Error): Promise<never> {
  const lock = await lockDirectory(directory).catch((error: unknown) =>
    Promise.reject(fromNative(error)),
  )
  lock.release()
  throw refusal
}
