// Compaction of a store's files.
import type { Progress } from './transfer.js'

export interface CompactOptions {
  /** Only reports what would be purged. Also works on a store opened with `readOnly`. */
  readonly dryRun?: boolean | undefined
  /** Also rewrites all files of a protected store that need another key than the first one of its ring. */
  readonly rekey?: boolean | undefined
  /** Stops the compaction, and rejects with `signal.reason`. The next one continues with what is left. */
  readonly signal?: AbortSignal | undefined
  /** Called every 100 ms. `share` only grows. */
  readonly onProgress?: ((progress: Progress) => void) | undefined
}

export interface Compacted {
  /** Number of events that were purged from the files, wholly or in part. */
  readonly events: number
  /** Approximate number of bytes by which the files shrank. */
  readonly bytes: number
  /** Number of log files that were rewritten. */
  readonly segments: number
  /**
   * Number of old files that could not be removed, and still contain purged data: on Windows, those that a read or another
   * process uses. They are removed when the store is next opened or compacted. Present only if there are any.
   */
  readonly filesLeft?: number
}
