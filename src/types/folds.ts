// Folds (reducers), command handlers and projections.

import type { AppendCondition, AppendOptions, Receipt } from './appends.js'
import type {
  AnyEvents,
  ErasedMarker,
  EventType,
  NewEvent,
  OneOrMore,
  RecordedEvent,
  StoreEvents,
} from './events.js'
import type { Filter, MatchingEvents } from './filters.js'
import type { UpToOptions, UpToTarget } from './following.js'
import type { ClearFieldCheck, ClearFieldsIn, DeliveredEvent } from './personal.js'
import type { Query, Reducer } from './reads.js'

/**
 * A reducer that builds a state from events, for {@link Store.load}, {@link Store.execute} and {@link Store.project}.
 * Write it as a plain object or a class instance.
 *
 * @example
 * ```ts
 * import { type Fold, Store } from 'tetralog'
 *
 * type OrderEvent = { fact: 'placed'; payload: { total: number } } | { fact: 'paid' }
 * const order: Fold<{ total: number; paid: boolean }, OrderEvent> = {
 *   name: 'order',
 *   revision: 1,
 *   initial: () => ({ total: 0, paid: false }),
 *   apply: (state, event) => {
 *     if (event.fact === 'placed') state.total = event.payload.total
 *     if (event.fact === 'paid') state.paid = true
 *   },
 * }
 * await using store = await Store.memory<OrderEvent>()
 * await store.append({ entity: 'order:1', fact: 'placed', payload: { total: 3 } })
 * console.log((await store.load(order, 'order:1')).state) // { total: 3, paid: false }
 * ```
 */
export interface Fold<S, E extends EventType = EventType> {
  /**
   * Returns the state before the first event. Create every object that `apply` changes inside it. If `apply` changes one
   * that the states of two entities or queries share, the call rejects with `ERR_INVALID_ARGUMENT`, and so does a
   * projection whose `apply` changes any object from outside. `undefined` is refused too, because `apply` could not return
   * to it: use `null` for a state that is absent.
   */
  readonly initial: () => S
  /**
   * Applies one event. It either changes the state and returns nothing, or returns the next state. It must be
   * synchronous. A redacted event arrives without its redacted data.
   *
   * Returning a number or boolean in place of an object is rejected, and so is returning a `Set` or `Map` from inside
   * the state. These are the accidental results of calls such as `list.push(…)` and `state.tags.add(…)`.
   */
  readonly apply: Reducer<S, RecordedEvent<E>>
  /**
   * The facts that the state depends on. Other events are not read, and the fold keeps no retention rule from expiring
   * them. List them if the entity has many unrelated events, or if any of its events can expire. Default: all
   * facts.
   */
  readonly facts?: readonly E['fact'][] | undefined
  /**
   * Enables snapshots, which are saved under this name so that a load reads only recent events. Use a different name
   * for each fold, also for those that one function or class creates. Snapshots outlive the process only if
   * the fold also has a `revision`.
   *
   * The state must then survive `structuredClone()`. Plain objects, arrays, `Map`, `Set`, `Date` and bytes do, but
   * functions and class instances do not. A snapshot may have up to 8 MiB, and the state of a projection up to 512 MiB.
   * Any other state is not saved, which `problems()` lists. A snapshot is a copy, so compare the parts of a state by value,
   * and not with `===` to a constant object.
   */
  readonly name?: string | undefined
  /**
   * Lets saved states outlive the process, and lets retention rules rely on them. It is your promise to raise the number
   * whenever the fold computes something else, as after a change to `apply`, to a function that it calls, or to the
   * store's `upcast`. States of other revisions are not used, unless `upgrade` converts them.
   *
   * Without it, each process computes its states from the events, and starts only from those that the same fold has
   * made in that process, from corrections, and from states whose events have expired.
   */
  readonly revision?: number | undefined
  /**
   * Converts a saved state from an older revision to the current one. Return `undefined` to replay the events instead.
   */
  readonly upgrade?: ((state: unknown, revision: number) => S | undefined) | undefined
  /** The number of events between snapshots. Default: 200. */
  readonly snapshotEvery?: number | undefined
  /**
   * Set this to `false` if the fold needs only unencrypted fields. `apply` then receives encrypted events as if they
   * were erased. The state survives erasures, and retention rules can expire the events that its snapshots include.
   * Default: `true`.
   */
  readonly decrypt?: boolean | undefined
}

