// A store, and all that it can do:
//
// - open, close and repair it; subscribe; load states, execute commands and project; consume; keep `meta` and
//   `snapshots`: the class `Store` in this file
// - append, read single events, streams, queries and entities; verify, sync and stats: `EventLog` in event-log.ts
// - back up, export and import; delete, redact and undelete; retention and compaction: `KeptLog` in kept-log.ts
//
// Store extends KeptLog, which extends EventLog.

import { inspect } from 'node:util'
import { strictMethods } from './base/validate/arity.js'
import { connectOptions } from './open/connect-options.js'
import { directoryOf } from './base/validate/directory.js'
import { serveOptions } from './open/serve-options.js'
import { memoryOptions, repairOptions, storeOptions } from './open/options.js'
import { consume } from './features/consumers/consume.js'
import { consumersOf } from './features/consumers/consumers.js'
import { invalidArgument } from './base/errors.js'
import { EventLog, partsOf } from './event-log.js'
import { executeOn } from './features/folds/execute.js'
import { load } from './features/folds/load.js'
import { project } from './features/folds/projection.js'
import { subscribe } from './log/subscribe/subscription.js'
import { type Inspecting, shown } from './log/read/inspection.js'
import { KeptLog } from './kept-log.js'
import { closeStore } from './log/close.js'
import { openMemory } from './open/embedded.js'
import type { OpenStore } from './log/context.js'
import { openPath } from './open/path.js'
import { repair } from './open/repair.js'
import { connectTo } from './open/connected.js'
import { serve } from './open/serve.js'
import { metaOf } from './log/state/meta.js'
import { snapshotsOf } from './features/snapshots/snapshots.js'
import type {
  AnyEvents,
  Connection,
  ConnectOptions,
  Consumer,
  ConsumerOptions,
  Consumers,
  Delivery,
  EventsOf,
  EventType,
  Execute,
  Filter,
  Fold,
  FoldAbout,
  Loaded,
  LoadedOver,
  LoadOptions,
  MemoryOptions,
  Meta,
  OneOrMore,
  Own,
  Picked,
  Projection,
  ProjectOptions,
  Query,
  RecordedEvent,
  RepairOptions,
  RepairReport,
  Schemas,
  ServeOptions,
  Serving,
  Snapshots,
  StoreOptions,
  SubscribeOptions,
  Subscription,
} from './types/index.js'

// Keeps the constructor private at run time too.
const INTERNAL = Symbol('internal')

/** Makes the store of its parts, for commands and threads that open it in their own way. */
export let storeOf: (open: OpenStore) => Store

/**
 * An event store: one log, and an index for each of an event's four coordinates.
 *
 * @example
 * ```ts
 * import { Store } from 'tetralog'
 *
 * const store = await Store.open('./data')
 * await store.append({ entity: 'order:1', fact: 'placed', payload: { total: 3 } })
 * for await (const event of store.stream('order:1')) console.log(event.fact, event.payload)
 * await store.close()
 * ```
 */
