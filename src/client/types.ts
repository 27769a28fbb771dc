// The public types of 'tetralog/client'. They repeat the signatures of `Store`, whose declarations need the types of Node.js.
import type {
  AnyEvents,
  AppendOptions,
  ClearFieldCheck,
  ConditionCheck,
  ErasureCheck,
  EventType,
  Execute,
  Filter,
  FilterCheck,
  FoldWithFacts,
  Loaded,
  LoadedOver,
  LoadOptions,
  MatchingEvents,
  NewEvent,
  OneOrMore,
  Query,
  QueryOptions,
  Reading,
  ReadOptions,
  Receipt,
  RecordedEvent,
  StoreEvents,
  StoreFold,
  SubscribeOptions,
  Subscription,
} from '../types/index.js'
import type { PullConsumers } from './consumers.js'

/** The options of {@link connect}. */
export interface ClientOptions {
  /**
   * The access token, or a function that returns that of the current user. The function is called once for each call,
   * after the server has rejected a token, and whenever a subscription reconnects. It should cache its token.
   *
   * A call or subscription that would have to continue with other limits, or a write or subscription with another
   * user's token, fails with ERR_FORBIDDEN.
   */
  readonly token?: string | (() => string | PromiseLike<string>) | undefined
  /**
   * How long a call is retried while the server is unreachable, silent or overloaded, in milliseconds. With several
   * addresses, one attempt may take an equal share of this time, and a large append must be uploaded within that share.
   * Default: 30000.
   */
  readonly timeoutMs?: number | undefined
}

/** The option with which a client, which has no keys, reads the clear fields of encrypted events. */
export interface DecryptOption {
  /**
   * With `false`, an encrypted event looks erased: its `payload` has only the fields that are in the clear. Otherwise,
   * reading that `payload` throws ERR_KEY.
   */
  readonly decrypt?: boolean | undefined
}

/**
 * A store on a server, as {@link connect} returns it. Its methods have the same arguments, results and error codes as
 * those of `Store`, with these differences:
 *
 * - Each call is a separate HTTP request, so concurrent appends to different entities may be stored in any order.
 * - The server validates most arguments. An invalid argument of a read therefore rejects when you consume the read.
 * - There are no snapshots, no upcasting and no encryption. Reading an encrypted payload throws ERR_KEY.
 * - A call rejects with ERR_UNREACHABLE if the server cannot be reached within `timeoutMs`.
 *
 * @typeParam Events The union of the store's event types.
 * @typeParam Reads The options that its reads take beyond those of a `Store`.
 */
export interface Client<Events extends EventType = AnyEvents, Reads = unknown> {
  /**
   * Appends one event, or a batch of events atomically. They are stored once, however often the client has to send
   * them.
   *
   * @param events The events. They cannot have `encrypt`.
   * @param options The expected version, conditions, durability and abort signal. A client refuses `transaction`.
   * @returns The receipt, with the positions and versions of the events.
   * @throws {TetralogError} The errors of `Store.append()`, and ERR_UNREACHABLE. If `written` is `'unknown'`, the
   *   events may have been stored. You can then repeat the call safely only if they have an `id`.
   */
  append<
    E extends EventType = StoreEvents<Events>,
    Name extends string = string,
    Star extends string | 0 = never,
    Key extends PropertyKey = never,
  >(
    events: OneOrMore<NewEvent<E> & ClearFieldCheck<StoreEvents<Events>, Name>>,
    options?: AppendOptions<Events> & ConditionCheck<Star, Key>,
  ): Promise<Receipt>

  /**
   * Reads the events of one entity, in version order. After a broken connection, the read resumes where it was.
   *
   * @param entity The name of the stream.
   * @param options The range of versions, the limit and the direction.
   */
  stream<E extends EventType & Record<ErasureCheck<Events, E>, unknown> = StoreEvents<Events>>(
    entity: string,
    options?: ReadOptions & Reads,
  ): Reading<RecordedEvent<E>>

  // The type parameter `_` is never passed. It makes calls with one type argument skip the overloads that have it.
  /**
   * Reads the events that match a filter, or any filter of a list. The filter narrows the type of the events.
   *
   * @param filter One filter or several.
   * @param options The range of positions, the limit and the order.
   */
  query<
    const F extends OneOrMore<Filter<StoreEvents<Events>>>,
    _,
    Star extends string | 0 = never,
    Key extends PropertyKey = never,
  >(
    filter: F & FilterCheck<Star, Key>,
    options?: QueryOptions & Reads,
  ): Query<MatchingEvents<StoreEvents<Events>, F>>
  /** Reads the events that match, with the event type that you pass. Without a filter, all events match. */
  query<
    E extends EventType & Record<ErasureCheck<Events, E>, unknown> = StoreEvents<Events>,
    Star extends string | 0 = never,
    Key extends PropertyKey = never,
  >(
    filter?: OneOrMore<Filter<E>> & FilterCheck<Star, Key>,
    options?: QueryOptions & Reads,
  ): Query<E>