/** A fold that lists its `facts` in the call, so that the compiler narrows the events of `apply` to those facts. */
export type FoldWithFacts<S, E extends EventType, F extends E['fact']> = Fold<
  S,
  MatchingEvents<E, { readonly fact: F }>
> & { readonly facts: readonly F[] }

/**
 * A fold that a store with these `Events` accepts. It may have its own event type `E`, but `apply` must accept erased
 * events of the facts that the store declares personal.
 */
export type StoreFold<Events extends EventType, S, E extends EventType> = Fold<S, E> & {
  readonly apply: Reducer<S, DeliveredEvent<Events, E>>
}

/** The options of {@link Store.load}. */
export interface LoadOptions {
  /**
   * Loads an earlier state: as if the log ended at this position, or with the last event recorded by this time.
   * Default: the head.
   */
  readonly asOf?: number | Date | undefined
  /**
   * Builds the state from the remaining events if others have expired or were lost, and no snapshot includes them. Such
   * a state is saved only if you pass the result to {@link Snapshots.save}. Without this option, the call rejects with `ERR_HISTORY_HIDDEN`. With it,
   * retention rules do not keep events for this call. Default: `false`.
   */
  readonly partial?: boolean | undefined
}

/** The result of loading the state of an entity. */
export interface Loaded<S> {
  /** The state after the entity's events. */
  readonly state: S
  /**
   * The version of the entity's newest event, even if the fold ignores its fact. It is -1 if there is none. If a partial
   * load lacks expired events, they count too.
   */
  readonly version: number
}

/** The result of loading a state over a query. */
export interface LoadedOver<S> {
  /** The state after the matching events. */
  readonly state: S
  /** The position up to which the log was read, or -1 if it is empty. */
  readonly head: number
  /** A condition for an append that depends on this state. The append fails if a matching event has arrived since. */
  readonly unless: AppendCondition
}

/** A new event without the fields `K`. */
type NewEventWithout<E extends EventType, K extends string> = E extends EventType
  ? E extends ErasedMarker
    ? never
    : Omit<NewEvent<E>, K>
  : never

/**
 * What `decide` returns: one event, an array of events, or nothing. The events omit the fields `K`, which `execute()`
 * sets.
 */
export type Decision<E extends EventType, K extends string = 'entity' | 'expect' | 'id'> =
  | OneOrMore<NewEventWithout<E, K>>
  | undefined
  // biome-ignore lint/suspicious/noConfusingVoidType: functions that only check the state return nothing
  | void

/** A {@link Decision} in which the compiler also checks the field names in `encrypt.except`. */
export type CheckedDecision<
  E extends EventType,
  Name,
  K extends string = 'entity' | 'expect' | 'id',
> = OneOrMore<NewEventWithout<E, K> & ClearFieldCheck<E, Name>> | Decision<never>

/** A value, or a promise of one. */
export type Awaitable<T> = T | Promise<T>

/** The options of {@link Store.execute}. */
export interface ExecuteOptions<Events extends EventType = AnyEvents>
  extends Omit<AppendOptions<Events>, 'expect'> {
  /**
   * A UUID that serves as the command's idempotency key. If a command with this id has already appended events,
   * nothing more is stored, and the result has the current state and the original receipt with `duplicate: true`.
   * {@link uuidFrom} derives a UUID from any text.
   */
  readonly id?: string | undefined
  /**
   * How many conflicts it takes to give up. The last rejects with `ERR_WRONG_EXPECTED_VERSION`, or over a query with
   * `ERR_CONDITION_FAILED`. With 1, `decide` runs at most once. Default: 10.
   */
  readonly attempts?: number | undefined
  /**
   * Aborting it before the append is sent rejects the command with `signal.reason`, and nothing is stored. Afterwards, the
   * command waits one more second for its outcome, and then rejects with `ERR_ABORTED`.
   */
  readonly signal?: AbortSignal | undefined
  /** Decides on the remaining events if others have expired or were lost. See {@link LoadOptions.partial}. */
  readonly partial?: boolean | undefined
}

