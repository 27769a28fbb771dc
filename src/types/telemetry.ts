// The messages published on node:diagnostics_channel.

import type { Receipt } from './appends.js'
import type { NodeProblem } from './cluster.js'
import type { Compacted } from './compaction.js'
import type { Deleted } from './deletion.js'
import type { Recovery } from './store.js'
import type { Backup } from './transfer.js'

/**
 * The fields that every trace has. A trace is the message of a tracing channel in `node:diagnostics_channel`.
 * `durationMs`, `error` and `result` are set when the operation ends.
 */
export interface TraceBase {
  /** The store's directory, or `undefined` if it has none. */
  readonly path: string | undefined
  /** How long the operation took, in milliseconds. */
  readonly durationMs?: number
  /** The error, if the operation failed. */
  readonly error?: unknown
}

/** The trace of an append, on the tracing channel `tetralog:append`. */
export interface AppendTrace extends TraceBase {
  /** The number of events in the append. */
  readonly events: number
  /** The receipt, if the append succeeded. */
  readonly result?: Receipt
}

/**
 * The trace of a read, on the tracing channel `tetralog:read`. It lasts from the first request until the read ends or
 * the reader stops. Reads of a single event or version are not traced.
 */
export interface ReadTrace extends TraceBase {
  /** The number of items read so far. */
  readonly items: number
}

/**
 * The trace of one batch of a subscription, on the tracing channel `tetralog:subscription`. It includes the time spent
 * waiting for new events.
 */
export interface SubscriptionTrace extends TraceBase {
  /** The number of events in the batch. */
  readonly events: number
  /** The subscription's position after the batch. */
  readonly position: number
  /** Whether the subscription had caught up after this batch. */
  readonly live: boolean
}

/** The trace of one call of a consumer's handler, on the tracing channel `tetralog:consumer`. */
export interface ConsumerTrace extends TraceBase {
  /** The name of the consumer. */
  readonly name: string
  /** The event's position. */
  readonly position: number
  /** The number of the attempt, starting at 1. */
  readonly attempt: number
}

/** The trace of saving a fold's state, on the tracing channel `tetralog:snapshot`. */
export interface SnapshotTrace extends TraceBase {
  /** The name of the fold. */
  readonly name: string
  /** The version of the newest event in the state, or its position if the state is over a query. */
  readonly version: number
  /** The size of the saved state. */
  readonly bytes: number
}

/** The trace of a compaction, on the tracing channel `tetralog:compaction`. */
export interface CompactionTrace extends TraceBase {
  /** What was purged, if the compaction succeeded. */
  readonly result?: Compacted
}

/** The trace of opening a store's directory, on the tracing channel `tetralog:opening`. */
export interface OpeningTrace extends TraceBase {
  /** Whether the store is being opened with `readOnly`. */
  readonly readOnly: boolean
  /** The crash recovery that opening performed, as in {@link Store.recovery}. */
  readonly result?: Recovery
}

/**
 * The trace of closing a store's directory, on the tracing channel `tetralog:closing`. It includes the wait for pending
 * writes and consumers.
 */
export interface ClosingTrace extends TraceBase {
  /** Whether the store was read-only. */
  readonly readOnly: boolean
}

/**
 * The trace of `delete()`, `redact()` or `undelete()`, on the tracing channel `tetralog:deletion`. Dry runs are not
 * traced.
 */
export interface DeletionTrace extends TraceBase {
  /** The method that was called. */
  readonly kind: 'delete' | 'redact' | 'undelete'
  /** The result of the call, if it succeeded. */
  readonly result?: Deleted
}

/** The trace of one run of a retention rule, on the tracing channel `tetralog:retention`. */
export interface RetentionTrace extends TraceBase {
  /** The name of the rule. */
  readonly name: string
  /** The number of events that this run has expired so far. */
  readonly events: number
}

/** The trace of a backup to a directory, on the tracing channel `tetralog:backup`. */
export interface BackupTrace extends TraceBase {
  /** The directory of the backup. */
  readonly target: string
  /** The result of the backup, if it succeeded. */
  readonly result?: Backup
}

/** A change in a consumer's status, on the plain channel `tetralog:consumer-change`. */
export interface ConsumerChange {
  /** The store's directory, or `undefined` if it has none. */
  readonly path: string | undefined
  /** The name of the consumer. */
  readonly name: string
  /**
   * What happened.
   *
   * - `'begin'`: the consumer started running.
   * - `'end'`: it closed, or was stopped by `error`.
   * - `'pause'`: it detected an outage, and now throttles its retries.
   * - `'resume'`: an attempt succeeded, which ended the pause.
   * - `'park'`: it dead-lettered an event, which holds back the later events of `key`.
   */
  readonly change: 'begin' | 'end' | 'pause' | 'resume' | 'park'
  /** The position of the consumer's checkpoint. For `'pause'` and `'park'`, the position of the event that failed. */
  readonly position: number
  /** The key of the dead-lettered event. */
  readonly key?: string
  /** The error that the handler threw, or that stopped the consumer. */
  readonly error?: unknown
}

/** The trace of a node writing an entry to the journal, on the tracing channel `tetralog:journal`. */
export interface JournalTrace extends TraceBase {
  /** The number of the entry. */
  readonly item: number
  /** The size of the entry. */
  readonly bytes: number
  /** Whether the entry was stored. It is `false` if another node wrote an entry with this number first. */
  readonly result?: boolean
}

/** Reports that a node's problem appeared, changed or cleared, on the plain channel `tetralog:node-change`. */
export interface NodeChange {
  /** The node's directory. */
  readonly path: string
  /** The number of the last journal entry that it has applied. */
  readonly item: number
  /** Why the node has stopped replicating, or `undefined` if it has resumed. */
  readonly problem: NodeProblem | undefined
}

/** A change in the cluster that a node has observed, on the plain channel `tetralog:cluster-change`. */
export interface ClusterChange {
  /** The directory of the observing node. */
  readonly path: string
  /**
   * What happened to `node`.
   *
   * - `'up'`: it started sending heartbeats.
   * - `'down'`: it closed, or has been silent for 30 seconds.
   * - `'writer'`: it now writes the appends.
   * - `'cloning'`: the observing node is asking it for a copy of the store.
   */
  readonly change: 'up' | 'down' | 'writer' | 'cloning'
  /** The id of the node that the change concerns. */
  readonly node: string
}

/** Reports that a subscription began or ended, on the plain channel `tetralog:subscription-change`. */
export interface SubscriptionChange {
  /** The store's directory, or `undefined` for an in-memory or remote store. */
  readonly path: string | undefined
  /** Identifies the subscription. Its `'begin'` and `'end'` messages have the same id. */
  readonly id: number
  /** What happened. */
  readonly change: 'begin' | 'end'
  /** The subscription's position at that moment. */
  readonly position: number
  /** The error that ended the subscription, if it failed. */
  readonly error?: unknown
}
