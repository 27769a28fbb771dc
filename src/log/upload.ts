// Implements `upload()`, which waits until the bucket has everything that was written before.
import { bucketError } from '../base/errors.js'
import { UPLOAD } from './calls.js'
import { afterEarlierWrites } from './close.js'
import type { StoreContext } from './context.js'

export const unconfigured = (): Error =>
  bucketError(
    'unconfigured',
    'The store has no bucket to upload to: set the option bucket, or --bucket, in the process that writes it.',
  )

export async function uploadStore(context: StoreContext): Promise<void> {
  await afterEarlierWrites(context)
  await context.writer.call(UPLOAD, undefined)
}