  /**
   * Returns the newest event of each entity, in the order of the list, with `undefined` for an entity without events.
   */
  latest<E extends EventType & Record<ErasureCheck<Events, E>, unknown> = StoreEvents<Events>>(
    entities: readonly string[],
  ): Promise<(RecordedEvent<E> | undefined)[]>
  /** Returns the newest event of an entity, or `undefined` if it has none. */
  latest<E extends EventType & Record<ErasureCheck<Events, E>, unknown> = StoreEvents<Events>>(
    entity: string,
  ): Promise<RecordedEvent<E> | undefined>

  /**
   * Yields the stored events that match a query, and then new ones as they are appended.
   *
   * Once it has connected, a subscription never gives up during an outage, and resumes without gaps or duplicates. Its
   * `checkpoint` is available after the first batch, and its `unref()` does nothing.
   *
   * @param query A query without a start, limit, order or signal.
   * @param options Where to start, and an abort signal.
   */
  subscribe<E extends EventType = StoreEvents<Events>>(
    query: Query<E>,
    options?: SubscribeOptions & Reads,
  ): Subscription<E>
  /**
   * Subscribes to the events that match a filter, or any filter of a list. The filter narrows the type of the events.
   */
  subscribe<
    const F extends OneOrMore<Filter<StoreEvents<Events>>>,
    _,
    Star extends string | 0 = never,
    Key extends PropertyKey = never,
  >(
    filter: F & FilterCheck<Star, Key>,
    options?: SubscribeOptions & Reads,
  ): Subscription<MatchingEvents<StoreEvents<Events>, F>>
  /** Subscribes with the event type that you pass. Without a filter, all events match. */
  subscribe<
    E extends EventType & Record<ErasureCheck<Events, E>, unknown> = StoreEvents<Events>,
    Star extends string | 0 = never,
    Key extends PropertyKey = never,
  >(
    filter?: OneOrMore<Filter<E>> & FilterCheck<Star, Key>,
    options?: SubscribeOptions & Reads,
  ): Subscription<E>

  /**
   * Computes an entity's state by applying its events to a fold. The client has no snapshots, so each call reads all
   * the events that the fold needs.
   *
   * @param fold The initial state, and the function that applies an event.
   * @param entity The name of the stream.
   * @param options `asOf` loads an earlier state, and `partial` accepts a history with expired events.
   * @throws {TetralogError} ERR_HISTORY_HIDDEN if events that the fold needs have expired, unless `partial` is set.
   *   ERR_KEY if an event is encrypted, unless the fold has `decrypt: false`.
   */
  load<S, const F extends StoreEvents<Events>['fact'], _>(
    fold: FoldWithFacts<S, StoreEvents<Events>, F>,
    entity: string,
    options?: LoadOptions,
  ): Promise<Loaded<S>>
  /**
   * Computes a state from all events that match a query or a list of filters. It fails in the same cases as for an
   * entity.
   */
  load<
    S,
    const F extends StoreEvents<Events>['fact'],
    _,
    Star extends string | 0 = never,
    Key extends PropertyKey = never,
  >(
    fold: FoldWithFacts<S, StoreEvents<Events>, F>,
    over: (Query<StoreEvents<Events>> | readonly Filter<StoreEvents<Events>>[]) &
      FilterCheck<Star, Key>,
    options?: LoadOptions,
  ): Promise<LoadedOver<S>>
  /** Computes an entity's state with a fold that has its own event type. */
  load<S, E extends EventType = StoreEvents<Events>>(
    fold: StoreFold<Events, S, E>,
    entity: string,
    options?: LoadOptions,
  ): Promise<Loaded<S>>
  /** Computes a state over a query or a list of filters, with a fold that has its own event type. */
  load<
    S,
    E extends EventType = StoreEvents<Events>,
    Star extends string | 0 = never,
    Key extends PropertyKey = never,
  >(
    fold: StoreFold<Events, S, E>,
    over: (Query<E> | readonly Filter<NoInfer<E>>[]) & FilterCheck<Star, Key>,
    options?: LoadOptions,
  ): Promise<LoadedOver<S>>

  /**
   * Runs a command: loads a state as `load()` does, calls your decision, and appends its events if nothing has changed
   * meanwhile. After a conflict, it waits for a random time and decides again, up to `attempts` times in all.
   *
   * If you pass an `id`, a repeated command is recognised even if another client or a `Store` executed it, provided
   * that their tokens have the same limits.
   */
  execute: Execute<Events>

  /**
   * Creates pull consumers, receives and settles their events, reads their status, and manages dead letters. A consumer's
   * name becomes part of a URL, so it cannot be `.` or `..`.
   */
  readonly consumers: PullConsumers<Events>
}
