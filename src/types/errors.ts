// The error codes and their fields.
import type { Receipt } from './appends.js'
import type {
  BucketReason,
  Damage,
  ExpectedVersion,
  JournalReason,
  KeyReason,
  PayloadIssue,
  UnreadableState,
} from './index.js'

/**
 * The fields that a {@link TetralogError} has for each code, in addition to `code`, `written` and `retryable`.
 * `docs/reference/errors.md` lists the cause of each error.
 */
export interface ErrorDetails {
  /**
   * The `entity` has version `actual` instead of the `expected` one. If the expectation was set on an event, `index` is
   * that event's index in the append.
   */
  ERR_WRONG_EXPECTED_VERSION: {
    entity: string
    expected: ExpectedVersion
    actual: number
    index: number | undefined
  }
  /** An event matches the condition `unless[index]`. The first match is at `position`. Read and decide again. */
  ERR_CONDITION_FAILED: { position: number; index: number }
  /**
   * Some ids of the append are already stored, but the append is not an exact repeat. For each event, `stored` says
   * whether its id is taken, and `deleted` whether the stored event has been deleted. `entity`, `id` and `index`
   * describe the first event whose id is taken.
   *
   * If all ids are those of one earlier append, `receipt` is the receipt of that append, and those three describe the
   * first event that has another fact or payload.
   */
  ERR_ID_CONFLICT: {
    entity: string
    id: string
    index: number
    stored: readonly boolean[]
    deleted: readonly boolean[]
    receipt?: Receipt
  }
  /**
   * An argument is invalid, and the call did nothing. `argument` is its path, such as `events[3].payload.total`, and
   * `suggestion` is the likely name of a mistyped option. `issues` is present if a schema rejected a payload. If one of
   * your getters threw, that error is the `cause`.
   */
  ERR_INVALID_ARGUMENT: {
    argument: string
    suggestion: string | undefined
    issues?: readonly PayloadIssue[]
  }
  /** The `argument` has the size `actual`, which exceeds `limit`. */
  ERR_LIMIT_EXCEEDED: { argument: string; limit: number; actual: number }
  /** The bytes of the event at `position` are not valid for its `contentType`. `event.bytes()` still returns them. */
  ERR_PAYLOAD_DECODE: { position: number; contentType: string }
  /** The store's `upcast` function threw for this event. Its error is the `cause`. */
  ERR_UPCAST: { position: number; entity: string; version: number }
  /**
   * The event at `position` lacks a `field`, such as `payload.lines[].sku`, that the schema of its `fact` requires or
   * would fill in. Supply it with the option `upcast`.
   */
  ERR_MISSING_FIELD: { position: number; fact: string; field: string }
  /**
   * The `position` is beyond `head`, the position of the newest event. If it was the `after` of an append condition,
   * `index` is that condition's index in `unless`.
   */
  ERR_POSITION_AHEAD: { position: number; head: number; index: number | undefined }
  /** The call reached a damaged part of the store, which `damage` describes. */
  ERR_CORRUPT: { damage: readonly Damage[] }
  /** Another writer has the store at `path` open. `pid` is its process id, if that is known. */
  ERR_LOCKED: { path: string; pid: number | undefined }
  /**
   * The directory at `path` is not a store, is not the expected store, or has a format that this release cannot read.
   */
  ERR_FORMAT: { path: string }
  /**
   * More than `maxInFlightBytes` are waiting to be written. Try again when earlier appends have settled. If a limit of
   * the server was reached instead, `pendingBytes` is 0.
   */
  ERR_OVERLOADED: { pendingBytes: number }
  /**
   * The log has a different event, or none, at the `position` of a checkpoint or signed head. Usually an older backup
   * was restored.
   */
  ERR_CHECKPOINT_DIVERGED: { position: number }
  /**
   * The input of an import is invalid at this `line` and `column`, which count from 1. `path` is set if the input is a
   * file. If you passed objects, `line` is the number of the invalid one, and `column` is 0. The earlier events are
   * stored, so correct the input and import it again.
   */
  ERR_IMPORT: { path: string | undefined; line: number; column: number }
  /**
   * The value or consumer checkpoint named `lost` may have been lost, because the state log is missing, is damaged, or
   * does not belong to this version of the event log. Set the value again, or reset the consumer.
   */
  ERR_STATE_LOST: { lost: string }
  /**
   * A state needs events that have expired or were lost, and no snapshot includes them. `entity` and `version` identify
   * the newest missing event, and `entity` is empty if its name is no longer known. The option `partial` builds the
   * state from the remaining events. `unreadableStates` is present if a saved state has them, but only another runtime
   * can read it. A fold that reads no snapshots also gets this error if one corrects its state.
   */
  ERR_HISTORY_HIDDEN: {
    entity: string
    version: number
    unreadableStates?: readonly UnreadableState[]
  }
  /** The operating system failed to read or write `path`. `errno` is its error code, such as `'EACCES'`. */
  ERR_IO: { path: string; errno: string }
  /** The disk that holds `path` is full. */
  ERR_DISK_FULL: { path: string }
  /** A write or sync failed, so the store accepts no more appends. Reopen it, and retry with the same event ids. */
  ERR_POISONED: Record<never, never>
  /** A bug in Tetralog has stopped a consumer or a call, before it could save anything wrong. Please report it. */
  ERR_INTERNAL: Record<never, never>
  /** The store was opened with `readOnly`, or has become read-only because it is damaged. */
  ERR_READ_ONLY: Record<never, never>
  /** The call is not possible while the `consumer` is running. `pid` is its process id, if that is known. */
  ERR_CONSUMER_RUNNING: { consumer: string; pid: number | undefined }
  /**
   * The event at `position` is not a dead letter of the `consumer`, so it was neither retried nor skipped. It is
   * `'unfinished'` if it is being retried or waits for its turn, and `'finished'` if it was skipped, handled or deleted, or
   * does not exist.
   */
  ERR_NOT_PARKED: { consumer: string; position: number; reason: 'unfinished' | 'finished' }
  /** The tables of a SQL projection were rebuilt for `revision`, which is higher than the one in this process. */
  ERR_SUPERSEDED: { revision: number }
  /** The server does not accept the token, or the token lacks the permission in `needed`. */
  ERR_FORBIDDEN: { needed: 'read' | 'append' | 'admin' }
  /** The server at `url` did not respond. `reason` says why, usually in the words of the runtime. */
  ERR_UNREACHABLE: { url: string; reason?: string }
  /**
   * The `signal` of an append was aborted, or that of a command whose append was sent. Its reason is the `cause`.
   * `written` says whether the events may have been stored anyway. Without a `cause`, another program has renamed a
   * field of the call's filter meanwhile, or made it searchable, and you can make the call again.
   */
  ERR_ABORTED: Record<never, never>
  /**
   * A call was retried for more than an hour, so the writer can no longer tell whether it has already run. If it is
   * known, `horizon` is the time up to which the writer has forgotten its calls, in milliseconds since 1970.
   */
  ERR_CALL_EXPIRED: { horizon: number | undefined }
  /** A node cannot write because of its journal. `item` is the first missing or wrong entry, if there is one. */
  ERR_JOURNAL: { reason: JournalReason; item: number | undefined }
  /** The store's bucket cannot be used. The error is retryable if `reason` is `'unreachable'` or `'locked'`. */
  ERR_BUCKET: { reason: BucketReason }
  /** A key is missing, unknown or erased. `subject` is present if the error concerns the data key of one subject. */
  ERR_KEY: { reason: KeyReason; subject?: string }
  /** A signed head or a proof failed verification. */
  ERR_PROOF: Record<never, never>
  /** The store is closed. */
  ERR_CLOSED: Record<never, never>
}
