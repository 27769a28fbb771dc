// The options and results of reads.

import type { AppendCondition } from './appends.js'
import type { Checkpoint, ClockInput, EventType, RecordedEvent } from './events.js'
import type { FactsMatchedBy, Filter, Glob, Pattern } from './filters.js'

/**
 * The *window* of a read: where it starts and ends, and its direction. `from` and `after` are positions, except in
 * {@link Store.stream}, where they are versions.
 *
 * A read that starts beyond the head is empty, except that a backwards read by position then starts at the newest
 * event.
 */
export interface ReadOptions {
  /** The first event to read. Default: the oldest, or with `backwards` the newest. */
  readonly from?: number | undefined
  /**
   * Continues after this event, in the direction and order of the read. Use it for pagination, by passing the last
   * event of the previous page. -1 and `''` mean the start. It cannot be combined with `from`.
   *
   * It also accepts an event's `checkpoint`, even in `stream()`. The read then rejects with `ERR_CHECKPOINT_DIVERGED`
   * if the log no longer has that event, as after restoring an older backup.
   */
  readonly after?: number | Checkpoint | undefined
  /**
   * Reads as if the log ended at this position, or with the last event recorded by this time, whatever the events'
   * clocks say. A number is always a position, and one beyond the head rejects with `ERR_POSITION_AHEAD`. Default: the
   * head.
   */
  readonly asOf?: number | Date | undefined
  /** The maximum number of events to read. With 0, the read is empty. */
  readonly limit?: number | undefined
  /** Returns the newest event first. Default: `false`. */
  readonly backwards?: boolean | undefined
  /** Aborting it stops the read, which rejects with `signal.reason`. */
  readonly signal?: AbortSignal | undefined
}

/** The options of {@link Store.query}: a window and an order. */
export interface QueryOptions extends ReadOptions {
  /**
   * Orders events by `'position'` or by `'clock'`. Events with equal clocks are ordered by position. Default:
   * `'position'`.
   */
  readonly orderBy?: 'position' | 'clock' | undefined
}

/**
 * A reducer function. It either changes the state and returns nothing, or returns the next state. It must be
 * synchronous.
 */
// biome-ignore lint/suspicious/noConfusingVoidType: a function that is declared to return void must be accepted
export type Reducer<S, T> = (state: S, item: T) => S | void

/**
 * The lazy result of a read. Nothing is read until you loop over it with `for await` or call one of its methods, and
 * `console.log()` only describes it. Each use reads again, and sees the log as it was when that use began. Leaving a
 * loop with `break` frees its resources.
 *
 * A read rejects with `ERR_CLOSED` if the store closes, and with `signal.reason` if it is aborted. If it reaches
 * damage, it yields everything before the damage, and then rejects with `ERR_CORRUPT`.
 */
export interface Reading<T> extends AsyncIterable<T, undefined> {
  /** Yields the items in non-empty arrays of up to 512 items and about 1 MiB. This is the fastest way to loop. */
  batches(): AsyncIterable<readonly T[], undefined>
  /** Returns all items in an array. */
  toArray(): Promise<T[]>
  /**
   * Applies each item to a state, in order, and returns the final state.
   *
   * @param apply Changes the state and returns nothing, or returns the next state.
   * @param initial The state before the first item.
   *
   * @example
   * ```ts
   * await store.append({ entity: 'account:1', fact: 'deposited', payload: 30 })
   * await store.append({ entity: 'account:1', fact: 'deposited', payload: 12 })
   * const events = store.stream<{ fact: 'deposited'; payload: number }>('account:1')
   * console.log(await events.reduce((sum, event) => sum + event.payload, 0)) // 42
   * ```
   */
  reduce<S>(apply: Reducer<S, T>, initial: S): Promise<S>
  /** Returns the first item, or `undefined` if there is none. */
  first(): Promise<T | undefined>
  /** Returns the number of items. The indexes can often supply it without reading any events. */
  count(): Promise<number>
}

/** The members of the event union `E` that have one of the facts `F`. */
export type NarrowByFact<E extends EventType, F> = string extends E['fact']
  ? E
  : Extract<E, { readonly fact: F }>

/**
 * A read by filters, which you can refine with chained methods. A query is immutable, so each of these methods returns
 * a new one.
 *
 * A method that filters applies to every filter of the query. It can set each key only once, except that you may call
 * `tagged()` repeatedly. A method that sets an option of the read, such as `limit()`, replaces any earlier value.
 */
