// Tests whether a server has the consistency that leases and restores need, so that an unfit one is refused at once.
import { messageOf } from '../base/describe.js'
import { bucketError, bucketReason } from '../base/errors.js'
import { unlessAborted } from '../base/loop/abort.js'
import { wait } from '../base/platform.js'
import { type Bucket, REORDERING_MS, SMALL_OBJECT_BYTES } from './backends/bucket.js'
import { unlessMissing } from './work.js'

/** `lease` is the id that the caller is about to take. Garbage collection removes what a failure leaves behind. */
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
    `${await bucket.get(keys[0], SMALL_OBJECT_BYTES, signal).catch(unlessMissing)}`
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
    // This read refills a cache whose entry has expired during the pause, so that it still shows.
    await read()
    if (!(await replacesWith('third'))) throw lags('returns outdated objects')
  } finally {
    // A backup works without deletions. The first garbage collection reports if they fail.
    await Promise.allSettled(keys.map((key) => bucket.delete(key, signal)))
  }
}
