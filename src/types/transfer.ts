// Backups, exports and imports.
import type {
  ClockInput,
  ErasedMarker,
  EventJson,
  EventType,
  NewEvent,
  RecordedEvent,
} from './events.js'
import type { Match } from './filters.js'

/** The progress of a long operation on a whole store or file. */
export interface Progress {
  /** The number of events processed so far, if the operation counts them. */
  readonly events?: number
  /** The number of bytes read or written so far. */
  readonly bytes: number
  /** The estimated fraction that is done, from 0 to 1. When importing a stream, it stays 0 until the end. */
  readonly share: number
}

/** The options of {@link Store.backup}. */
export interface BackupOptions {
  /**
   * Aborting it stops the operation, which rejects with `signal.reason`. An import stores the events that it has
   * already read, and destroys its stream.
   */
  readonly signal?: AbortSignal | undefined
  /** Called every 100 ms, and once at the end with `share: 1`. */
  readonly onProgress?: ((progress: Progress) => void) | undefined
}

/** The result of {@link Store.backup}. */
export interface Backup {
  /** The position of the newest event in the backup, or -1 if it has none. */
  readonly position: number
  /** The size of the log in the backup. */
  readonly bytes: number
  /** The number of bytes that this call copied. */
  readonly copied: number
}

/** The options of {@link Store.import}, which {@link Store.export} also takes. */
export interface TransferOptions extends BackupOptions {
  /**
   * The file format. `'ndjson'` has one `event.toJSON()` on each line, and `'cloudevents'` is CloudEvents in JSON.
   * `docs/reference/import-export.md` specifies both. Default: `'ndjson'`.
   */
  readonly format?: 'ndjson' | 'cloudevents' | undefined
}

/**
 * What an import reads.
 *
 * - A path or a `file:` URL.
 * - A stream of text or bytes, such as `process.stdin` or the body of a `fetch()` response.
 * - An iterable of events, such as an array, a database cursor or another store's `all()`. They have the fields of a
 *   {@link NewEvent} except `expect`, and may use text for times and `null` for missing fields.
 *
 * A file or stream may be compressed with zstd or gzip.
 */
export type ImportSource<E extends EventType = EventType> =
  string | URL | Iterable<ImportItem<E>> | AsyncIterable<ImportItem<E>>

/** One item of an iterable source: a chunk of a file, or an event. */
type ImportItem<E extends EventType> =
  string | Uint8Array | ImportedEvent<E> | RecordedEvent<E> | EventJson

/** A new event whose clock may also be an ISO 8601 time, and whose id may be any text or number. */
type ImportedEvent<E extends EventType> = E extends ErasedMarker
  ? never
  : Omit<NewEvent<E>, 'clock' | 'expect' | 'id'> & {
      readonly clock?: ClockInput | string | undefined
      readonly id?: NewEvent<E>['id'] | number
    }

/** The options of {@link Store.export}. */
export interface ExportOptions<E extends EventType = EventType> extends TransferOptions {
  /** Exports only the events that match these filters or this query. Default: all events. */
  readonly match?: Match<E> | undefined
  /**
   * Exports the remaining events if others that match have expired or were lost. Without this option, the call rejects
   * with `ERR_HISTORY_HIDDEN`, because the file cannot show the loss. A subject's export does not need it. Default: `false`.
   */
  readonly partial?: boolean | undefined
  /**
   * Exports one person's data, decrypted: the events encrypted for this subject, the subject's older unencrypted events
   * of personal facts, and the other events of the entity with the subject's name. Requires the store's option `encryption`.
   *
   * Subjects are not indexed, so in a large store also pass a `match` that names those facts and that entity. An explicit
   * `undefined` is rejected, because ignoring it would export everyone's events.
   */
  readonly subject?: string
}

/** The result of an export or import. */
export interface Transferred {
  /** The number of events that were written. */
  readonly events: number
  /**
   * The number of events that an import skipped because they were already stored, or that the export of a subject
   * skipped because they cannot be decrypted.
   */
  readonly skipped: number
  /**
   * How many of the skipped events are deleted or expired in the store. They stay hidden. Present only if there are
   * any.
   */
  readonly deleted?: number
}