export interface Query<E extends EventType = EventType> extends Reading<RecordedEvent<E>> {
  /** Selects events with any of these facts. */
  fact<const F extends E['fact'] | Glob>(
    ...anyOf: readonly F[]
  ): Query<NarrowByFact<E, FactsMatchedBy<F>>>
  /** Selects events of any of these entities. `{ prefix: 'user:' }` matches every entity with that prefix. */
  entity(...anyOf: readonly Pattern[]): Query<E>
  /** Selects events in any of these scopes. `'org:acme/*'` matches that scope and everything below it. */
  scope(...anyOf: readonly Pattern[]): Query<E>
  /** Selects events whose clock is at or after this time. */
  since(clock: ClockInput): Query<E>
  /** Selects events whose clock is at or before this time. A `Date` includes its whole millisecond. */
  until(clock: ClockInput): Query<E>
  /** Selects events that have all of these tags. */
  tagged(...allOf: readonly string[]): Query<E>
  /** Selects events that have at least one of these tags. */
  taggedAny(...anyOf: readonly string[]): Query<E>
  /** Starts with the event at this position. */
  from(position: number): Query<E>
  /** Continues after a position or checkpoint, such as that of the last event of the previous page. */
  after(position: number | Checkpoint): Query<E>
  /** Reads as if the log ended at this position, or with the last event recorded by this time. */
  asOf(position: number | Date): Query<E>
  /** Returns at most this many events. */
  limit(count: number): Query<E>
  /** Returns the newest event first. */
  backwards(): Query<E>
  /** Orders the events by position, which is the order of appending, or by clock. */
  orderBy(order: 'position' | 'clock'): Query<E>
  /** Stops the read when the signal is aborted. The read then rejects with `signal.reason`. */
  signal(signal: AbortSignal): Query<E>
  /** The query's filters, frozen. An event must match at least one of them. */
  readonly filters: readonly Filter[]
  /**
   * Reads all matching events, for a decision that depends on them.
   *
   * @returns The `events`, the `head` position up to which the log was read, and the condition `unless`. Pass that to
   *   an append, which then fails if another matching event has arrived since.
   * @throws {TetralogError} `ERR_INVALID_ARGUMENT` if the query has a window.
   */
  boundary(): Promise<{ events: RecordedEvent<E>[]; head: number; unless: AppendCondition }>
  /**
   * Runs the query, and returns a description of its `plan` and the number of records that it examined. The plan names
   * the indexes that were used. Beyond 100,000 records, it suggests an index if one would help.
   */
  explain(): Promise<{ plan: string; recordsTouched: number }>
}

/** The events that share a correlation id, and which of them caused which. */
export interface Lineage<E extends EventType = EventType> {
  /** The events, in position order. */
  readonly events: readonly RecordedEvent<E>[]
  /** Pairs of positions in which the effect's `metadata.causationId` is the id of the cause. */
  readonly edges: readonly (readonly [cause: number, effect: number])[]
  /** Returns the graph in the DOT language, for drawing with Graphviz. */
  toDot(): string
}

/** An entity that has visible events. */
export interface EntityInfo {
  /** The stream id. */
  readonly entity: string
  /** The number of its visible events. */
  readonly events: number
  /** The version of its newest event. */
  readonly version: number
  /** The position of its newest event. */
  readonly position: number
}

/** A fact that is in use. */
export interface FactInfo {
  /** The event type. */
  readonly fact: string
  /** The number of visible events with this fact. */
  readonly events: number
}

/** A scope that is in use. */
export interface ScopeInfo {
  /** The scope. Events without one are counted under `''`. */
  readonly scope: string
  /** The number of visible events in exactly this scope, excluding the scopes below it. */
  readonly events: number
}

/** A tag that is in use. */
export interface TagInfo {
  /** The tag. */
  readonly tag: string
  /** The number of visible events with this tag. */
  readonly events: number
}

/** The options for listing entities, facts, scopes or tags. */
export interface NameOptions {
  /** Lists only the names that start with this text. */
  readonly prefix?: string | undefined
  /** Continues after this name. Use it for pagination, by passing the last name of the previous page. */
  readonly after?: string | undefined
  /** The maximum number of names to list. */
  readonly limit?: number | undefined
  /** Aborting it stops the listing. */
  readonly signal?: AbortSignal | undefined
}

/** Another name for {@link NameOptions}. */
export type EntityOptions = NameOptions