export class Store<Events extends EventType = AnyEvents>
  extends KeptLog<Events>
  implements AsyncDisposable
{
  /** Small durable values of the application, by name. */
  readonly meta: Meta
  /** Saved states of entities. */
  readonly snapshots: Snapshots
  #closing: Promise<void> | undefined

  static {
    storeOf = (open) => new Store(INTERNAL, open)
  }

  private constructor(internal: symbol, open: OpenStore) {
    if (internal !== INTERNAL) {
      throw invalidArgument('new Store()', 'is not how stores are made: use Store.open(path)')
    }
    super(open)
    this.meta = strictMethods(metaOf(open))
    this.snapshots = strictMethods(snapshotsOf(open))
  }

  /**
   * Opens the store in a directory, or makes one there.
   *
   * A store has one writer at a time. With `readOnly: true` any number of openers follow it, in any process. With
   * `shared: true` any number of processes and threads write it. With a `journal` it is one of several nodes.
   *
   * @param path The directory, as a path or a `file:` URL.
   * @param options How durable appends are, whether to open for reading only, schemas for payloads, and others.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * await using store = await Store.open('./data', { durability: 'interval' })
   * console.log(await store.head()) // -1 in a new store
   * ```
   * @throws {TetralogError} ERR_LOCKED if another writer has it open; ERR_FORMAT if the directory
   * holds something else; ERR_JOURNAL, ERR_IO, ERR_DISK_FULL; ERR_INVALID_ARGUMENT.
   */
  // `_` is never given. It keeps calls with one type argument out of this overload.
  static open<S extends Schemas, _>(
    path: string | URL,
    options: StoreOptions & { readonly schemas: S },
  ): Promise<Store<EventsOf<S>>>
  /**
   * Opens the store in a directory, or makes one there. `Events` are the types of its events.
   *
   * @param path The directory, as a path or a `file:` URL.
   * @param options How durable appends are, whether to open for reading only, schemas for payloads, and others.
   */
  static open<Events extends EventType = AnyEvents>(
    path: string | URL,
    options?: StoreOptions,
  ): Promise<Store<Events>>
  static async open<Events extends EventType>(
    path: string | URL,
    options?: StoreOptions,
  ): Promise<Store<Events>> {
    return new Store<Events>(INTERNAL, await openPath(directoryOf(path), storeOptions(options)))
  }

  /**
   * Connects to a server, and gives its store. It is used as any other one, and goes on by itself after a lost connection.
   *
   * @param url The server's address, as `http://localhost:2113`, or those of some nodes of a cluster.
   * @param options A token, the certificate that the server's is signed with, and schemas for payloads.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * await using served = await Store.memory()
   * const { url } = await served.serve({ port: 0 })
   * await using store = await Store.connect(url)
   * await store.append({ entity: 'order:1', fact: 'placed' })
   * console.log(await served.head()) // 0
   * ```
   * @throws {TetralogError} ERR_UNREACHABLE if nobody answers; ERR_FORBIDDEN, ERR_OVERLOADED, ERR_INVALID_ARGUMENT.
   */
  static connect<S extends Schemas, _>(
    url: OneOrMore<string | URL>,
    options: ConnectOptions & { readonly schemas: S },
  ): Promise<Store<EventsOf<S>>>
  /**
   * Connects to a server, and gives its store. `Events` are the types of its events.
   *
   * @param url The server's address, as `http://localhost:2113`, or those of some nodes of a cluster.
   * @param options A token, and the certificate that the server's is signed with.
   */
  static connect<Events extends EventType = AnyEvents>(
    url: OneOrMore<string | URL>,
    options?: ConnectOptions,
  ): Promise<Store<Events>>
  static async connect<Events extends EventType>(
    url: OneOrMore<string | URL>,
    options?: ConnectOptions,
  ): Promise<Store<Events>> {
    return new Store<Events>(INTERNAL, await connectTo(connectOptions(url, options)))
  }

  /**
   * Makes a store in memory, which is gone when it is closed. It is the same engine over another
   * file system, so it behaves like one on disk.
   *
   * @param options The time of the store, schemas for payloads, and limits.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const store = await Store.memory()
   * await store.append({ entity: 'order:1', fact: 'placed' })
   * await store.close()
   * ```
   */
  static memory<S extends Schemas, _>(
    options: MemoryOptions & { readonly schemas: S },
  ): Promise<Store<EventsOf<S>>>
  /**
   * Makes a store in memory, which is gone when it is closed. `Events` are the types of its events.
   *
   * @param options The time of the store, and limits.
   */
  static memory<Events extends EventType = AnyEvents>(
    options?: MemoryOptions,
  ): Promise<Store<Events>>
  static async memory<Events extends EventType>(options?: MemoryOptions): Promise<Store<Events>> {
    return new Store<Events>(INTERNAL, await openMemory(memoryOptions(options)))
  }

  /**
   * Repairs a damaged store that nobody has open. With `dryRun` it only reports what that would do and lose.
   *
   * Bytes that have changed are corrected where checksums prove the original, and a lost manifest or seal is written
   * again; neither loses anything. Where bytes are gone, every intact event is kept at its position, and stubs stand for
   * the lost ones. The report names them, and states that need them are refused. A damaged end is cut off.
   * Files that change are kept as they were, in `damaged/` of the store's directory. The result is verified before
   * anything is changed.
   *
   * @param path The directory, as a path or a `file:` URL.
   * @param options With `dryRun` nothing is changed. With `cut` the log ends at the first damage that cannot be corrected.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const store = await Store.open('./data')
   * await store.close()
   * const plan = await Store.repair('./data', { dryRun: true })
   * console.log(plan.damage.length, plan.lost.events) // 0 0: nothing to do
   * ```
   * @throws {TetralogError} ERR_LOCKED if a writer has it open; ERR_FORMAT if it is of a newer
   * version; ERR_CORRUPT if too little is left; ERR_IO, ERR_DISK_FULL; ERR_INVALID_ARGUMENT.
   */
  static async repair(path: string | URL, options?: RepairOptions): Promise<RepairReport> {
    return await repair(directoryOf(path), repairOptions(options))
  }

  /**
   * Follows the log: gives the events that match, first those that are stored, then each one soon after it is stored.
   * Takes what `query()` takes, or a query without a window.
   *
   * @param query Which events: a filter, several of which one must match, or a query without a window. Default: all.
   * @param options Where to begin, and a signal that ends it.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const store = await Store.memory()
   * await store.append({ entity: 'order:1', fact: 'placed' })
   * for await (const event of store.subscribe({ fact: 'placed' })) {
   *   console.log(event.entity, event.checkpoint)
   *   break
   * }
   * await store.close()
   * ```
   * @throws {TetralogError} ERR_INVALID_ARGUMENT, at the call. The loop throws ERR_POSITION_AHEAD and
   * ERR_CHECKPOINT_DIVERGED if the log does not have the place to begin after.
   */
  subscribe<E extends EventType = Own<Events>>(
    query: Query<E>,
    options?: SubscribeOptions,
  ): Subscription<E>
  /**
   * Follows the log: gives the events that match, first those that are stored, then each one soon after it is stored.
   *
   * @param filter Which events: a filter, several of which one must match, or a query without a window. Default: all.
   * @param options Where to begin, and a signal that ends it.
   */
  // `_` is never given. It keeps calls with one type argument out of this overload.
  subscribe<const F extends OneOrMore<Filter<Own<Events>>>, _>(
    filter: F,
    options?: SubscribeOptions,
  ): Subscription<Picked<Own<Events>, F>>
  /**
   * Follows the log: gives the events that match, first those that are stored, then each one soon after it is stored.
   *
   * @param filter Which events: a filter, several of which one must match, or a query without a window. Default: all.
   * @param options Where to begin, and a signal that ends it.
   */
  subscribe<E extends EventType = Own<Events>>(
    filter?: OneOrMore<Filter<E>>,
    options?: SubscribeOptions,
  ): Subscription<E>
  subscribe<E extends EventType>(
    match?: Query<E> | OneOrMore<Filter<E>>,
    options?: SubscribeOptions,
  ): Subscription<E> {
    return subscribe<E>(partsOf(this, 'subscribe').session, match, options)
  }

  /**
   * Loads the state that a fold makes of the events of an entity, or of all events that match a query or filters.
   *
   * @param fold Makes the state of the events.
   * @param entity Its name, taken literally.
   * @param options `asOf` loads an earlier state.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const store = await Store.memory()
   * await store.append({ entity: 'user:1', fact: 'registered', payload: { email: 'a@b.c' } })
   * const count = { initial: () => 0, apply: (count: number) => count + 1 }
   * console.log(await store.load(count, 'user:1')) // { state: 1, version: 0 }
   * const { state, unless } = await store.load(count, [{ fact: 'registered' }])
   * await store.append({ entity: 'user:2', fact: 'registered' }, { unless }) // fails if somebody registers meanwhile
   * console.log(state) // 1
   * await store.close()
   * ```
   */
  // `_` is never given. It keeps calls with type arguments out of these overloads.
  load<S, const F extends Own<Events>['fact'], _>(
    fold: FoldAbout<S, Own<Events>, F>,
    entity: string,
    options?: LoadOptions,
  ): Promise<Loaded<S>>
  /**
   * Loads the state that a fold makes of all events that match. Pass `unless` to an append that rests on it.
   *
   * @param fold Makes the state of the events.
   * @param over Which events: a query, or a list of filters.
   * @param options `asOf` loads an earlier state.
   */
  load<S, const F extends Own<Events>['fact'], _>(
    fold: FoldAbout<S, Own<Events>, F>,
    over: Query<Own<Events>> | readonly Filter<Own<Events>>[],
    options?: LoadOptions,
  ): Promise<LoadedOver<S>>
  /**
   * Loads the state that a fold makes of the events of an entity.
   *
   * @param fold Makes the state of the events.
   * @param entity Its name, taken literally.
   * @param options `asOf` loads an earlier state.
   */
  load<S, E extends EventType = Own<Events>>(
    fold: Fold<S, E>,
    entity: string,
    options?: LoadOptions,
  ): Promise<Loaded<S>>
  /**
   * Loads the state that a fold makes of all events that match. Pass `unless` to an append that rests on it.
   *
   * @param fold Makes the state of the events.
   * @param over Which events: a query, or a list of filters.
   * @param options `asOf` loads an earlier state.
   */
  load<S, E extends EventType = Own<Events>>(
    fold: Fold<S, E>,
    over: Query<E> | readonly Filter<NoInfer<E>>[],
    options?: LoadOptions,
  ): Promise<LoadedOver<S>>
  async load(
    fold: unknown,
    over: unknown,
    options?: LoadOptions,
  ): Promise<Loaded<unknown> | LoadedOver<unknown>> {
    return await load(partsOf(this, 'load'), fold as Fold<unknown>, over, options)
  }

  /**
   * Decides what happens to an entity, from its state, and appends it if nothing has changed meanwhile; otherwise decides
   * again. Also decides over all events that match a query or filters.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const store = await Store.memory()
   * const count = { initial: () => 0, apply: (count: number) => count + 1 }
   * const { state } = await store.execute(count, 'seat:12A', (count) => {
   *   if (count > 0) throw new Error('taken')
   *   return { fact: 'reserved', payload: { by: 'ada' } }
   * })
   * console.log(state) // 1
   * await store.close()
   * ```
   * @throws {TetralogError} What `append` throws, and what `decide` throws.
   */
  get execute(): Execute<Events> {
    return executeOn(partsOf(this, 'execute'))
  }

  /**
   * Keeps a state up to date in this process, from all events or those that match. `upTo()` gives it with everything that
   * is stored at the call.
   *
   * @param fold Makes the state of the events.
   * @param over Which events: a filter, several of which one must match, or a query without a window. Default: all.
   * @param options A signal that closes it, and a listener for the progress at the beginning.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const store = await Store.memory<{ fact: 'placed'; payload: { cents: number } }>()
   * const revenue = store.project(
   *   { initial: () => ({ cents: 0 }), apply: (sum, event) => void (sum.cents += event.payload.cents) },
   *   { fact: 'placed' },
   * )
   * await store.append({ entity: 'order:1', fact: 'placed', payload: { cents: 300 } })
   * console.log(await revenue.upTo()) // { cents: 300 }
   * await store.close()
   * ```
   * @throws {TetralogError} ERR_INVALID_ARGUMENT, at the call.
   */
  // `_` is never given. It keeps calls with type arguments out of this overload.
  project<S, const F extends Own<Events>['fact'], _>(
    fold: FoldAbout<S, Own<Events>, F>,
    over?: Query<Own<Events>> | OneOrMore<Filter<Own<Events>>>,
    options?: ProjectOptions,
  ): Projection<S>
  /**
   * Keeps a state up to date in this process, from all events or those that match.
   *
   * @param fold Makes the state of the events.
   * @param over Which events: a filter, several of which one must match, or a query without a window. Default: all.
   * @param options A signal that closes it, and a listener for the progress at the beginning.
   */
  project<S, E extends EventType = Own<Events>>(
    fold: Fold<S, E>,
    over?: Query<E> | OneOrMore<Filter<NoInfer<E>>>,
    options?: ProjectOptions,
  ): Projection<S>
  project(fold: unknown, over?: unknown, options?: ProjectOptions): Projection<unknown> {
    return project(partsOf(this, 'project'), fold as Fold<unknown>, over, options)
  }

  /**
   * Starts a consumer: a job that is done for each event that matches, at least once, with a place that the store
   * remembers. It begins where the consumer of this name has stopped. The events of an entity are handled one after the
   * other; what fails is tried again.
   *
   * @param name Names the place that the store remembers.
   * @param query Which events: a filter, several of which one must match, or a query without a window.
   * @param handler Does the job for one event. What it throws is tried again.
   * @param options The order, the number of events side by side, attempts, and what is done when they are used up.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const store = await Store.memory()
   * const mails = await store.consume('mails', { fact: 'placed' }, async (event, { append }) => {
   *   console.log(`thank you for ${event.entity}`)
   *   await append({ entity: event.entity, fact: 'thanked' }) // once, however often the handler runs
   * })
   * await store.append({ entity: 'order:1', fact: 'placed' })
   * await mails.upTo()
   * await store.close()
   * ```
   * @throws {TetralogError} ERR_CONSUMER_RUNNING if one of this name runs; ERR_READ_ONLY; ERR_STATE_LOST if its place
   * may be lost: `consumers.reset()` says where to go on; ERR_INVALID_ARGUMENT.
   */
  consume<E extends EventType = Own<Events>>(
    name: string,
    query: Query<E>,
    handler: (event: RecordedEvent<E>, delivery: Delivery<Events>) => unknown,
    options?: ConsumerOptions,
  ): Promise<Consumer>
  /**
   * Starts a consumer: a job that is done for each event that matches, at least once, with a place that the store
   * remembers.
   *
   * @param name Names the place that the store remembers.
   * @param filter Which events: a filter, several of which one must match, or a query without a window.
   * @param handler Does the job for one event. What it throws is tried again.
   * @param options The order, the number of events side by side, attempts, and what is done when they are used up.
   */
  consume<const F extends OneOrMore<Filter<Own<Events>>>, _>(
    name: string,
    filter: F,
    handler: (event: RecordedEvent<Picked<Own<Events>, F>>, delivery: Delivery<Events>) => unknown,
    options?: ConsumerOptions,
  ): Promise<Consumer>
  /**
   * Starts a consumer: a job that is done for each event that matches, at least once, with a place that the store
   * remembers.
   *
   * @param name Names the place that the store remembers.
   * @param filter Which events: a filter, several of which one must match, or a query without a window.
   * @param handler Does the job for one event. What it throws is tried again.
   * @param options The order, the number of events side by side, attempts, and what is done when they are used up.
   */
  consume<E extends EventType = Own<Events>>(
    name: string,
    filter: OneOrMore<Filter<E>>,
    handler: (event: RecordedEvent<E>, delivery: Delivery<Events>) => unknown,
    options?: ConsumerOptions,
  ): Promise<Consumer>
  async consume(
    name: string,
    match: unknown,
    handler: unknown,
    options?: ConsumerOptions,
  ): Promise<Consumer> {
    return await consume(partsOf(this, 'consume'), name, match, handler, options)
  }

  /** The state of the connection, for a store of `Store.connect()`. Undefined for all others. */
  get connection(): Connection | undefined {
    return partsOf(this, 'connection').connection?.()
  }

  /** The consumers of the store, running or not: their places, and what is parked. */
  get consumers(): Consumers {
    return strictMethods(consumersOf(partsOf(this, 'consumers')))
  }

  /**
   * Serves the store on one port: to `Store.connect()`, over HTTP, to EventfoldDB's clients, and as a page for people. The
   * server has a thread of its own, keeps the process alive, and ends with the store.
   *
   * @param options The address, TLS and tokens. Default: port 2113 of this machine alone.
   * @throws {TetralogError} ERR_IO if a file cannot be read; ERR_INVALID_ARGUMENT, also if the port is taken.
   */
  async serve(options?: ServeOptions): Promise<Serving> {
    const { serving } = await serve(partsOf(this, 'serve'), serveOptions(options))
    return strictMethods(serving)
  }

  /**
   * Lets pending appends finish, ends open reads with ERR_CLOSED, and frees the directory. Events
   * that were read stay valid. A second call gives the same promise.
   */
  close(): Promise<void> {
    const open = partsOf(this, 'close')
    this.#closing ??= closeStore(open)
    return this.#closing
  }

  /** Closes the store, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  /** Shows the store as `console.log` does. */
  [inspect.custom](...inspecting: Inspecting): string {
    const fieldsOf = (): object => {
      const { session, info, path } = partsOf(this, 'inspect')
      const { id, readOnly, damage } = info
      const found = damage.length > 0 ? damage : undefined
      return {
        id,
        path: path ?? (session.isRemote ? '(server)' : '(memory)'),
        readOnly,
        closed: session.closed,
        damage: found,
      }
    }
    return shown('Store', fieldsOf, inspecting)
  }
}

for (const target of [Store, Store.prototype, KeptLog.prototype, EventLog.prototype])
  strictMethods(target)