/** The result of a command on an entity. Its state and version include the new events. */
export interface Executed<S> extends Loaded<S> {
  /** The receipt of the append, or `undefined` if `decide` returned no events. */
  readonly receipt: Receipt | undefined
}

/** The result of a command over a query. */
export interface ExecutedOver<S> {
  /** The state, including the new events that match the query. */
  readonly state: S
  /** The position up to which the state includes the matching events. */
  readonly head: number
  /** The receipt of the append, or `undefined` if `decide` returned no events. */
  readonly receipt: Receipt | undefined
}

/** The result of a command over several entities. Its states and versions include the new events. */
export interface ExecutedJointly<States> {
  /** The state of each entity, under the name that the command has given it. */
  readonly states: States
  /** The version of each entity, under the same name. */
  readonly versions: { readonly [Name in keyof States]: number }
  /** The receipt of the one append that has all events, or `undefined` if `decide` returned none. */
  readonly receipt: Receipt | undefined
}

// biome-ignore lint/suspicious/noExplicitAny: a fold is invariant in its state and its events
type Anything = any

/** The entities of a command, each with its fold, under names of the program's choice. */
type NamedEntities<Events extends EventType> = {
  readonly [name: string]: readonly [
    fold: 0 extends 1 & Events
      ? Fold<Anything, Anything>
      :
          | Fold<Anything, StoreEvents<Events>>
          | (Fold<Anything, Anything> & { readonly facts: readonly StoreEvents<Events>['fact'][] }),
    entity: string,
  ]
}

type StatesOf<Entities> = {
  -readonly [Name in keyof Entities]: Entities[Name] extends readonly [
    { readonly initial: () => infer S },
    string,
  ]
    ? S
    : never
}

/** The events that a command may append to one of its entities. In an untyped store, they are those of its fold. */
type EventsOfEntity<Events extends EventType, Entity> = 0 extends 1 & Events
  ? Entity extends readonly [Fold<Anything, infer E>, string]
    ? E
    : EventType
  : StoreEvents<Events>

/** The keys and the values of any member of a union. */
type AnyKey<T> = T extends object ? keyof T : never
type AnyValue<T> = T extends object ? T[keyof T] : never

/** What `decide` returns for several entities. `D` is its actual result, whose names and encrypted fields are checked. */
type JointDecision<Events extends EventType, Entities, D> =
  | ({
      readonly [Name in keyof Entities]?: CheckedDecision<
        EventsOfEntity<Events, Entities[Name]>,
        ClearFieldsIn<AnyValue<D>>
      >
    } & { readonly [Name in Exclude<AnyKey<D>, keyof Entities>]?: never })
  | undefined
  // biome-ignore lint/suspicious/noConfusingVoidType: functions that only check the states return nothing
  | void

type JointDecide<Entities, D> = (
  states: StatesOf<Entities>,
  versions: { readonly [Name in keyof Entities]: number },
  now: Date,
) => D | Promise<D>

/** What is meant as named entities, although it may be invalid. */
type Pairs = { readonly [name: string]: readonly unknown[] }

/**
 * The type of {@link Store.execute}, which runs a command: it loads a state, calls `decide`, and appends the returned
 * events with optimistic concurrency.
 *
 * `decide` may be asynchronous, and may run several times. Changes that it makes to the state are discarded. It
 * must not append to the events that it decides on, because that would make its own state out of date.
 *
 * The overloads differ in what the command covers, an entity, several entities or a query, and in where the event types come from.
 */
