// The public types of 'tetralog/client'. They repeat the signatures of `Store`, whose declarations need the types of Node.js.
import type {
  AnyEvents,
  AppendOptions,
  EventType,
  Execute,
  Filter,
  FoldAbout,
  FoldOn,
  IgnoredErasure,
  KnownFields,
  Loaded,
  LoadedOver,
  LoadOptions,
  NewEvent,
  OneOrMore,
  Own,
  Picked,
  Query,
  QueryOptions,
  Reading,
  ReadOptions,
  Receipt,
  RecordedEvent,
  SubscribeOptions,
  Subscription,
} from '../types/index.js'
import type { PullConsumers } from './consumers.js'

export interface ClientOptions {
  /** The access token. A function is called when one is first needed, after a refusal, and whenever a subscription reconnects. */
  readonly token?: string | (() => string | PromiseLike<string>) | undefined
  /** How long a call is retried while the server is silent or unavailable. Default: 30000. */
  readonly timeoutMs?: number | undefined
}

/** A store on a server. Its methods take the arguments of those of `Store`, and have the same results and error codes. */
export interface Client<Events extends EventType = AnyEvents> {
  /** Atomically appends one event or a batch. It is stored once, however often the client has to send it. */
  append<E extends EventType = Own<Events>, Name extends string = string>(
    events: OneOrMore<NewEvent<E> & KnownFields<Own<Events>, Name>>,
    options?: AppendOptions,
  ): Promise<Receipt>

  /** Reads one entity's stream, in version order. */
  stream<E extends EventType & Record<IgnoredErasure<Events, E>, unknown> = Own<Events>>(
    entity: string,
    options?: ReadOptions,
  ): Reading<RecordedEvent<E>>

  // `_` is never passed. It keeps calls with type arguments out of the overloads that have it.
  /** Reads the events that match a filter, or one filter of a list. */
  query<const F extends OneOrMore<Filter<Own<Events>>>, _>(
    filter: F,
    options?: QueryOptions,
  ): Query<Picked<Own<Events>, F>>
  /** Reads the events that match a filter, or one filter of a list. Without a filter all events match. */
  query<E extends EventType & Record<IgnoredErasure<Events, E>, unknown> = Own<Events>>(
    filter?: OneOrMore<Filter<E>>,
    options?: QueryOptions,
  ): Query<E>

  /** Returns the newest event of each entity, in the given order, with `undefined` for those that have none. */
  latest<E extends EventType & Record<IgnoredErasure<Events, E>, unknown> = Own<Events>>(
    entities: readonly string[],
  ): Promise<(RecordedEvent<E> | undefined)[]>
  /** Returns the newest event of an entity, or `undefined` if it has none. */
  latest<E extends EventType & Record<IgnoredErasure<Events, E>, unknown> = Own<Events>>(
    entity: string,
  ): Promise<RecordedEvent<E> | undefined>

  /** Yields the stored events that match a query, and then new ones. It reconnects without a gap or a duplicate. */
  subscribe<E extends EventType = Own<Events>>(
    query: Query<E>,
    options?: SubscribeOptions,
  ): Subscription<E>
  /** The same for a filter, or a list of filters. */
  subscribe<const F extends OneOrMore<Filter<Own<Events>>>, _>(
    filter: F,
    options?: SubscribeOptions,
  ): Subscription<Picked<Own<Events>, F>>
  /** The same with a type argument. Without a filter all events match. */
  subscribe<E extends EventType & Record<IgnoredErasure<Events, E>, unknown> = Own<Events>>(
    filter?: OneOrMore<Filter<E>>,
    options?: SubscribeOptions,
  ): Subscription<E>

  /**
   * Folds all events of an entity, without snapshots.
   *
   * @throws {TetralogError} ERR_HISTORY_HIDDEN if events have expired, unless `partial` is set; ERR_KEY if one is encrypted, unless
   * the fold has `decrypt: false`.
   */
  load<S, const F extends Own<Events>['fact'], _>(
    fold: FoldAbout<S, Own<Events>, F>,
    entity: string,
    options?: LoadOptions,
  ): Promise<Loaded<S>>
  /** Folds all events that match, in the same way. */
  load<S, const F extends Own<Events>['fact'], _>(
    fold: FoldAbout<S, Own<Events>, F>,
    over: Query<Own<Events>> | readonly Filter<Own<Events>>[],
    options?: LoadOptions,
  ): Promise<LoadedOver<S>>
  /** Folds all events of an entity, without snapshots. */
  load<S, E extends EventType = Own<Events>>(
    fold: FoldOn<Events, S, E>,
    entity: string,
    options?: LoadOptions,
  ): Promise<Loaded<S>>
  /** Folds all events that match, in the same way. */
  load<S, E extends EventType = Own<Events>>(
    fold: FoldOn<Events, S, E>,
    over: Query<E> | readonly Filter<NoInfer<E>>[],
    options?: LoadOptions,
  ): Promise<LoadedOver<S>>

  /** Loads a state, decides, and appends if nothing has changed meanwhile. With an `id`, a `Store` recognises the command too. */
  readonly execute: Execute<Events>

  /** Pull consumers. */
  readonly consumers: PullConsumers<Events>
}
