// What the measurements need from a store.
import type { Kind } from '../measurement.js'
import type { Redemption, TaggedEvent } from './coupons.js'
import type { Handler } from './domain.js'

/** An event with its place in an entity's stream. */
export interface Row<E> {
  readonly entity: string
  readonly version: number
  readonly event: E
}

export interface Countable {
  /** The number of stored events. */
  count(): Promise<number> | number
}

export interface Executor<S, E> extends Countable {
  readonly execute: Handler<S, E>
}

export interface Streams<E> extends Countable {
  stream(entity: string): Promise<readonly E[]> | readonly E[]
  /** Returns when the event is durable. Fails if its version is taken. */
  append(row: Row<E>): unknown
  fill(rows: readonly Row<E>[]): Promise<void> | void
}

/** A store whose calls are all synchronous. */
export interface LocalStreams<E> extends Streams<E> {
  stream(entity: string): readonly E[]
  /** Wraps a function, so that its appends become durable together when it returns. */
  transaction<T>(work: (argument: T) => void): (argument: T) => void
}

export interface RemoteStreams<E> extends Streams<E> {
  latest(entity: string): Promise<E | undefined>
}

export interface CouponStore extends Countable {
  /** Retries after conflicts. Resolves with whether an event was stored. */
  redeem(redemption: Redemption): Promise<boolean>
  fill(events: readonly TaggedEvent[]): Promise<void>
}

/** A store in one setup. */
export interface Side<S> {
  readonly name: string
  readonly kind: Kind
  readonly store: S
  /** Whether a lone caller can gain nothing from this setup, as from a larger pool. */
  readonly isForManyCallers?: boolean
}