export interface Execute<Events extends EventType = AnyEvents> {
  // The unused type parameter `_` stops calls with explicit type arguments from selecting the first two overloads.
  /**
   * Runs a command over all events that match a query. It loads their state, calls `decide`, and appends the returned
   * events unless a new event matches both the query and the fold's `facts`. After a conflict, it loads and decides
   * again.
   *
   * @param fold The reducer that builds the state.
   * @param over A query, or an array of filters.
   * @param decide Receives the state, the head position that it reflects, and the store's time. It returns the events to
   *   append, each with its own `entity`, or nothing. If it throws, nothing is appended, and the call rejects with that error.
   * @param options The idempotency key `id`, the number of `attempts`, and more.
   */
  <
    S,
    const F extends StoreEvents<Events>['fact'],
    const D extends CheckedDecision<StoreEvents<Events>, ClearFieldsIn<D>, 'id'>,
    _,
  >(
    fold: FoldWithFacts<S, StoreEvents<Events>, F>,
    over: Query<StoreEvents<Events>> | readonly Filter<StoreEvents<Events>>[],
    decide: (state: S, head: number, now: Date) => D | Promise<D>,
    options?: Omit<ExecuteOptions<Events>, 'unless'>,
  ): Promise<ExecutedOver<S>>
  /**
   * Runs a command on one entity. It loads the entity's state, calls `decide`, and appends the returned events unless
   * the entity has changed meanwhile. After a conflict, it loads and decides again.
   *
   * @param fold The reducer that builds the state.
   * @param entity The stream id, taken literally.
   * @param decide Receives the state, the entity's version and the store's time. It returns the events to append,
   *   without `entity`, or nothing. If it throws, nothing is appended, and the call rejects with that error.
   * @param options The idempotency key `id`, the number of `attempts`, and more.
   */
  <
    S,
    const F extends StoreEvents<Events>['fact'],
    const D extends CheckedDecision<StoreEvents<Events>, ClearFieldsIn<D>>,
    _,
  >(
    fold: FoldWithFacts<S, StoreEvents<Events>, F>,
    entity: string,
    decide: (state: S, version: number, now: Date) => D | Promise<D>,
    options?: ExecuteOptions<Events>,
  ): Promise<Executed<S>>
  /**
   * Runs a command over all events that match a query. It loads their state, calls `decide`, and appends the returned
   * events unless a new event matches both the query and the fold's `facts`. After a conflict, it loads and decides
   * again.
   *
   * @param fold The reducer that builds the state.
   * @param over A query, or an array of filters.
   * @param decide Receives the state, the head position that it reflects, and the store's time. It returns the events to
   *   append, each with its own `entity`, or nothing. If it throws, nothing is appended, and the call rejects with that error.
   * @param options The idempotency key `id`, the number of `attempts`, and more.
   */
  <S, E extends EventType, const D extends Decision<E, 'id'>>(
    fold: 0 extends 1 & Events ? Fold<S, E> : never,
    over: Query<E> | readonly Filter[],
    decide: (state: S, head: number, now: Date) => D | Promise<D>,
    options?: Omit<ExecuteOptions<NoInfer<E>>, 'unless'>,
  ): Promise<ExecutedOver<S>>
  /**
   * Runs a command over all events that match a query. It loads their state, calls `decide`, and appends the returned
   * events unless a new event matches both the query and the fold's `facts`. After a conflict, it loads and decides
   * again.
   *
   * @param fold The reducer that builds the state.
   * @param over A query, or an array of filters.
   * @param decide Receives the state, the head position that it reflects, and the store's time. It returns the events to
   *   append, each with its own `entity`, or nothing. If it throws, nothing is appended, and the call rejects with that error.
   * @param options The idempotency key `id`, the number of `attempts`, and more.
   */
  <S, Name extends string = string>(
    fold: Fold<S, StoreEvents<Events>>,
    over: Query<StoreEvents<Events>> | readonly Filter<StoreEvents<Events>>[],
    decide: (
      state: S,
      head: number,
      now: Date,
    ) => Awaitable<CheckedDecision<StoreEvents<Events>, Name, 'id'>>,
    options?: Omit<ExecuteOptions<Events>, 'unless'>,
  ): Promise<ExecutedOver<S>>
  /**
   * Runs a command on one entity. It loads the entity's state, calls `decide`, and appends the returned events unless
   * the entity has changed meanwhile. After a conflict, it loads and decides again.
   *
   * @param fold The reducer that builds the state.
   * @param entity The stream id, taken literally.
   * @param decide Receives the state, the entity's version and the store's time. It returns the events to append,
   *   without `entity`, or nothing. If it throws, nothing is appended, and the call rejects with that error.
   * @param options The idempotency key `id`, the number of `attempts`, and more.
   */
  <S, E extends EventType, const D extends Decision<E>>(
    fold: 0 extends 1 & Events ? Fold<S, E> : never,
    entity: string,
    decide: (state: S, version: number, now: Date) => D | Promise<D>,
    // A condition may name facts that the fold does not have.
    options?: Omit<ExecuteOptions<NoInfer<E>>, 'unless'> & Pick<ExecuteOptions, 'unless'>,
  ): Promise<Executed<S>>
  /**
   * Runs a command on one entity. It loads the entity's state, calls `decide`, and appends the returned events unless
   * the entity has changed meanwhile. After a conflict, it loads and decides again.
   *
   * @param fold The reducer that builds the state.
   * @param entity The stream id, taken literally.
   * @param decide Receives the state, the entity's version and the store's time. It returns the events to append,
   *   without `entity`, or nothing. If it throws, nothing is appended, and the call rejects with that error.
   * @param options The idempotency key `id`, the number of `attempts`, and more.
   */
  <S, Name extends string = string>(
    fold: Fold<S, StoreEvents<Events>>,
    entity: string,
    decide: (
      state: S,
      version: number,
      now: Date,
    ) => Awaitable<CheckedDecision<StoreEvents<Events>, Name>>,
    options?: ExecuteOptions<Events>,
  ): Promise<Executed<S>>
  /**
   * Runs a command on several entities, such as a transfer. It loads the state of each, calls `decide`, and appends all
   * returned events atomically, unless one of the entities has changed meanwhile. That includes those that get no
   * events. After a conflict, it loads and decides again.
   *
   * @param entities A fold and a stream id under each name, as in `{ from: [wallet, a], to: [wallet, b] }`. The folds may
   *   differ. An entity may be named only once.
   * @param decide Receives the states and the versions under those names, and the store's time. It returns events under
   *   any of the names, without `entity`, or nothing. They are stored in that order. If it throws, nothing is appended,
   *   and the call rejects with that error.
   * @param options The idempotency key `id`, the number of `attempts`, and more.
   */
  <Entities extends NamedEntities<Events>, const D extends JointDecision<Events, Entities, D>>(
    entities: Entities,
    decide: JointDecide<Entities, D>,
    options?: ExecuteOptions<Events>,
  ): Promise<ExecutedJointly<StatesOf<Entities>>>
  /**
   * The compiler explains an invalid call by the last overload alone. This one adapts to all kinds of command, so that
   * the error is reported at the argument that is wrong. Valid calls match an earlier one.
   *
   * @param fold The reducer that builds the state, or the named entities, after which the other arguments move up.
   * @param over A stream id, a query, or an array of filters.
   * @param decide Returns the events to append.
   * @param options The idempotency key `id`, the number of `attempts`, and more.
   */
  <
    S,
    Name extends string,
    Over,
    E extends EventType,
    const F extends StoreEvents<Events>['fact'],
    const Entities,
    const D,
  >(
    fold: [Entities] extends [Pairs]
      ? Entities & NamedEntities<Events>
      : 0 extends 1 & Events
        ? Fold<S, E>
        : Fold<S, StoreEvents<Events>> | FoldWithFacts<S, StoreEvents<Events>, F>,
    over: [Entities] extends [Pairs]
      ? JointDecide<
          Entities,
          [D] extends [JointDecision<Events, Entities, D>] ? D : JointDecision<Events, Entities, D>
        >
      : [Over] extends [object]
        ? Query<StoreEvents<Events>> | readonly Filter<StoreEvents<Events>>[]
        : string & Over,
    decide:
      | ((
          state: S,
          version: number,
          now: Date,
        ) => Awaitable<
          CheckedDecision<
            0 extends 1 & Events ? NoInfer<E> : StoreEvents<Events>,
            Name,
            [Over] extends [object] ? 'id' : 'entity' | 'expect' | 'id'
          >
        >)
      | ([Entities] extends [Pairs] ? ExecuteOptions<Events> : never),
    options?: [Over] extends [object]
      ? Omit<ExecuteOptions<Events>, 'unless'>
      : ExecuteOptions<Events>,
  ): Promise<Executed<S>>
}

