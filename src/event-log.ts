// Properties, appends and reads of the log. The methods check their arguments, and leave the work to the folders beside it.
import { entityName, entityNames } from './base/validate/entity-name.js'
import { checkFilters, EVERYTHING } from './log/read/filter.js'
import { integer } from './base/validate/options.js'
import { nameOptions, verifyOptions } from './open/options.js'
import { queryWindow, readWindow } from './log/read/window.js'
import { fromNative, invalidArgument } from './base/errors.js'
import { withCallerStack } from './base/rejection.js'
import { syncStore } from './log/close.js'
import { readStats } from './log/info.js'
import type { OpenStore } from './log/context.js'
import { allReading, nameReading, streamReading } from './log/read/plain-readings.js'
import { LogQuery } from './log/read/query.js'
import {
  readEachLatest,
  readEvent,
  readHead,
  readLatest,
  readVersion,
} from './log/read/single-events.js'
import { verify } from './log/read/verify.js'
import type {
  AppendOptions,
  Damage,
  EntityInfo,
  EventType,
  FactInfo,
  Filter,
  NameOptions,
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
  Recovery,
  ScopeInfo,
  StoreStats,
  TagInfo,
  VerifyOptions,
  VerifyReport,
} from './types/index.js'

/** Gives the parts of a store. Throws if a method was taken off it, as by `const { append } = store`. */
export let partsOf: (store: unknown, method: string) => OpenStore

/** The log of a store: one sequence of events, and an index for each of an event's four coordinates. */
export class EventLog<Events extends EventType> {
  readonly #open: OpenStore

  static {
    partsOf = EventLog.#of
  }

  protected constructor(open: OpenStore) {
    this.#open = open
  }

  /** A UUID made with the store. Keep it beside every checkpoint. */
  get id(): string {
    return this.#open.info.id
  }

  /** Whether the store refuses appends, because it was opened so or is damaged. */
  get readOnly(): boolean {
    return this.#open.info.readOnly
  }

  /** The damage found when opening or since. Empty in a healthy store. */
  get damage(): readonly Damage[] {
    return this.#open.info.damage
  }

  /** A report of the work that opening had to do. */
  get recovery(): Recovery {
    return this.#open.info.recovery
  }

