// Compaction of a store's files.
import type { Progress } from './transfer.js'

/** The options of {@link Store.compact}. */
export interface CompactOptions {
  /** Reports what would be purged, and changes nothing. This also works on a store opened with `readOnly`. */
  readonly dryRun?: boolean | undefined
  /**
   * Purges the bucket now too, and on a node those of all nodes. If any data was deleted or replaced, this ends all
   * earlier restore points. Default: `false`, so they last for `historyMs`.
   */
  readonly purgeBucket?: boolean | undefined
  /**
   * In a protected store, also rewrites every file that depends on a key other than the first in `integrity.keys`. Use
   * it to retire an old key. It also ends the earlier restore points of the store's bucket.
   */
  readonly rekey?: boolean | undefined
  /** Aborting it stops the compaction, which rejects with `signal.reason`. The next compaction does the rest. */
  readonly signal?: AbortSignal | undefined
  /** Called every 100 ms. `share` never decreases. */
  readonly onProgress?: ((progress: Progress) => void) | undefined
}

/** The result of {@link Store.compact}. */
export interface Compacted {
  /** The number of events that were purged, in whole or in part. */
  readonly events: number
  /** The approximate number of bytes that were freed, before compression. A compressed or cold segment frees less on the disk. */
  readonly bytes: number
  /** The number of log files that were rewritten. A dry run does not count small files that would only be merged. */
  readonly segments: number
  /**
   * The time until which the restore points in the store's bucket keep deleted data, provided that a writer with the
   * bucket runs. Present only if they have any.
   */
  readonly bucketUntil?: Date
  /**
   * Present if the bucket keeps old versions of deleted objects, so that purged data remains there until those expire.
   * Make sure that a lifecycle rule expires noncurrent versions, or that soft delete is short enough.
   */
  readonly bucketKeepsVersions?: true
  /**
   * The time until which the journal keeps deleted data, provided that all nodes and a backup have those entries by then.
   * Present only on a node whose journal has any.
   */
  readonly journalUntil?: Date
  /**
   * The number of old files that could not be removed, and so still contain the purged data. This happens on Windows
   * while a read or another process uses a file. They are removed when the store is next opened or compacted. Present
   * only if there are any.
   */
  readonly filesLeft?: number
  /**
   * The saved states that may still contain deleted data, because an earlier release has saved them on another runtime.
   * Compact once with that runtime as the writer. Present only if there are any.
   */
  readonly unreadableStates?: readonly UnreadableState[]
  /**
   * The filters that keep a name, tag or value in the files, although only deleted events may have had it. Close or
   * delete their owners, and compact again. Present only if there are any, and never after a dry run.
   */
  readonly keptFilters?: readonly KeptFilter[]
}

/** A filter that a compaction could not clean, because it is in use. */
export interface KeptFilter {
  /** What uses the filter. A SQL projection counts as a consumer. */
  readonly kind: 'consumer' | 'projection' | 'retention'
  /** The name of the consumer, the projection's fold or the retention rule. */
  readonly name: string
}

/** A saved state in a format that this runtime cannot read. Bun's format differs from that of Node.js and Deno. */
export interface UnreadableState {
  /** The name of the fold or snapshot. */
  readonly name: string
  /** Absent for the state of a projection or query. */
  readonly entity?: string
  /** The runtime that has saved it, such as `'Bun 1.5.0'`. For a state of an earlier release, it has no version. */
  readonly runtime: string
}
