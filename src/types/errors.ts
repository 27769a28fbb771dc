// The error codes, each with its fields.
import type {
  BucketReason,
  Damage,
  ExpectedVersion,
  JournalReason,
  KeyReason,
  PayloadIssue,
} from './index.js'

/** The fields that an error has beside `code`, `written` and `retryable`, by its code. */
export interface ErrorDetails {
  /** The entity does not have the expected version. `index` is the event's index in the append, if the event expected it. */
  ERR_WRONG_EXPECTED_VERSION: {
    entity: string
    expected: ExpectedVersion
    actual: number
    index: number | undefined
  }
  /** An event matches `unless[index]`. The first one is at `position`. Read and decide again. */
  ERR_CONDITION_FAILED: { position: number; index: number }
  /**
   * Some of the append's ids are stored already, but not all of them in this order. `stored` says for each event
   * whether its id is, and `deleted` whether that event was deleted. The first stored one has `index`.
   */
  ERR_ID_CONFLICT: {
    entity: string
    id: string
    index: number
    stored: readonly boolean[]
    deleted: readonly boolean[]
  }
  /** An argument is invalid. The call did nothing. `issues` is present if the schema of a fact rejected a payload. */
  ERR_INVALID_ARGUMENT: {
    argument: string
    suggestion: string | undefined
    issues?: readonly PayloadIssue[]
  }
  /** An argument is larger than the store accepts. */
  ERR_LIMIT_EXCEEDED: { argument: string; limit: number; actual: number }
  /** The stored bytes do not fit the content type. `event.bytes()` returns them. */
  ERR_PAYLOAD_DECODE: { position: number; contentType: string }
  /** The store's `upcast` function threw the `cause` for this event. */
  ERR_UPCAST: { position: number; entity: string; version: number }
  /** The position lies past the newest event. `index` is the condition's index in `unless`, if its `after` is wrong. */
  ERR_POSITION_AHEAD: { position: number; head: number; index: number | undefined }
  /** The log is damaged where it was read. */
  ERR_CORRUPT: { damage: readonly Damage[] }
  /** Another writer has the store open. */
  ERR_LOCKED: { path: string; pid: number | undefined }
  /** The directory is not a store, or one of a format that this version cannot read. */
  ERR_FORMAT: { path: string }
  /** More than `maxInFlightBytes` wait for the writer. Try again when earlier appends have settled. */
  ERR_OVERLOADED: { pendingBytes: number }
  /** The log has another event at the checkpoint's position, or none. */
  ERR_CHECKPOINT_DIVERGED: { position: number }
  /**
   * The imported file has an error at this location, counted from 1. The events before it are stored, so the import resumes
   * there when the file is corrected. If the events were given as objects, `line` is the number of the invalid one, and
   * `column` is 0.
   */
  ERR_IMPORT: { path: string | undefined; line: number; column: number }
  /**
   * The state log was lost or damaged, or belongs to another state of the log, and with it the value of the name `lost`.
   * Setting it again ends that.
   */
  ERR_STATE_LOST: { lost: string }
  /**
   * A retention rule has hidden events of the entity that no snapshot contains. `version` is the newest of them. The option
   * `partial` builds a state from the remaining events. `entity` is empty if a compaction has removed its name.
   */
  ERR_HISTORY_HIDDEN: { entity: string; version: number }
  /** The operating system refused to read or write. */
  ERR_IO: { path: string; errno: string }
  /** The disk is full. */
  ERR_DISK_FULL: { path: string }
  /** A sync failed, so the store takes no more appends: open it again. */
  ERR_POISONED: Record<never, never>
  /** The store was opened read-only, or is read-only because of damage. */
  ERR_READ_ONLY: Record<never, never>
  /** A consumer of this name is running. A name belongs to one at a time. */
  ERR_CONSUMER_RUNNING: { consumer: string; pid: number | undefined }
  /** The tables of a SQL projection were rebuilt for a higher `revision` than this process has. */
  ERR_SUPERSEDED: { revision: number }
  /** The server does not know the token, or the token lacks the permission that the call needs. */
  ERR_FORBIDDEN: { needed: 'read' | 'append' | 'admin' }
  /** The server does not answer. */
  ERR_UNREACHABLE: { url: string }
  /** The `signal` of an append was aborted, with the reason in `cause`. `written` says whether the append may be stored. */
  ERR_ABORTED: Record<never, never>
  /** A call was retried for more than an hour, and is too old to be deduplicated. The writer knows no calls up to `horizon`. */
  ERR_CALL_EXPIRED: { horizon: number | undefined }
  /** A node cannot write, because of its journal. `item` is the first one that is missing or wrong, if there is one. */
  ERR_JOURNAL: { reason: JournalReason; item: number | undefined }
  /** The store's bucket cannot be used. The call is retryable if the `reason` is 'unreachable' or 'locked'. */
  ERR_BUCKET: { reason: BucketReason }
  /** A key is missing, unknown or erased. `subject` is present if it is the data key of a subject. */
  ERR_KEY: { reason: KeyReason; subject?: string }
  /** A signed head or a proof does not verify. */
  ERR_PROOF: Record<never, never>
  /** The store is closed. */
  ERR_CLOSED: Record<never, never>
}
