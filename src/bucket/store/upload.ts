// Implements `upload()`, which waits until the bucket has everything that was written before.

import type { StoreContext } from '../../core/context.js'
import { bucketError } from '../../core/errors/errors.js'
import { afterEarlierWrites } from '../../core/sync.js'
import { UPLOAD } from './calls.js'

export const unconfigured = (): Error =>
  bucketError(
    'unconfigured',
    'The store has no bucket to upload to: set the option bucket, or --bucket, in the process that writes it.',
  )

export async function uploadStore(context: StoreContext): Promise<void> {
  await afterEarlierWrites(context)
  await context.writer.call(UPLOAD, undefined)
}
