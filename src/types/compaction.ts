// Compaction of a store's files.
import type { Progress } from './transfer.js'

export interface CompactOptions {
  /** Only tells what would be removed. A store that is open with `readOnly` can tell too. */
  readonly dryRun?: boolean | undefined
  /** Stops the compaction, and rejects with `signal.reason`. The next one goes on with what is left. */
  readonly signal?: AbortSignal | undefined
  /** Called every 100 ms. `share` only grows. */
  readonly onProgress?: ((progress: Progress) => void) | undefined
}

export interface Compacted {
  /** Events that were removed from the files, or of which a part was. */
  readonly events: number
  /** Bytes by which the files have become smaller, about. */
  readonly bytes: number
  /** Files of the log that were written again. */
  readonly segments: number
  /**
   * Number of old files that could not be removed, and still have what was taken out: on Windows, those that a read or
   * another process uses. They go at the next opening or compaction. Only there if there are any.
   */
  readonly filesLeft?: number
}
