// Declares the writer calls for pull consumers. They carry positions: each caller reads the events itself.

import type { FollowStart } from '../../../log/subscribe/follower.js'
import type { CallDeclaration } from '../../../log/writer.js'
import type { Selection } from '../options.js'
import type { Deferral, Outcome } from '../run/retries.js'
import type { PullRecord } from '../state/records.js'

export interface Definition extends Selection {
  readonly name: string
  readonly pull: PullRecord
  /** Where a new consumer begins. */
  readonly start: FollowStart
  /** Set by a worker. It keeps the metadata, and gets ERR_CONSUMER_RUNNING while anybody uses the consumer with another selection. */
  readonly worker?: 'new' | 'standby' | undefined
  readonly identity?: WorkerIdentity | undefined
}

export const CREATE_CONSUMER: CallDeclaration<Definition, void> = {
  name: 'createConsumer',
  action: 'consumers.create()',
  right: 'append',
  lasts: 'long',
  writes: 'checkpoint',
}

/** The same with `due`, under a name that writers without timers reject. */
export const CREATE_TIMED: typeof CREATE_CONSUMER = {
  ...CREATE_CONSUMER,
  name: 'createTimedConsumer',
}

/** One call of `consume()` with `distribute`. */
export interface WorkerIdentity {
  readonly id: string
  /** Identifies its filters, order and `due`. It gets events only while the consumer has the same. */
  readonly selection: string
  // Workers of earlier releases lack these.
  readonly host?: string | undefined
  readonly pid?: number | undefined
  /** Whether its renewals say if the handler has started. */
  readonly reportsStart?: boolean | undefined
}

export interface Receive {
  readonly name: string
  readonly limit: number
  readonly waitMs: number
  readonly worker?: WorkerIdentity | undefined
  /** Names a caller of `receive()`. */
  readonly caller?: string | undefined
}

/** With `mustReport`, a worker renews the lease before it starts the handler. */
export type Grant = readonly [
  position: number,
  attempt: number,
  leaseId: number,
  mustReport?: boolean,
]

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
  /** Missing if the dispatcher is of a release without `RetryLater`. */
  readonly canDefer?: true
}

/** Returns undefined if the consumer ran nowhere during the wait. */
export const RECEIVE: CallDeclaration<Receive, Received | undefined> = {
  name: 'receiveEvents',
  action: 'consumers.receive()',
  right: 'append',
  lasts: 'long',
}

/** `fail` is a `retry` that is no sign of an outage, and `defer` a `release` until some time. */
export const ACTIONS = ['done', 'retry', 'fail', 'park', 'release', 'defer', 'renew'] as const
export type Action = (typeof ACTIONS)[number]

export interface Entry extends Deferral {
  readonly position: number
  readonly action: Action
  /** With it, the entry affects no other lease of the event. */
  readonly leaseId?: number
  /** Lets `done` count although the lease is unknown, as after a restart of the writer. */
  readonly anyLease?: boolean
  /** Set in a renewal if no handler has the event yet. */
  readonly isWaiting?: boolean
  readonly error?: string
}

export interface Settle {
  readonly name: string
  readonly entries: readonly Entry[]
  readonly worker?: WorkerIdentity | undefined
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

/** The same with `defer`, under a name that writers without it reject. */
export const SETTLE_DEFERRING: typeof SETTLE = { ...SETTLE, name: 'settleDeferring' }

/** A request to a consumer's dispatcher, which may run on another node. `upTo` is the newest position that its caller knows. */
export type PullRequest =
  | ({ readonly to: 'receive'; readonly upTo: number } & Receive)
  | ({ readonly to: 'settle' } & Settle)
  | { readonly to: 'isInUse'; readonly name: string; readonly byWorkers: boolean }

export interface PullReplies {
  readonly receive: Received
  readonly settle: Settled
  readonly isInUse: boolean
}

/** Returns the entries that release received events. */
export const releasesOf = (grants: readonly Grant[]): Entry[] =>
  grants.map(([position, , leaseId]) => ({ position, action: 'release', leaseId }))
