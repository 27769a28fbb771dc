// Folds (reducers), command handlers and projections.
import type { AppendCondition, AppendOptions, Receipt } from './appends.js'
import type {
  AnyEvents,
  ErasedMember,
  EventType,
  NewEvent,
  OneOrMore,
  Own,
  RecordedEvent,
} from './events.js'
import type { Delivered, ExceptIn, KnownFields } from './personal.js'
import type { Apply, Filter, Picked, Query } from './reads.js'

/**
 * A reducer that builds a state from events.
 *
 * @example
 * ```ts
 * import { type Fold, Store } from 'tetralog'
 *
 * type OrderEvent = { fact: 'placed'; payload: { total: number } } | { fact: 'paid' }
 * const order: Fold<{ total: number; paid: boolean }, OrderEvent> = {
 *   name: 'order',
 *   initial: () => ({ total: 0, paid: false }),
 *   apply: (state, event) => {
 *     if (event.fact === 'placed') state.total = event.payload.total
 *     if (event.fact === 'paid') state.paid = true
 *   },
 * }
 * const store = await Store.memory<OrderEvent>()
 * await store.append({ entity: 'order:1', fact: 'placed', payload: { total: 3 } })
 * console.log((await store.load(order, 'order:1')).state) // { total: 3, paid: false }
 * await store.close()
 * ```
 */
export interface Fold<S, E extends EventType = EventType> {
  /** Returns the state before the first event. */
  readonly initial: () => S
  /** Changes the state and returns nothing, or returns the next state. */
  readonly apply: Apply<S, RecordedEvent<E>>
  /**
   * The facts that the state is about. No other events are read for it, and `apply` gets no others. So a retention rule for
   * other facts does not concern it. Default: all.
   */
  readonly facts?: readonly E['fact'][] | undefined
  /**
   * Names the snapshots, which avoid rereading old events; without a name there are none. The state must then survive
   * `structuredClone()`: plain objects and arrays, `Map`, `Set`, `Date`, bytes, but no functions and no instances of classes.
   */
  readonly name?: string | undefined
  /** Raise it when `apply` or the shape of the state changes. Snapshots of other revisions are not used. Default: 1. */
  readonly revision?: number | undefined
  /** Converts a state of an older revision to the current one. Return `undefined` to fold the events again. */
  readonly upgrade?: ((state: unknown, revision: number) => S | undefined) | undefined
  /** Number of events after which the next snapshot is taken. Default: 200. */
  readonly snapshotEvery?: number | undefined
  /**
   * With `false`, encrypted events appear erased to `apply`, which gets only their clear fields. The state then outlives
   * erasures, and retention rules can rely on it. Default: `true`.
   */
  readonly decrypt?: boolean | undefined
}

/** A fold that names its facts inline, so that `apply` gets events of these alone. */
export type FoldAbout<S, E extends EventType, F extends E['fact']> = Fold<
  S,
  Picked<E, { readonly fact: F }>
> & { readonly facts: readonly F[] }

/** A fold for a store. It may have events of its own, but must expect erasures of the facts that the store declares personal. */
export type FoldOn<Events extends EventType, S, E extends EventType> = Fold<S, E> & {
  readonly apply: Apply<S, Delivered<Events, E>>
}

export interface LoadOptions {
  /** Loads the state as if the log ended with this position, or with what was recorded by this time. Default: the head. */
  readonly asOf?: number | Date | undefined
  /**
   * Builds the state from the remaining events if retention rules have hidden others of the entity or query that no snapshot
   * contains. By default, that rejects with ERR_HISTORY_HIDDEN.
   */
  readonly partial?: boolean | undefined
}

/** The state of an entity. */
export interface Loaded<S> {
  readonly state: S
  /** The version of its newest event, or -1 if it has none. */
  readonly version: number
}

/** The state of all events that match. */
export interface LoadedOver<S> {
  readonly state: S
  /** The newest position that was examined, or -1. */
  readonly head: number
  /** An append condition: pass it to an append, which then fails if another event matches by then. */
  readonly unless: AppendCondition
}

type Without<E extends EventType, K extends string> = E extends EventType
  ? E extends ErasedMember
    ? never
    : Omit<NewEvent<E>, K>
  : never

