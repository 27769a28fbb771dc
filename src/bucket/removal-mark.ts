// Computes the removal mark, a string that changes whenever data is removed from the store. If the mark is the same as
// at the bucket's last purge, no restore point has removed data. See docs/internals/bucket.md.

import type { NewValue } from '../core/calls/writer.js'
import type { WriterContext } from '../core/context.js'
import { randomBytes } from '../core/loop/platform.js'
import { readBucketRecord } from './record.js'
import { bucketBackup } from './store/interface.js'

/** The engine changes this value whenever it drops values or snapshots that the program has replaced or removed. */
const DROPPED = 'dropped'

/** Whether restore points or a journal keep what is removed from the store, even if it was opened without its bucket. */
export const keepsCopies = async (context: WriterContext): Promise<boolean> =>
  context.info.isNode ||
  bucketBackup(context) !== undefined ||
  (context.directory !== undefined && (await readBucketRecord(context.directory)) !== undefined)

/** The mark of a store from which nothing has been removed. */
export const NOTHING_REMOVED = '0.0.'

/**
 * Returns a value whose write changes the mark. Write it with any removal of data that the engine cannot distinguish
 * from a routine update.
 */
export const removalNote = (): NewValue => ({
  kind: 'node',
  name: DROPPED,
  value: randomBytes(16),
  dependsOn: -1,
})

/**
 * Returns the mark for the deletions and redactions up to an epoch, and for the values that were dropped from the state
 * log's files. Expired events do not count. Returns undefined if the state log cannot be read.
 */
export async function removalMark(
  { addon }: WriterContext,
  epoch?: number,
): Promise<string | undefined> {
  try {
    const dropped = Buffer.from((await addon.stateGet('node', DROPPED)) ?? []).toString('hex')
    const deletions = epoch ?? addon.deletionEpoch
    return `${deletions}.${deletions && addon.epochHash(deletions)}.${dropped}`
  } catch {
    return undefined
  }
}