/** The options of {@link Store.project}. */
export interface ProjectOptions {
  /** Aborting it closes the projection. */
  readonly signal?: AbortSignal | undefined
  /**
   * Rebuilds the state from the remaining events if others have expired or were lost. Without this option, the
   * projection stops with `ERR_HISTORY_HIDDEN`. Default: `false`.
   */
  readonly partial?: boolean | undefined
  /**
   * Called while the projection catches up with the events that were stored when it started. `share` goes from 0 to 1.
   */
  readonly onProgress?:
    | ((progress: { readonly events: number; readonly share: number }) => void)
    | undefined
}

/** The values that a view hands out as they are, or as copies. */
type StateLeaf =
  string | number | bigint | Date | ArrayBufferView | ((...given: never[]) => unknown)

/**
 * A projection's state as callers get it: a live view that is read-only at every depth. An attempt to change it throws
 * `ERR_INVALID_ARGUMENT`. {@link copyState} makes a copy that you can change.
 */
export type ReadonlyState<S> = unknown extends S
  ? S
  : S extends StateLeaf
    ? S
    : S extends ReadonlyMap<infer K, infer V>
      ? ReadonlyMap<K, ReadonlyState<V>>
      : S extends ReadonlySet<infer V>
        ? ReadonlySet<ReadonlyState<V>>
        : { readonly [K in keyof S]: ReadonlyState<S[K]> }