/** The outcome of a decision: one event or several, or nothing. */
export type Decision<E extends EventType, K extends string = 'entity' | 'expect' | 'id'> =
  | OneOrMore<Without<E, K>>
  | undefined
  // biome-ignore lint/suspicious/noConfusingVoidType: functions that only check the state return nothing
  | void

/** A decision whose names in `encrypt.except` are checked. */
type CheckedDecision<E extends EventType, Name, K extends string = 'entity' | 'expect' | 'id'> =
  | OneOrMore<Without<E, K> & KnownFields<E, Name>>
  | Decision<never>

type Awaitable<T> = T | Promise<T>

export interface ExecuteOptions extends Omit<AppendOptions, 'expect'> {
  /**
   * A UUID as the command's idempotency key. If the command was executed before, `decide` is not called, and the original
   * receipt is returned.
   */
  readonly id?: string | undefined
  /** Maximum number of decisions before a conflict is thrown. Default: 10. */
  readonly attempts?: number | undefined
  /** Stops before the append on an abort, and rejects with `signal.reason`. */
  readonly signal?: AbortSignal | undefined
  /** Decides on the events that are left, as in {@link LoadOptions}. */
  readonly partial?: boolean | undefined
}

/** The state with the new events. `receipt` is undefined if nothing was decided. */
export interface Executed<S> extends Loaded<S> {
  readonly receipt: Receipt | undefined
}

/** The state with the new events. `receipt` is undefined if nothing was decided. */
export interface ExecutedOver<S> {
  readonly state: S
  readonly head: number
  readonly receipt: Receipt | undefined
}

/**
 * A command handler: loads a state, calls `decide`, and appends its events if nothing has changed meanwhile; otherwise retries.
 * Over an entity, the condition is its version; over a query or filters, that no other event matches.
 *
 * `decide` must not change the state, nor call `execute` on the same events: that would outdate its own state. Its errors
 * propagate unchanged, and nothing is appended.
 */
