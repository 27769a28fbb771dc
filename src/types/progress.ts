// The progress of operations that pass over the whole log.
/** The progress of a pass over the log, as when opening, repairing or restoring a store, or rebuilding an index. */
export interface OpenProgress {
  /** The number of events read so far. */
  readonly events: number
  /** The number of bytes read so far. */
  readonly bytes: number
  /** The estimated fraction that is done, from 0 to 1. */
  readonly share: number
}
