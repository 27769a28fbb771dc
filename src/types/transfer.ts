// Backups, exports and imports.
import type {
  ClockInput,
  ErasedMember,
  EventJson,
  EventType,
  NewEvent,
  RecordedEvent,
} from './events.js'
import type { Match } from './reads.js'

/** The progress of work on a whole store or file. */
export interface Progress {
  /** Events handled so far, where they are counted. */
  readonly events?: number
  /** Bytes read or written so far. */
  readonly bytes: number
  /** The estimated share that is done, from 0 to 1. It stays 0 for a stream, whose end is not known. */
  readonly share: number
}

export interface BackupOptions {
  /** Stops on an abort, and rejects with `signal.reason`. */
  readonly signal?: AbortSignal | undefined
  /** Called every 100 ms, and at the end with `share: 1`. */
  readonly onProgress?: ((progress: Progress) => void) | undefined
}

/** The result of a backup. */
export interface Backup {
  /** The newest position that it has; -1 if it has no events. */
  readonly position: number
  /** Bytes of the log that it has. */
  readonly bytes: number
  /** The part of them that was copied this time. */
  readonly copied: number
}

export interface TransferOptions extends BackupOptions {
  /** `'ndjson'` (default) has the `toJSON()` of an event on each line, `'cloudevents'` has CloudEvents 1.0 in JSON. */
  readonly format?: 'ndjson' | 'cloudevents' | undefined
}

/** What an import reads: a file, the text of one in pieces, as from a stream, or events, which may come one by one. */
export type ImportSource<E extends EventType = EventType> =
  | string
  | URL
  | Iterable<Importable<E>>
  | AsyncIterable<Importable<E>>

type Importable<E extends EventType> =
  | string
  | Uint8Array
  | GivenEvent<E>
  | RecordedEvent<E>
  | EventJson

/** An event as `append()` takes it, whose clock may also be a time in ISO 8601, and whose id any text or number. */
type GivenEvent<E extends EventType> = E extends ErasedMember
  ? never
  : Omit<NewEvent<E>, 'clock' | 'expect' | 'id'> & {
      readonly clock?: ClockInput | string | undefined
      readonly id?: NewEvent<E>['id'] | number
    }

export interface ExportOptions<E extends EventType = EventType> extends TransferOptions {
  /** Exports only the events that match. Default: all. */
  readonly match?: Match<E> | undefined
  /** Exports only the events of this person, decrypted. Needs the store's option `encryption`. */
  readonly subject?: string
}

/** The result of an export or import. */
export interface Transferred {
  /** Number of events that were written. */
  readonly events: number
  /** Number of events that an import found in the store already. */
  readonly skipped: number
  /**
   * The number of them that are deleted in the store, or hidden by a retention rule. They stay so. Present only if there are
   * any.
   */
  readonly deleted?: number
}