export interface Execute<Events extends EventType = AnyEvents> {
  // `_` is never passed. It keeps calls with type arguments out of these overloads.
  /**
   * Decides over all events that match, and appends the decision if no other event matches by then; otherwise loads the state
   * and decides again.
   *
   * @param fold The reducer that builds the state.
   * @param over A query, or a list of filters.
   * @param decide Receives the state and the newest position that was examined. Returns the events to append, or nothing. Its
   *   errors propagate, and nothing is appended.
   * @param options `id` is an idempotency key, which makes the command safe to repeat.
   */
  <
    S,
    const F extends Own<Events>['fact'],
    const D extends CheckedDecision<Own<Events>, ExceptIn<D>, 'id'>,
    _,
  >(
    fold: FoldAbout<S, Own<Events>, F>,
    over: Query<Own<Events>> | readonly Filter<Own<Events>>[],
    decide: (state: S, head: number) => D | Promise<D>,
    options?: Omit<ExecuteOptions, 'unless'>,
  ): Promise<ExecutedOver<S>>
  /**
   * Decides on new events from an entity's state, and appends them if nothing has changed meanwhile; otherwise loads the state
   * and decides again.
   *
   * @param fold The reducer that builds the state.
   * @param entity The stream id, taken literally.
   * @param decide Receives the state and the version of the entity. Returns the events to append, without their entity, or
   *   nothing. Its errors propagate, and nothing is appended.
   * @param options `id` is an idempotency key, which makes the command safe to repeat.
   */
  <
    S,
    const F extends Own<Events>['fact'],
    const D extends CheckedDecision<Own<Events>, ExceptIn<D>>,
    _,
  >(
    fold: FoldAbout<S, Own<Events>, F>,
    entity: string,
    decide: (state: S, version: number) => D | Promise<D>,
    options?: ExecuteOptions,
  ): Promise<Executed<S>>
  /**
   * Decides over all events that match, and appends the decision if no other event matches by then; otherwise loads the state
   * and decides again.
   *
   * @param fold The reducer that builds the state.
   * @param over A query, or a list of filters.
   * @param decide Receives the state and the newest position that was examined. Returns the events to append, or nothing. Its
   *   errors propagate, and nothing is appended.
   * @param options `id` is an idempotency key, which makes the command safe to repeat.
   */
  <S, E extends EventType, const D extends Decision<E, 'id'>>(
    fold: 0 extends 1 & Events ? Fold<S, E> : never,
    over: Query<E> | readonly Filter[],
    decide: (state: S, head: number) => D | Promise<D>,
    options?: Omit<ExecuteOptions, 'unless'>,
  ): Promise<ExecutedOver<S>>
  /**
   * Decides over all events that match, and appends the decision if no other event matches by then; otherwise loads the state
   * and decides again.
   *
   * @param fold The reducer that builds the state.
   * @param over A query, or a list of filters.
   * @param decide Receives the state and the newest position that was examined. Returns the events to append, or nothing. Its
   *   errors propagate, and nothing is appended.
   * @param options `id` is an idempotency key, which makes the command safe to repeat.
   */
  <S, Name extends string = string>(
    fold: Fold<S, Own<Events>>,
    over: Query<Own<Events>> | readonly Filter<Own<Events>>[],
    decide: (state: S, head: number) => Awaitable<CheckedDecision<Own<Events>, Name, 'id'>>,
    options?: Omit<ExecuteOptions, 'unless'>,
  ): Promise<ExecutedOver<S>>
  /**
   * Decides on new events from an entity's state, and appends them if nothing has changed meanwhile; otherwise loads the state
   * and decides again.
   *
   * @param fold The reducer that builds the state.
   * @param entity The stream id, taken literally.
   * @param decide Receives the state and the version of the entity. Returns the events to append, without their entity, or
   *   nothing. Its errors propagate, and nothing is appended.
   * @param options `id` is an idempotency key, which makes the command safe to repeat.
   */
  <S, E extends EventType, const D extends Decision<E>>(
    fold: 0 extends 1 & Events ? Fold<S, E> : never,
    entity: string,
    decide: (state: S, version: number) => D | Promise<D>,
    options?: ExecuteOptions,
  ): Promise<Executed<S>>
  /**
   * Decides on new events from an entity's state, and appends them if nothing has changed meanwhile; otherwise loads the state
   * and decides again.
   *
   * @param fold The reducer that builds the state.
   * @param entity The stream id, taken literally.
   * @param decide Receives the state and the version of the entity. Returns the events to append, without their entity, or
   *   nothing. Its errors propagate, and nothing is appended.
   * @param options `id` is an idempotency key, which makes the command safe to repeat.
   */
  <S, Name extends string = string>(
    fold: Fold<S, Own<Events>>,
    entity: string,
    decide: (state: S, version: number) => Awaitable<CheckedDecision<Own<Events>, Name>>,
    options?: ExecuteOptions,
  ): Promise<Executed<S>>
}

export interface ProjectOptions {
  /** Closes the projection on an abort. */
  readonly signal?: AbortSignal | undefined
  /**
   * Builds the state from the remaining events, as in {@link LoadOptions}. Default: the projection stops where others are
   * missing, with ERR_HISTORY_HIDDEN.
   */
  readonly partial?: boolean | undefined
  /** Called while the events that were there at the beginning are read. `share` goes from 0 to 1. */
  readonly onProgress?:
    | ((progress: { readonly events: number; readonly share: number }) => void)
    | undefined
}

/** A read model: a state that follows the log. */
export interface Projection<S> extends AsyncDisposable {
  /** The current state. Read it, and change it only in `apply`. */
  readonly state: S
  /** The state contains everything that matches up to this position; -1 is the start. */
  readonly position: number
  /**
   * How many events up to `position` are not in the state, because they expired before the projection reached them. Counted
   * since it began in this process.
   */
  readonly missed: number
  /** Whether the state contained everything at the last check of the log. */
  readonly live: boolean
  /** Resolves when the projection is closed. Rejects with the error that stopped it, as an error of `apply`. */
  readonly stopped: Promise<void>
  /**
   * Returns the state once it contains everything up to a position; default: the current head. So a program reads its own
   * writes.
   */
  upTo(position?: number): Promise<S>
  /** Closes the projection, and saves its state if its fold has a name. */
  close(): Promise<void>
}
