// Declares the writer call for statistics.

import type { CallDeclaration } from '../core/calls/writer.js'
import type { BucketStats, StoreStats } from '../types/index.js'

export interface OfUploader {
  readonly bucket?: Omit<BucketStats, 'coldBytes'> | undefined
}

/** Returns the statistics that only the writer has. */
export const WRITER_STATS: CallDeclaration<
  undefined,
  Pick<StoreStats, 'syncedPosition' | 'pendingBytes'> & OfUploader
> = { name: 'writerStats', action: 'stats()', right: 'read' }
