// Declares the writer calls that wait for the bucket.

import type { CallDeclaration } from '../../core/calls/writer.js'

export const UPLOAD: CallDeclaration<undefined, void> = {
  name: 'upload',
  action: 'upload()',
  right: 'append',
  lasts: 'long',
}

/** See `BucketDurability.confirm()`. */
export const CONFIRM: CallDeclaration<number | undefined, number> = {
  name: 'confirm',
  action: "The durability 'bucket'",
  right: 'append',
  lasts: 'long',
}
