// The messages published on node:diagnostics_channel.

import type { Receipt } from './appends.js'
import type { NodeProblem } from './cluster.js'
import type { Compacted } from './compaction.js'
import type { Deleted } from './deletion.js'
import type { Recovery } from './store.js'
import type { Backup } from './transfer.js'

/** The fields of every trace. `durationMs` and those that follow are there when the work has ended. */
interface Trace {
  /** The store's directory; undefined for a store in memory. */
  readonly path: string | undefined
  /** How long it took, in milliseconds. */
  readonly durationMs?: number
  /** The error, if it failed. The `code` of a TetralogError says why. */
  readonly error?: unknown
}

/** An append: the channel `tetralog:append`. */
export interface AppendTrace extends Trace {
  /** Number of events to append. */
  readonly events: number
  readonly result?: Receipt
}

/**
 * A read of any number of events, from the first call until all is read, or the reader has stopped: the channel
 * `tetralog:read`. Reads of single events and versions have no trace.
 */
export interface ReadTrace extends Trace {
  /** Number of items that were read so far. */
  readonly items: number
}

/** A batch of a subscription: the channel `tetralog:subscription`. The time to wait for news is included. */
export interface SubscriptionTrace extends Trace {
  /** Number of events in the batch. */
  readonly events: number
  /** The position after the batch. */
  readonly position: number
  /** Whether nothing more was waiting. */
  readonly live: boolean
}

/** A call of a consumer's handler: the channel `tetralog:consumer`. */
export interface ConsumerTrace extends Trace {
  /** The name of the consumer. */
  readonly name: string
  /** The event's position. */
  readonly position: number
  readonly attempt: number
}

/** The saving of a state: the channel `tetralog:snapshot`. */
export interface SnapshotTrace extends Trace {
  /** The name of the fold. */
  readonly name: string
  /** The version of the newest event in it, or the position if it is a state over filters. */
  readonly version: number
  readonly bytes: number
}

/** The removal of deleted events from the files: the channel `tetralog:compaction`. */
export interface CompactionTrace extends Trace {
  readonly result?: Compacted
}

/** The opening of a store in a directory: the channel `tetralog:opening`. */
export interface OpeningTrace extends Trace {
  readonly readOnly: boolean
  /** The work that it had to do. */
  readonly result?: Recovery
}

/** The closing of such a store, with all that it waits for: the channel `tetralog:closing`. */
export interface ClosingTrace extends Trace {
  readonly readOnly: boolean
}

/** A deletion, a redaction, or the undoing of one: the channel `tetralog:deletion`. Dry runs have none. */
export interface DeletionTrace extends Trace {
  readonly kind: 'delete' | 'redact' | 'undelete'
  readonly result?: Deleted
}

/** The application of a retention rule: the channel `tetralog:retention`. */
export interface RetentionTrace extends Trace {
  /** The name of the rule. */
  readonly name: string
  /** Number of events that it has hidden so far. */
  readonly events: number
}

/** A backup: the channel `tetralog:backup`. */
export interface BackupTrace extends Trace {
  /** The directory of the backup. */
  readonly target: string
  readonly result?: Backup
}

/**
 * Something that happens to a consumer, at one moment: the channel `tetralog:consumer-change`. It is a plain channel, not
 * one for tracing.
 */
export interface ConsumerChange {
  /** The store's directory; undefined for a store in memory. */
  readonly path: string | undefined
  /** The name of the consumer. */
  readonly name: string
  /**
   * - `begin`, `end`: it runs from now on, or has ended. `error` is what has stopped it, if something has.
   * - `pause`, `resume`: nothing succeeds any more, so that retries are throttled, or something has succeeded again.
   * - `park`: an event is dead-lettered after its last attempt, with those of its `key` that come later.
   */
  readonly change: 'begin' | 'end' | 'pause' | 'resume' | 'park'
  /** The position of the consumer's checkpoint. With `pause` and `park`, the position of the event that has failed. */
  readonly position: number
  /** The entity or scope that is parked. */
  readonly key?: string
  /** The error of the handler, or what has stopped the consumer. */
  readonly error?: unknown
}

/** A put of an item into the journal: the channel `tetralog:journal`. */
export interface JournalTrace extends Trace {
  /** The number of the item. */
  readonly item: number
  readonly bytes: number
  /** False if another node was faster. */
  readonly result?: boolean
}

/** A node's problem has appeared, changed or cleared: the plain channel `tetralog:node-change`. */
export interface NodeChange {
  /** The node's directory. */
  readonly path: string
  /** The last item that it has applied. */
  readonly item: number
  readonly problem: NodeProblem | undefined
}

/** What a node sees of its cluster has changed: the plain channel `tetralog:cluster-change`. */
export interface ClusterChange {
  /** The directory of the node that sees it. */
  readonly path: string
  /** `up`: a node reports itself. `down`: it has closed, or was silent for 30 seconds. `writer`: it writes the appends now. `cloning`: this node asks it for a copy. */
  readonly change: 'up' | 'down' | 'writer' | 'cloning'
  /** The id of that node. */
  readonly node: string
}

/** A subscription has begun or ended: the plain channel `tetralog:subscription-change`. */
export interface SubscriptionChange {
  /** The store's directory; undefined for a store in memory or on a server. */
  readonly path: string | undefined
  /** The same for the beginning and the end of one subscription. */
  readonly id: number
  readonly change: 'begin' | 'end'
  readonly position: number
  /** What has ended it, if it has failed. */
  readonly error?: unknown
}
