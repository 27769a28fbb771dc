// Declares the writer calls for pull consumers. They carry positions: each caller reads the events itself.

import type { CheckedFilter } from '../../../log/read/filter.js'
import type { FollowStart } from '../../../log/subscribe/follower.js'
import type { CallDeclaration } from '../../../log/writer.js'
import type { Order } from '../options.js'
import type { PullRecord } from '../records.js'
import type { Outcome } from '../retries.js'

export interface Definition {
  readonly name: string
  readonly filters: readonly CheckedFilter[]
  readonly order: Order
  readonly pull: PullRecord
  /** Where a new consumer begins. */
  readonly start: FollowStart
  /** A worker keeps the metadata, and gets ERR_CONSUMER_RUNNING while the consumer is in use with other filters or another order. */
  readonly worker?: 'new' | 'standby' | undefined
}

export const CREATE_CONSUMER: CallDeclaration<Definition, void> = {
  name: 'createConsumer',
  action: 'consumers.create()',
  right: 'append',
  lasts: 'long',
  writes: 'checkpoint',
}

/** One call of `consume()` with `distribute`. */
export interface WorkerIdentity {
  readonly id: string
  /** Identifies its filters and its order. It gets events only while the consumer has the same. */
  readonly selection: string
}

export interface Receive {
  readonly name: string
  readonly limit: number
  readonly waitMs: number
  readonly worker?: WorkerIdentity | undefined
}

export type Grant = readonly [position: number, attempt: number, leaseId: number]

/** What a worker shows of its consumer. */
export interface Status {
  readonly position: number
  readonly live: boolean
}

export interface Received extends Status {
  readonly grants: readonly Grant[]
  readonly leaseMs: number
  /** See `Origin.generation`. */
  readonly generation: number
}

/** Returns undefined if the consumer ran nowhere during the wait. */
export const RECEIVE: CallDeclaration<Receive, Received | undefined> = {
  name: 'receiveEvents',
  action: 'consumers.receive()',
  right: 'append',
  lasts: 'long',
}

/** `fail` is a `retry` that is no sign of an outage. */
export const ACTIONS = ['done', 'retry', 'fail', 'park', 'release', 'renew'] as const
export type Action = (typeof ACTIONS)[number]

export interface Entry {
  readonly position: number
  readonly action: Action
  /** With it, the entry affects no other lease of the event. */
  readonly leaseId?: number
  readonly error?: string
}

export interface Settle {
  readonly name: string
  readonly entries: readonly Entry[]
  /** The id of a worker that closes. Its remaining leases are released. */
  readonly leaving?: string | undefined
}

export type EntryResult = Outcome | 'ok' | 'ignored'

export interface Settled extends Status {
  /** One for each entry. */
  readonly results: readonly EntryResult[]
}

export const SETTLE: CallDeclaration<Settle, Settled> = {
  name: 'settleEvents',
  action: 'consumers.settle()',
  right: 'append',
  lasts: 'long',
}

/** A request to a consumer's dispatcher, which may run on another node. `upTo` is the newest position that its caller knows. */
export type PullRequest =
  | ({ readonly to: 'receive'; readonly upTo: number } & Receive)
  | ({ readonly to: 'settle' } & Settle)
  | { readonly to: 'isInUse'; readonly name: string }

export interface PullReplies {
  readonly receive: Received
  readonly settle: Settled
  readonly isInUse: boolean
}

/** Returns the entries that release received events. */
export const releasesOf = (grants: readonly Grant[]): Entry[] =>
  grants.map(([position, , leaseId]) => ({ position, action: 'release', leaseId }))