  /**
   * Appends one event or a batch, all or nothing. Resolves when it is as durable as the store's
   * `durability` says. Appends settle in the order of the calls.
   *
   * Up to 32 events are copied before the call returns, if no payload has more than a MiB. They may be changed then.
   * Larger appends may be copied over several turns of the event loop, so that none of them takes long. Their events,
   * and the bytes in them, must stay as they are until the append settles. (The list may change.)
   *
   * An append whose ids are all stored already gets the original receipt, with `duplicate: true`. So after an unknown
   * outcome, append the same ids again.
   *
   * Limits: 65,536 events, 16 MiB a payload (`maxPayloadBytes`), 64 MiB altogether.
   *
   * @param events One event or a list of them. Each needs an entity and a fact.
   * @param options `expect` and `unless` say when it is refused, `durability` when it resolves.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const store = await Store.memory()
   * const receipt = await store.append(
   *   [
   *     { entity: 'order:1', fact: 'placed', scope: 'org:acme', payload: { total: 3 } },
   *     { entity: 'order:1', fact: 'paid' },
   *   ],
   *   { expect: 'none' },
   * )
   * console.log(receipt.lastVersion) // 1
   * await store.close()
   * ```
   * @throws {TetralogError} ERR_WRONG_EXPECTED_VERSION, ERR_CONDITION_FAILED, ERR_ID_CONFLICT,
   * ERR_INVALID_ARGUMENT, ERR_LIMIT_EXCEEDED, ERR_OVERLOADED, ERR_READ_ONLY, ERR_DISK_FULL,
   * ERR_POISONED, ERR_CLOSED. `written` says whether it may be stored all the same.
   */
  append<E extends EventType = Own<Events>>(
    events: OneOrMore<NewEvent<E>>,
    options?: AppendOptions,
  ): Promise<Receipt> {
    return EventLog.#answer(this, 'append', ({ session, queue }) => {
      session.refuseIfClosed()
      return queue.append(events, options)
    })
  }

  /**
   * Appends like {@link Store.append}, but blocks the thread until the append is durable. It is for scripts, and for
   * the last moment before a process ends. Earlier appends go before it.
   *
   * @param events One event or a list of them. Each needs an entity and a fact.
   * @param options `expect` and `unless` say when it is refused, `durability` when it resolves.
   */
  appendSync<E extends EventType = Own<Events>>(
    events: OneOrMore<NewEvent<E>>,
    options?: AppendOptions,
  ): Receipt {
    const { session, queue } = EventLog.#of(this, 'appendSync')
    session.refuseIfClosed()
    if (session.catchUp !== undefined) {
      throw invalidArgument(
        'appendSync()',
        'would stop the program until the journal answers: use await append()',
      )
    }
    return queue.appendSync(events, options)
  }

  /**
   * Gives the newest event of each of some entities, in their order, with `undefined` for those that have none. All are of one
   * moment of the log. A store on a server is asked once.
   *
   * @param entities Their names, taken literally; 65,536 at most.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const store = await Store.memory()
   * await store.append({ entity: 'order:1', fact: 'placed' })
   * const [one, two] = await store.latest(['order:1', 'order:2'])
   * console.log(one?.fact, two) // placed undefined
   * await store.close()
   * ```
   */
  latest<E extends EventType = Own<Events>>(
    entities: readonly string[],
  ): Promise<(RecordedEvent<E> | undefined)[]>
  /**
   * Gives the newest event of an entity, or `undefined` if it has none. The name is taken literally, never as a
   * pattern.
   *
   * @param entity Its name.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const store = await Store.memory()
   * console.log(await store.latest('order:1')) // undefined
   * await store.close()
   * ```
   */
  latest<E extends EventType = Own<Events>>(entity: string): Promise<RecordedEvent<E> | undefined>
  latest<E extends EventType>(entity: string | readonly string[]): Promise<unknown> {
    return EventLog.#answer<unknown>(this, 'latest', ({ session }) => {
      const named = entityNames(entity, 'latest')
      return typeof named === 'string'
        ? readLatest<E>(session, named)
        : readEachLatest<E>(session, named)
    })
  }

  /**
   * Gives the event at a position, or `undefined` past the newest event.
   *
   * @param position Its place in the log, from 0.
   */
  event<E extends EventType = Own<Events>>(
    position: number,
  ): Promise<RecordedEvent<E> | undefined> {
    return EventLog.#answer(this, 'event', (open) =>
      readEvent<E>(open.session, integer(position, 'position', 0, Number.MAX_SAFE_INTEGER)),
    )
  }

  /**
   * Gives the version of an entity's newest event, or -1 if it has none.
   *
   * @param entity Its name, taken literally.
   */
  version(entity: string): Promise<number> {
    return EventLog.#answer(this, 'version', (open) =>
      readVersion(open.session, entityName(entity, 'version')),
    )
  }

  /**
   * Whether an entity has events.
   *
   * @param entity Its name, taken literally.
   */
  async exists(entity: string): Promise<boolean> {
    EventLog.#of(this, 'exists')
    return (await this.version(entity)) >= 0
  }

  /** Gives the newest visible position, or -1 if there is none. */
  head(): Promise<number> {
    return EventLog.#answer(this, 'head', (open) => readHead(open.session))
  }

  /**
   * Reads the events of one entity, by version. The name is taken literally, never as a pattern; `from`
   * and `after` are versions. An unknown entity has no events.
   *
   * @param entity Its name.
   * @param options Where to begin, how many events, and in which direction.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const store = await Store.memory()
   * await store.append({ entity: 'order:1', fact: 'placed' })
   * for await (const event of store.stream('order:1', { backwards: true, limit: 10 })) {
   *   console.log(event.version, event.fact)
   * }
   * await store.close()
   * ```
   * @throws {TetralogError} ERR_INVALID_ARGUMENT, at the call.
   */
  stream<E extends EventType = Own<Events>>(
    entity: string,
    options?: ReadOptions,
  ): Reading<RecordedEvent<E>> {
    const { session } = EventLog.#of(this, 'stream')
    return streamReading<E>(session, entityName(entity, 'stream'), readWindow(options))
  }

  /**
   * Reads all events, by position.
   *
   * @param options Where to begin, how many events, and in which direction.
   * @throws {TetralogError} ERR_INVALID_ARGUMENT, at the call.
   */
  all<E extends EventType = Own<Events>>(options?: ReadOptions): Reading<RecordedEvent<E>> {
    return allReading<E>(EventLog.#of(this, 'all').session, readWindow(options))
  }

  /**
   * Reads events by their coordinates. An event must match the filter, or one filter of a list. Without a filter all
   * events match.
   *
   * @param filter Coordinates that an event must have, and members of its payload or metadata.
   * @param options Where to begin, how many events, in which direction and order.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const store = await Store.memory()
   * await store.append({ entity: 'order:1', fact: 'placed', scope: 'org:acme/eng' })
   * const recent = await store
   *   .query({ scope: 'org:acme/*', fact: 'placed' })
   *   .since(new Date(Date.now() - 60_000))
   *   .limit(10)
   *   .toArray()
   * console.log(recent.length) // 1
   * await store.close()
   * ```
   * @throws {TetralogError} ERR_INVALID_ARGUMENT, at the call.
   */
  // `_` is never given. It keeps calls with one type argument out of this overload.
  query<const F extends OneOrMore<Filter<Own<Events>>>, _>(
    filter: F,
    options?: QueryOptions,
  ): Query<Picked<Own<Events>, F>>
  /**
   * Reads events by their coordinates. An event must match the filter, or one filter of a list. Without a filter all
   * events match.
   *
   * @param filter Coordinates that an event must have, and members of its payload or metadata.
   * @param options Where to begin, how many events, in which direction and order.
   */
  query<E extends EventType = Own<Events>>(
    filter?: OneOrMore<Filter<E>>,
    options?: QueryOptions,
  ): Query<E>
  query<E extends EventType>(filter?: OneOrMore<Filter<E>>, options?: QueryOptions): Query<E> {
    const { session } = EventLog.#of(this, 'query')
    const filters = filter === undefined ? EVERYTHING : checkFilters(filter, 'filter')
    const window = queryWindow(options)
    session.refuseIfClosed()
    return new LogQuery<E>(session, filters, window)
  }

  /**
   * Lists the entities that have events, in bytewise order of their names.
   *
   * @param options How the names begin, and a page of them.
   */
  entities(options?: NameOptions): Reading<EntityInfo> {
    const { session } = EventLog.#of(this, 'entities')
    return nameReading(session, 'entity', nameOptions(options), (row): EntityInfo => {
      const { name: entity, events, version, position } = row
      return { entity, events, version, position }
    })
  }

  /**
   * Lists the facts in the store, in bytewise order, each with the number of its events.
   *
   * @param options How the names begin, and a page of them.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const store = await Store.memory()
   * await store.append([
   *   { entity: 'order:1', fact: 'placed' },
   *   { entity: 'order:2', fact: 'placed' },
   * ])
   * console.log(await store.facts().toArray()) // [ { fact: 'placed', events: 2 } ]
   * await store.close()
   * ```
   * @throws {TetralogError} ERR_INVALID_ARGUMENT, at the call. The reading throws ERR_CORRUPT if events are lost, because
   * they would be missing in the numbers.
   */
  facts(options?: NameOptions): Reading<FactInfo> {
    const { session } = EventLog.#of(this, 'facts')
    return nameReading(session, 'fact', nameOptions(options), ({ name: fact, events }) => {
      return { fact, events }
    })
  }

  /**
   * Lists the scopes that events are in, like {@link EventLog.facts}.
   *
   * @param options How the names begin, and a page of them.
   */
  scopes(options?: NameOptions): Reading<ScopeInfo> {
    const { session } = EventLog.#of(this, 'scopes')
    return nameReading(session, 'scope', nameOptions(options), ({ name: scope, events }) => {
      return { scope, events }
    })
  }

  /**
   * Lists the tags that events have, like {@link EventLog.facts}.
   *
   * @param options How the names begin, and a page of them.
   */
  tags(options?: NameOptions): Reading<TagInfo> {
    const { session } = EventLog.#of(this, 'tags')
    return nameReading(session, 'tag', nameOptions(options), ({ name: tag, events }) => {
      return { tag, events }
    })
  }

  /**
   * Reads the whole store again, or one entity, and checks its checksums, digests and links. Damage is reported, not
   * thrown.
   *
   * @param options `entity` verifies only the events of one.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const store = await Store.memory()
   * const report = await store.verify()
   * console.log(report.ok) // true
   * await store.close()
   * ```
   */
  async verify(options?: VerifyOptions): Promise<VerifyReport> {
    return await verify(EventLog.#of(this, 'verify').session, verifyOptions(options))
  }

  /** Gives the present counts and sizes. */
  async stats(): Promise<StoreStats> {
    return await readStats(EventLog.#of(this, 'stats'))
  }

  /** Resolves when every earlier append is on the device, for any durability. */
  async sync(): Promise<void> {
    return await syncStore(EventLog.#of(this, 'sync'))
  }

  /** Gives the parts of a store. Throws if a method was taken off it, as by `const { append } = store`. */
  static #of(store: unknown, method: string): OpenStore {
    if (typeof store === 'object' && store !== null && #open in store) return store.#open
    throw invalidArgument(`${method}()`, `must be called on its store, as store.${method}(…)`)
  }

  /** Turns an error of the call into a rejection. Its stack begins with the caller of the method. */
  static #answer<T>(
    store: unknown,
    method: 'append' | 'latest' | 'event' | 'version' | 'head',
    answer: (open: OpenStore) => Promise<T>,
  ): Promise<T> {
    try {
      return answer(EventLog.#of(store, method))
    } catch (error) {
      return Promise.reject(withCallerStack(fromNative(error), EventLog.prototype[method]))
    }
  }
}
