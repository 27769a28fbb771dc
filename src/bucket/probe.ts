// Tests whether a server has the consistency that leases and restores need, so that an unfit one is refused at once.
import { messageOf } from '../core/errors/describe.js'
import { bucketError, bucketReason } from '../core/errors/errors.js'
import { unlessAborted } from '../core/loop/abort.js'
import { wait } from '../core/loop/platform.js'
import { type Bucket, REORDERING_MS, SMALL_OBJECT_BYTES } from './backends/bucket.js'
import { ignoreMissing } from './work.js'

/** `lease` is the id of the lease that the caller is about to take. Any leftover objects are garbage collected. */
export async function probe(
  bucket: Bucket,
  lease: string,
  signal: AbortSignal | undefined,
): Promise<void> {
  if (bucket.server === undefined) return
  const prefix = `probes/${lease}-`
  const keys = [`${prefix}1`, `${prefix}2`] as const
  const unfit = (why: string): Error =>
    bucketError('refused', `${bucket.label} cannot hold a backup, because ${why}`)
  const lags = (what: string): Error =>
    unfit(`it ${what}. Use a bucket with strong consistency, and no cache in front of it.`)
  const read = async (): Promise<string> =>
    `${await bucket.get(keys[0], SMALL_OBJECT_BYTES, signal).catch(ignoreMissing)}`
  const replacesWith = async (text: string): Promise<boolean> => {
    await bucket.put(keys[0], Buffer.from(text), signal).catch((error: unknown) => {
      if (bucketReason(error) !== 'refused') throw error
      throw unfit(`it does not let an object be replaced, which a lease needs. ${messageOf(error)}`)
    })
    return (await read()) === text
  }

  await Promise.all(keys.map((key) => bucket.put(key, Buffer.from('first'), signal)))
  try {
    if (`${await bucket.list(prefix, signal, 1)}` !== `${keys}`)
      throw lags('does not list new objects at once')
    if (await replacesWith('second')) return
    await unlessAborted(wait(REORDERING_MS), signal)
    // A cache's entry may have expired during the pause. This read refills it, so that the next test detects the cache.
    await read()
    if (!(await replacesWith('third'))) throw lags('returns outdated objects')
  } finally {
    // A backup works even if deletions fail, so errors are left for the first garbage collection to report.
    await Promise.allSettled(keys.map((key) => bucket.delete(key, signal)))
  }
}