/** The result of {@link copyState}: the opposite of {@link ReadonlyState}. */
export type WritableState<S> = unknown extends S
  ? S
  : S extends StateLeaf
    ? S
    : S extends ReadonlyMap<infer K, infer V>
      ? Map<K, WritableState<V>>
      : S extends ReadonlySet<infer V>
        ? Set<WritableState<V>>
        : { -readonly [K in keyof S]: WritableState<S[K]> }

/**
 * A projection (read model): a state in this process's memory that is updated as events arrive. If `apply` throws, the
 * projection stops, and `state` and `upTo()` throw that error. `problems()` lists it as `PROJECTION_STOPPED`
 * until it is closed or started again.
 */
export interface Projection<S> extends AsyncDisposable {
  /** A read-only view of the current state, which may lag behind the log. */
  readonly state: ReadonlyState<S>
  /** The state includes every matching event up to this position. -1 is the start of the log. */
  readonly position: number
  /**
   * The number of matching events that the projection has skipped since it started in this process: those that cannot be
   * decrypted and, with `partial`, those that expired or were lost before it reached them.
   */
  readonly missed: number
  /** Whether the state included every stored event when the projection last checked the log. */
  readonly live: boolean
  /** Resolves when the projection is closed, or rejects with the error that stopped it. */
  readonly stopped: Promise<void>
  /**
   * Returns the state once it includes every event up to a position. Call it after an append to read your own write.
   *
   * @param target A receipt, the result of a command, or a position. Default: the head at the time of the call.
   * @param options A `signal` that ends the wait. Without a target, they can be the first argument.
   */
  upTo(
    target?: UpToTarget | Required<UpToOptions>,
    options?: UpToOptions,
  ): Promise<ReadonlyState<S>>
  /** Stops the projection, and saves its state if the fold has a name. `state` stays readable. */
  close(): Promise<void>
}
