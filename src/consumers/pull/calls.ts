// Declares the writer calls for pull consumers. Leases name positions, and each caller decodes the events itself, so
// that upcasting, decryption and deletions apply as in any other read.

import type { CallDeclaration } from '../../core/calls/writer.js'
import type { FollowStart } from '../../core/subscribe/follower.js'
import type { DeliveryDurability } from '../../types/index.js'
import type { EventSelection } from '../options.js'
import type { Deferral, FailureAction } from '../run/retries.js'
import type { PullRecord } from '../state/records.js'

/** Everything that is needed to create a pull consumer, or to change an existing one. */
export interface PullDefinition extends EventSelection {
  readonly name: string
  readonly pull: PullRecord
  /** Where the consumer starts, if it is new. Without it, a new consumer is refused. */
  readonly start: FollowStart | undefined
  /** Whether `start` stands for `'now'`, so that no earlier event is wanted. */
  readonly isFromNow?: boolean | undefined
  /** Set if `filters` match all events only because the caller has passed none. */
  readonly isFilterOmitted?: boolean | undefined
  /**
   * Set if the caller is a worker. The existing metadata is then kept, and the call fails with ERR_CONSUMER_RUNNING
   * while the consumer is in use with a different selection.
   */
  readonly worker?: 'new' | 'standby' | undefined
  readonly identity?: WorkerIdentity | undefined
}

export const CREATE_CONSUMER: CallDeclaration<PullDefinition, void> = {
  name: 'createConsumer',
  action: 'consumers.create()',
  right: 'append',
  lasts: 'long',
  writes: 'checkpoint',
}

/** Identifies a worker, which is one call of `consume()` with `distribute`. */
export interface WorkerIdentity {
  readonly id: string
  /** A digest of its filters, order and `due`. The worker gets events only while the consumer's digest is the same. */
  readonly selection: string
  readonly host: string
  readonly pid: number
}

/** How many events a worker wants besides those that it can start at once. */
export interface Lookahead {
  readonly events: number
  /** How many of them may follow the first event of one key. */
  readonly ofKey: number
}

export interface ReceiveRequest {
  readonly name: string
  readonly limit: number
  readonly waitMs: number
  readonly worker?: WorkerIdentity | undefined
  /** Identifies a caller of `receive()`, so that its failures can be compared with those of other callers. */
  readonly caller?: string | undefined
  readonly ahead?: Lookahead | undefined
  /** Set by a connected caller, for which reading the events would take another round trip. */
  readonly wantsEvents?: boolean | undefined
}

/**
 * A lease on one event, or on a *run*: that event and the `later` ones of its key. If `mustReport` is set, the worker must
 * renew the lease before it starts the handler.
 */
export type Grant = readonly [
  position: number,
  attempt: number,
  leaseId: number,
  mustReport?: boolean,
  failedUpTo?: number,
  later?: readonly number[],
]

/** The consumer's `position` and `live`, as its workers show them. */
export interface PullStatus {
  readonly position: number
  readonly live: boolean
}

export interface ReceiveReply extends PullStatus {
  readonly grants: readonly Grant[]
  readonly leaseMs: number
  /** How often the consumer was reset with `again`. */
  readonly generation: number
  readonly durability?: DeliveryDurability | undefined
  /** In a cluster, the id of the lease under which the granting node runs the consumer. */
  readonly nodeLease?: string | undefined
  /** Whether the consumer has a limit for all workers together, so that they must say which handlers are running. */
  readonly isLimited: boolean
  /** Batches with some or all of the events, for `wantsEvents`. */
  readonly events?: readonly Uint8Array[] | undefined
}

/** Waits for events and leases them. Returns undefined if no run of the consumer could be reached during the wait. */
export const RECEIVE: CallDeclaration<ReceiveRequest, ReceiveReply | undefined> = {
  name: 'receiveEvents',
  action: 'consumers.receive()',
  right: 'append',
  lasts: 'long',
}

/**
 * What a receiver can do with a lease. Two actions are not lists of `settle()`: `fail` is a `retry` that is known to be
 * the event's fault, and `defer` is a `release` that delays the event until a certain time.
 */
export const ACTIONS = ['done', 'retry', 'fail', 'park', 'release', 'defer', 'renew'] as const
export type SettleAction = (typeof ACTIONS)[number]

/** One action on one leased event. In a run, `done` includes the earlier events, and any other action but `renew` ends the lease. */
export interface SettlementEntry extends Deferral {
  readonly position: number
  readonly action: SettleAction
  /** The entry affects only this lease, and no later lease of the same event. Only `done` may lack it. */
  readonly leaseId?: number
  /** Accepts `done` even if the lease is unknown, as it is after a restart of the writer. */
  readonly anyLease?: boolean
  /** Set in a renewal if the handler has not started yet. */
  readonly isWaiting?: boolean
  /** Set in a renewal while the handler runs. */
  readonly isRunning?: boolean
  /** Set in a renewal if the worker will start no later event of the run. */
  readonly isLast?: boolean
  readonly error?: string
  /** See `KeyRecord`. */
  readonly errorSummary?: string | undefined
}

export interface SettleRequest {
  readonly name: string
  readonly entries: readonly SettlementEntry[]
  readonly worker?: WorkerIdentity | undefined
  /** The id of a worker that is closing. Its remaining leases are released. */
  readonly leaving?: string | undefined
  /** The position of a leased event, for which the reply is to have `failedUpTo`. */
  readonly about?: number | undefined
}

/** `ignored` means that the entry had no effect, for example because its lease had expired. */
export type EntryResult = FailureAction | 'ok' | 'ignored'

export interface SettleReply extends PullStatus {
  /** One result for each entry, in the same order. */
  readonly results: readonly EntryResult[]
  /** See `KeyRecord`. */
  readonly failedUpTo?: number | undefined
}

export const SETTLE: CallDeclaration<SettleRequest, SettleReply> = {
  name: 'settleEvents',
  action: 'consumers.settle()',
  right: 'append',
  lasts: 'long',
}

/**
 * A request to a consumer's dispatcher, which may run on another node. `upTo` is the head of the log as the caller sees
 * it.
 */
export type PullRequest =
  | ({ readonly to: 'receive'; readonly upTo: number } & ReceiveRequest)
  | ({ readonly to: 'settle' } & SettleRequest)
  | { readonly to: 'isInUse'; readonly name: string; readonly byWorkers: boolean }

export interface PullReplies {
  readonly receive: ReceiveReply
  readonly settle: SettleReply
  readonly isInUse: boolean
}

/** Returns the entries that release these leases. */
export const releasesOf = (grants: readonly Grant[]): SettlementEntry[] =>
  grants.map(([position, , leaseId]) => ({ position, action: 'release', leaseId }))
