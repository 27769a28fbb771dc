// Implements `stats()`. The engine has most figures, and stats.ts adds those of the writer, the bucket and the cluster.
//
// What must stay true: the figures have the same meaning in every mode.

import { bucketBackup } from '../bucket/store/interface.js'
import { parseJson } from '../core/loop/platform.js'
import type { Part } from '../core/part.js'
import { handle } from '../core/part.js'
import type { StoreStats } from '../types/index.js'
import { WRITER_STATS } from './calls.js'

export const STATS: Part = {
  handlers: [
    handle(WRITER_STATS, async (context) => {
      const { syncedPosition, pendingBytes } = parseJson(await context.addon.stats()) as StoreStats
      const bucket = bucketBackup(context)?.stats()
      return { syncedPosition, pendingBytes, ...(bucket && { bucket }) }
    }),
  ],
}
