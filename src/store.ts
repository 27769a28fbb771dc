// The public class. Its methods validate their arguments, and leave the work to the layers below.

import { inspect } from 'node:util'
import { fromNative, invalidArgument } from './base/errors.js'
import { type OpenTarget, PROJECT_INTO } from './base/projection-target.js'
import { withCallerStack } from './base/rejection.js'
import { strictMethods } from './base/validate/arity.js'
import { directoryOf, fileOrStream } from './base/validate/directory.js'
import { entityName, entityNames } from './base/validate/entity-name.js'
import { integer } from './base/validate/options.js'
import { removeNode } from './cluster/removal.js'
import { consume } from './features/consumers/consume.js'
import { consumersOf } from './features/consumers/consumers.js'
import { compactStore } from './features/deletion/compact.js'
import { deleteEvents, redactEvents, undeleteEvents } from './features/deletion/delete.js'
import { deletionReading } from './features/deletion/deletions.js'
import { retentionOf } from './features/deletion/retention.js'
import { acceptVault } from './features/encryption/accept-vault.js'
import { erase, rewrap } from './features/encryption/erase.js'
import { projectInto } from './features/external-projections/projection.js'
import { executeOn } from './features/folds/execute.js'
import { load } from './features/folds/load.js'
import { project } from './features/folds/projection.js'
import { indexesOf } from './features/indexes/indexes.js'
import { lineageOf } from './features/lineage/lineage.js'
import { snapshotsOf } from './features/snapshots/snapshots.js'
import { backUp } from './features/transfer/backup.js'
import { exportEvents } from './features/transfer/export.js'
import { importEvents } from './features/transfer/import.js'
import {
  backupOptions,
  exportOptions,
  importOptions,
  importSource,
} from './features/transfer/options.js'
import { closeStore, syncStore } from './log/close.js'
import type { StoreContext } from './log/context.js'
import { readStats } from './log/info.js'
import { metaOf } from './log/meta.js'
import { proveConsistency, proveEvent, signHead } from './log/proofs/proving.js'
import { verifySince } from './log/proofs/since.js'
import { checkFilters, EVERYTHING } from './log/read/filter.js'
import { type InspectArguments, shown } from './log/read/inspection.js'
import { nameOptions, verifyOptions } from './log/read/options.js'
import { allReading, nameReading, streamReading } from './log/read/plain-readings.js'
import { positionAt } from './log/read/position-at.js'
import { LogQuery } from './log/read/query.js'
import {
  readEachLatest,
  readEvent,
  readHead,
  readLatest,
  readVersionWith,
} from './log/read/single-events.js'
import { checkDate, queryWindow, readWindow } from './log/read/window.js'
import { subscribe } from './log/subscribe/subscription.js'
import { uploadStore } from './log/upload.js'
import { restore } from './open/bucket/restore.js'
import { connectOptions } from './open/connect-options.js'
import { connectTo } from './open/connected.js'
import { openMemory } from './open/embedded.js'
import { openEncrypting, vaultOf } from './open/encryption.js'
import { memoryOptions, repairOptions, storeOptions } from './open/options.js'
import { openPath } from './open/path.js'
import { openWithKeys, protect } from './open/protect.js'
import { repair } from './open/repair.js'
import { serve } from './open/serve.js'
import { serveOptions } from './open/serve-options.js'
import type {
  AcceptedVault,
  AcceptVaultOptions,
  AnyEvents,
  AppendOptions,
  Backup,
  BackupOptions,
  BucketAddress,
  CheckedPersonal,
  Compacted,
  CompactOptions,
  Connection,
  ConnectOptions,
  Consumer,
  ConsumerOptions,
  Consumers,
  Damage,
  Deleted,
  DeleteOptions,
  Deletion,
  Delivered,
  Delivery,
  EncryptionOptions,
  EntityInfo,
  EntityOrMatch,
  Erased,
  EraseOptions,
  EventsOf,
  EventType,
  Execute,
  ExportOptions,
  FactInfo,
  Filter,
  Fold,
  FoldAbout,
  FoldOn,
  IgnoredErasure,
  ImportSource,
  Indexes,
  KnownFields,
  Lineage,
  Loaded,
  LoadedOver,
  LoadOptions,
  MemoryOptions,
  Meta,
  NameOptions,
  NewEvent,
  OneOrMore,
  Own,
  Personal,
  Picked,
  Projection,
  ProjectOptions,
  Protected,
  ProtectOptions,
  Query,
  QueryOptions,
  Reading,
  ReadOptions,
  Receipt,
  RecordedEvent,
  Recovery,
  RedactOptions,
  RepairOptions,
  RepairReport,
  RestoreOptions,
  RestorePoint,
  Retention,
  Schemas,
  ScopeInfo,
  ServeOptions,
  Serving,
  Snapshots,
  StoreOptions,
  StoreStats,
  SubscribeOptions,
  Subscription,
  TagInfo,
  TransferOptions,
  Transferred,
  VerifyOptions,
  VerifyReport,
} from './types/index.js'

// Keeps the constructor private at run time too.
const INTERNAL = Symbol('internal')

/** Creates a store from its context, for commands and threads that open it in their own way. */
export let storeOf: (open: StoreContext) => Store
/** Returns the context of a store, for the server and the commands. `method` is named in the error if it is no store. */
export let contextOf: (store: unknown, method: string) => StoreContext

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
export class Store<Events extends EventType = AnyEvents> implements AsyncDisposable {
  /** A durable key-value store for small values of the application. */
  readonly meta: Meta
  /** Snapshots: saved states of entities. */
  readonly snapshots: Snapshots
  readonly #open: StoreContext
  #retention: Retention | undefined
  #closing: Promise<void> | undefined

  static {
    contextOf = Store.#of
    storeOf = (open) => new Store(INTERNAL, open)
    Object.defineProperty(Store.prototype, PROJECT_INTO, {
      value(this: Store, openTarget: OpenTarget<unknown>, options: unknown) {
        return projectInto(Store.#of(this, 'projectInto'), openTarget, options)
      },
    })
  }

  private constructor(internal: symbol, open: StoreContext) {
    if (internal !== INTERNAL) {
      throw invalidArgument('new Store()', 'is not how stores are made: use Store.open(path)')
    }
    this.#open = open
    this.meta = strictMethods(metaOf(open))
    this.snapshots = strictMethods(snapshotsOf(open))
  }

  /**
   * Opens the store in a directory, or creates one there.
   *
   * A store has one writer at a time. With `readOnly: true`, any number of instances follow it, in any process. With
   * `shared: true`, any number of processes and threads write to it. With a `journal` (replication log), it is a cluster node.
   *
   * @param path The directory, as a path or a `file:` URL.
   * @param options Durability, read-only mode, payload schemas and more.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * await using store = await Store.open('./data', { durability: 'interval' })
   * console.log(await store.head()) // -1 in a new store
   * ```
   * @example
   * Every event of a fact in `encryption.personal` is encrypted. The compiler allows its encrypted fields only after a check of
   * `erased`.
   * ```ts
   * import { generateKey, Store } from 'tetralog'
   * import * as z from 'zod'
   *
   * await using vault = await Store.open('./vault')
   * await using store = await Store.open('./users', {
   *   schemas: { registered: z.object({ email: z.string(), plan: z.string() }) },
   *   encryption: {
   *     keys: generateKey(), // a real program keeps its key, and passes the same one at each start
   *     vault,
   *     personal: { registered: { subject: 'entity', except: ['plan'], searchable: ['email'] } },
   *   },
   * })
   * await store.append({ entity: 'user:1', fact: 'registered', payload: { email: 'ada@example.org', plan: 'pro' } })
   * for await (const event of store.stream('user:1')) {
   *   console.log(event.payload.plan) // pro
   *   if (!event.erased) console.log(event.payload.email) // ada@example.org
   * }
   * ```
   * @throws {TetralogError} ERR_LOCKED if another writer has it open; ERR_FORMAT if the directory
   * holds something else; ERR_KEY, ERR_CORRUPT, ERR_CHECKPOINT_DIVERGED, ERR_JOURNAL, ERR_IO, ERR_DISK_FULL; ERR_INVALID_ARGUMENT.
   */
  // `_` is never passed. It keeps calls with one type argument out of this overload.
  static open<S extends Schemas, _, const P extends Personal = never>(
    path: string | URL,
    options: StoreOptions<CheckedPersonal<P, S>> & { readonly schemas: S },
  ): Promise<Store<EventsOf<S, P>>>
  /**
   * Opens the store in a directory, or creates one there. `Events` is the union of its event types. If the store declares
   * personal data, pass `WithPersonal<Events, typeof personal>`.
   *
   * @param path The directory, as a path or a `file:` URL.
   * @param options Durability, read-only mode, payload schemas and more.
   */
  static open<
    Events extends EventType = AnyEvents,
    S extends Schemas = Schemas,
    const P extends Personal = Personal,
  >(
    path: string | URL,
    options?: StoreOptions<CheckedPersonal<P, S, Events>> & { readonly schemas?: S | undefined },
  ): Promise<Store<Events>>
  static async open<Events extends EventType>(
    path: string | URL,
    options?: StoreOptions<unknown>,
  ): Promise<Store<Events>> {
    const directory = directoryOf(path)
    const opening = openEncrypting(directory, storeOptions(options), Store.#find, (checked) =>
      openWithKeys(directory, checked, (keyed) => openPath(directory, keyed)),
    )
    return new Store<Events>(INTERNAL, await opening)
  }

  /**
   * Connects to a server and returns a remote store. It works like any other store, and reconnects automatically.
   *
   * @param url The server's address, such as `http://localhost:2113`, or the addresses of some cluster nodes.
   * @param options The access token, the CA certificate, and payload schemas.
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
  static connect<S extends Schemas, _, const P extends Personal = never>(
    url: OneOrMore<string | URL>,
    options: ConnectOptions<CheckedPersonal<P, S>> & { readonly schemas: S },
  ): Promise<Store<EventsOf<S, P>>>
  /**
   * Connects to a server and returns a remote store. `Events` is the union of its event types.
   *
   * @param url The server's address, such as `http://localhost:2113`, or the addresses of some cluster nodes.
   * @param options The access token and the CA certificate.
   */
  static connect<
    Events extends EventType = AnyEvents,
    S extends Schemas = Schemas,
    const P extends Personal = Personal,
  >(
    url: OneOrMore<string | URL>,
    options?: ConnectOptions<CheckedPersonal<P, S, Events>> & { readonly schemas?: S | undefined },
  ): Promise<Store<Events>>
  static async connect<Events extends EventType>(
    url: OneOrMore<string | URL>,
    options?: ConnectOptions<unknown>,
  ): Promise<Store<Events>> {
    const opening = openEncrypting(undefined, connectOptions(url, options), Store.#find, connectTo)
    return new Store<Events>(INTERNAL, await opening)
  }

  /**
   * Creates an in-memory store, which is discarded on close. It runs the same engine over another file system, so it behaves
   * like a store on disk.
   *
   * @param options A fake clock, payload schemas, and limits.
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
  static memory<S extends Schemas, _, const P extends Personal = never>(
    options: MemoryOptions<CheckedPersonal<P, S>> & { readonly schemas: S },
  ): Promise<Store<EventsOf<S, P>>>
  /**
   * Creates an in-memory store, which is discarded on close. `Events` is the union of its event types.
   *
   * @param options A fake clock, and limits.
   */
  static memory<
    Events extends EventType = AnyEvents,
    S extends Schemas = Schemas,
    const P extends Personal = Personal,
  >(
    options?: MemoryOptions<CheckedPersonal<P, S, Events>> & { readonly schemas?: S | undefined },
  ): Promise<Store<Events>>
  static async memory<Events extends EventType>(
    options?: MemoryOptions<unknown>,
  ): Promise<Store<Events>> {
    const opening = openEncrypting(undefined, memoryOptions(options), Store.#find, (checked) =>
      openWithKeys(undefined, checked, openMemory),
    )
    return new Store<Events>(INTERNAL, await opening)
  }

  /**
   * Repairs a damaged store that nobody has open. With `dryRun` it only reports what that would do and lose.
   *
   * Changed bytes are corrected where checksums prove the original, and a lost manifest or seal is written again; neither loses
   * anything. Where bytes are gone, every intact event is kept at its position, and stubs replace the lost ones. The report
   * lists them, and loading a state that needs them fails. A damaged tail is truncated. The originals of changed files are kept
   * in `damaged/` in the store's directory. The result is verified before anything is changed.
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
   * version; ERR_CORRUPT if too little is left; ERR_BUCKET if `bucket` fails or has another history; ERR_IO, ERR_DISK_FULL;
   * ERR_INVALID_ARGUMENT.
   */
  static async repair(path: string | URL, options?: RepairOptions): Promise<RepairReport> {
    return await repair(directoryOf(path), repairOptions(options))
  }

  /**
   * Restores a store from its bucket into an empty directory, and verifies it. It only reads the bucket, so the store may still
   * be running. With a bucket as the target, it copies the backup there instead.
   *
   * @param bucket The bucket that has the backup.
   * @param target The directory, as a path or a `file:` URL, or a bucket with an empty prefix.
   * @param options With `asOf` it restores an earlier moment.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const bucket = { url: 'file:restore-bucket' } // or 's3://acme/shop'
   * const store = await Store.open('./original', { bucket })
   * await store.append({ entity: 'order:1', fact: 'placed' })
   * await store.close()
   * console.log((await Store.restore(bucket, './restored')).position) // 0
   * ```
   * @throws {TetralogError} ERR_BUCKET; ERR_INVALID_ARGUMENT, also if the target is not empty or `asOf` is too early; ERR_KEY,
   * ERR_FORMAT, ERR_LOCKED, ERR_IO, ERR_DISK_FULL.
   */
  static async restore(
    bucket: BucketAddress,
    target: string | URL | BucketAddress,
    options?: RestoreOptions,
  ): Promise<RestorePoint> {
    return await restore(bucket, target, options)
  }

  /**
   * Protects an existing store that nobody has open: verifies it, and adds MACs for all its bytes. From then on it opens for
   * writing only with `integrity`. After an interruption, call it again. Never call it at each start: it would also protect a
   * store whose MACs somebody has stripped.
   *
   * @param path The directory, as a path or a `file:` URL.
   * @param options The `keys`. With `history: false` the events so far stay without MACs.
   *
   * @example
   * ```ts
   * import { generateKey, Store } from 'tetralog'
   *
   * const store = await Store.open('./ledger')
   * await store.close()
   * console.log(await Store.protect('./ledger', { keys: generateKey() })) // { from: 0 }
   * ```
   * @throws {TetralogError} ERR_INVALID_ARGUMENT, also if it is protected already; ERR_LOCKED, ERR_CORRUPT, ERR_KEY,
   * ERR_JOURNAL for a node, ERR_FORMAT, ERR_IO, ERR_DISK_FULL.
   */
  static async protect(path: string | URL, options: ProtectOptions): Promise<Protected> {
    return await protect(directoryOf(path), options)
  }

  /** The store's UUID, generated at its creation. Save it with every external checkpoint. */
  get id(): string {
    return this.#open.info.id
  }

  /** Whether the store rejects appends, because it was opened read-only or is damaged. */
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
   * Atomically appends one event or a batch. Resolves when it is as durable as the store's `durability` requires. Appends
   * settle in call order.
   *
   * Up to 32 events with payloads of up to 1 MiB are copied before the call returns, and may then be mutated. Larger appends
   * may be copied over several turns of the event loop, to keep each turn short. Do not mutate their events or bytes until the
   * append settles. (The array itself may change.)
   *
   * Event ids are idempotency keys: if all of them are already stored, the append returns the original receipt with
   * `duplicate: true`. So after an unknown outcome, retry with the same ids.
   *
   * Limits: 65,536 events, 16 MiB per payload (`maxPayloadBytes`), 64 MiB in total.
   *
   * @param events One event or an array. Each needs an `entity` (stream id) and a `fact` (event type).
   * @param options `expect` and `unless` for optimistic concurrency; `durability` sets when the append resolves.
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
  append<E extends EventType = Own<Events>, Name extends string = string>(
    events: OneOrMore<NewEvent<E> & KnownFields<Own<Events>, Name>>,
    options?: AppendOptions,
  ): Promise<Receipt> {
    return Store.#answer(this, 'append', ({ session, queue }) => {
      session.refuseIfClosed()
      return queue.append(events, options)
    })
  }

  /**
   * Appends like {@link Store.append}, but blocks the thread until the append is durable. It is meant for scripts and process
   * exit. Earlier appends are stored first.
   *
   * @param events One event or an array. Each needs an `entity` (stream id) and a `fact` (event type).
   * @param options `expect` and `unless` for optimistic concurrency; `durability` sets when the append returns.
   */
  appendSync<E extends EventType = Own<Events>, Name extends string = string>(
    events: OneOrMore<NewEvent<E> & KnownFields<Own<Events>, Name>>,
    options?: AppendOptions,
  ): Receipt {
    const { session, queue } = Store.#of(this, 'appendSync')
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
   * Returns the newest event of each entity, in the given order, with `undefined` for those that have none. All results come
   * from one point in the log. A remote store sends one request.
   *
   * @param entities The stream ids, taken literally; at most 65,536.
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
  latest<E extends EventType & Record<IgnoredErasure<Events, E>, unknown> = Own<Events>>(
    entities: readonly string[],
  ): Promise<(RecordedEvent<E> | undefined)[]>
  /**
   * Returns the newest event of an entity, or `undefined` if it has none. The name is taken literally, never as a pattern.
   *
   * @param entity The stream id.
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
  latest<E extends EventType & Record<IgnoredErasure<Events, E>, unknown> = Own<Events>>(
    entity: string,
  ): Promise<RecordedEvent<E> | undefined>
  latest<E extends EventType>(entity: string | readonly string[]): Promise<unknown> {
    return Store.#answer<unknown>(this, 'latest', ({ session }) => {
      const named = entityNames(entity, 'latest')
      return typeof named === 'string'
        ? readLatest<E>(session, named)
        : readEachLatest<E>(session, named)
    })
  }

  /**
   * Returns the event at a position, or `undefined` past the newest event.
   *
   * @param position The global position, from 0.
   */
  event<E extends EventType & Record<IgnoredErasure<Events, E>, unknown> = Own<Events>>(
    position: number,
  ): Promise<RecordedEvent<E> | undefined> {
    return Store.#answer(this, 'event', (open) =>
      readEvent<E>(open.session, integer(position, 'position', 0, Number.MAX_SAFE_INTEGER)),
    )
  }

  /**
   * Returns the version of an entity's newest event, or -1 if it has none.
   *
   * @param entity The stream id, taken literally.
   */
  version(entity: string): Promise<number>
  /**
   * With `hidden`, returns the last version that the entity was given, even if that event is deleted, expired or purged.
   *
   * @param entity The stream id, taken literally.
   * @param options `hidden` counts hidden events too.
   */
  version(
    entity: string,
    options: { readonly hidden?: boolean | undefined } | undefined,
  ): Promise<number>
  version(entity: string, options?: unknown): Promise<number> {
    return Store.#answer(this, 'version', (open) =>
      readVersionWith(open.session, entityName(entity, 'version'), options),
    )
  }

  /**
   * Whether an entity has events.
   *
   * @param entity The stream id, taken literally.
   */
  async exists(entity: string): Promise<boolean> {
    Store.#of(this, 'exists')
    return (await this.version(entity)) >= 0
  }

  /** Returns the newest visible position, or -1 if there is none. */
  head(): Promise<number> {
    return Store.#answer(this, 'head', (open) => readHead(open.session))
  }

  /**
   * Returns the position of the last event that was recorded at or before a time, or -1. The events' own clocks do not count.
   *
   * @param date The time. It includes its whole millisecond.
   */
  async positionAt(date: Date): Promise<number> {
    return await positionAt(Store.#of(this, 'positionAt').session, checkDate(date, 'date'))
  }

  /**
   * Reads one entity's stream, in version order. The name is taken literally, never as a pattern; `from` and `after` are
   * versions. An unknown entity has no events.
   *
   * @param entity The stream id.
   * @param options The start, limit and direction.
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
  stream<E extends EventType & Record<IgnoredErasure<Events, E>, unknown> = Own<Events>>(
    entity: string,
    options?: ReadOptions,
  ): Reading<RecordedEvent<E>> {
    const { session } = Store.#of(this, 'stream')
    return streamReading<E>(session, entityName(entity, 'stream'), readWindow(options))
  }

  /**
   * Reads all events, in position order.
   *
   * @param options The start, limit and direction.
   * @throws {TetralogError} ERR_INVALID_ARGUMENT, at the call.
   */
  all<E extends EventType & Record<IgnoredErasure<Events, E>, unknown> = Own<Events>>(
    options?: ReadOptions,
  ): Reading<RecordedEvent<E>> {
    return allReading<E>(Store.#of(this, 'all').session, readWindow(options))
  }

  /**
   * Reads events by their coordinates. An event must match the filter, or one filter of a list. Without a filter all events
   * match.
   *
   * @param filter The coordinates, and the payload or metadata fields, that an event must have.
   * @param options The start, limit, direction and order.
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
  // `_` is never passed. It keeps calls with one type argument out of this overload.
  query<const F extends OneOrMore<Filter<Own<Events>>>, _>(
    filter: F,
    options?: QueryOptions,
  ): Query<Picked<Own<Events>, F>>
  /**
   * Reads events by their coordinates. An event must match the filter, or one filter of a list. Without a filter all events
   * match.
   *
   * @param filter The coordinates, and the payload or metadata fields, that an event must have.
   * @param options The start, limit, direction and order.
   */
  query<E extends EventType & Record<IgnoredErasure<Events, E>, unknown> = Own<Events>>(
    filter?: OneOrMore<Filter<E>>,
    options?: QueryOptions,
  ): Query<E>
  query<E extends EventType>(filter?: OneOrMore<Filter<E>>, options?: QueryOptions): Query<E> {
    const { session } = Store.#of(this, 'query')
    const filters = filter === undefined ? EVERYTHING : checkFilters(filter, 'filter')
    const window = queryWindow(options)
    session.refuseIfClosed()
    return new LogQuery<E>(session, filters, window, session.personal)
  }

  /** Secondary indexes, which make filters on payload, metadata and id fast. */
  get indexes(): Indexes<Events> {
    return strictMethods(indexesOf(Store.#of(this, 'indexes')))
  }

  /**
   * Returns all events of an event's correlation, and what has caused what, by `correlationId` and `causationId` in their
   * metadata. It is fast with indexes on `id` and `metadata.correlationId`.
   *
   * @param event Any event of the correlation.
   * @throws {TetralogError} ERR_LIMIT_EXCEEDED beyond 10,000 events; ERR_INVALID_ARGUMENT.
   */
  async lineage<
    E extends EventType & Record<IgnoredErasure<Events, E>, unknown> = Own<Events>,
  >(event: { readonly id: string; readonly metadata?: unknown }): Promise<Lineage<E>> {
    return await lineageOf<E>(Store.#of(this, 'lineage').session, event)
  }

  /**
   * Lists the entities that have events, in bytewise order of their names.
   *
   * @param options A name prefix, and paging.
   */
  entities(options?: NameOptions): Reading<EntityInfo> {
    const { session } = Store.#of(this, 'entities')
    return nameReading(session, 'entity', nameOptions(options), (row): EntityInfo => {
      const { name: entity, events, version, position } = row
      return { entity, events, version, position }
    })
  }

  /**
   * Lists the facts (event types) in the store, in bytewise order, each with the number of its events.
   *
   * @param options A name prefix, and paging.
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
    const { session } = Store.#of(this, 'facts')
    return nameReading(session, 'fact', nameOptions(options), ({ name: fact, events }) => {
      return { fact, events }
    })
  }

  /**
   * Lists the scopes that events are in, like {@link Store.facts}.
   *
   * @param options A name prefix, and paging.
   */
  scopes(options?: NameOptions): Reading<ScopeInfo> {
    const { session } = Store.#of(this, 'scopes')
    return nameReading(session, 'scope', nameOptions(options), ({ name: scope, events }) => {
      return { scope, events }
    })
  }

  /**
   * Lists the tags that events have, like {@link Store.facts}.
   *
   * @param options A name prefix, and paging.
   */
  tags(options?: NameOptions): Reading<TagInfo> {
    const { session } = Store.#of(this, 'tags')
    return nameReading(session, 'tag', nameOptions(options), ({ name: tag, events }) => {
      return { tag, events }
    })
  }

  /**
   * Rereads the whole store, or one entity, and verifies its checksums, digests and chain hashes. Damage is reported, not
   * thrown.
   *
   * @param options `entity` limits verification to one stream. With `since`, an intact log that does not extend this head
   * rejects with ERR_CHECKPOINT_DIVERGED.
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
    return await verifySince(Store.#of(this, 'verify').session, verifyOptions(options))
  }

  /**
   * Syncs all visible events, and signs the root of the Merkle tree over them. Keep the text where the store's writers cannot
   * change it: it then shows if one of these events is ever changed or lost. `tetralog/proof` verifies it.
   *
   * @example
   * ```ts
   * import { generateKey, generateSigner, Store } from 'tetralog'
   * import { verifyHead } from 'tetralog/proof'
   *
   * const { signer, verifier } = generateSigner('example.com/shop')
   * await using store = await Store.memory({ integrity: { keys: generateKey(), signer } })
   * await store.append({ entity: 'order:1', fact: 'placed' })
   * console.log(verifyHead(await store.signHead(), verifier).size) // 1
   * ```
   * @throws {TetralogError} ERR_KEY without `integrity.signer`, or with legacy events; ERR_CORRUPT, ERR_POISONED, ERR_CLOSED.
   */
  async signHead(): Promise<string> {
    return await signHead(Store.#of(this, 'signHead'))
  }

  /**
   * Proves an event to somebody who has only the verifier. The text has the whole event, hashes and a signed head. Of a deleted,
   * expired or redacted event it has only the chain hash.
   *
   * @param position The event's position.
   * @param size The size of the head, to prove the event under an earlier one. Default: all events.
   * @throws {TetralogError} What {@link Store.signHead} throws; ERR_POSITION_AHEAD, ERR_INVALID_ARGUMENT.
   */
  async proveEvent(position: number, size?: number): Promise<string> {
    return await proveEvent(Store.#of(this, 'proveEvent'), position, size)
  }

  /**
   * Proves that the log has only grown between two signed heads. Returns hashes in base64, for `verifyConsistency()`.
   *
   * @param from The size of the older head.
   * @param to The size of the newer head.
   * @throws {TetralogError} What {@link Store.proveEvent} throws, but it needs no signer.
   */
  async proveConsistency(from: number, to: number): Promise<string[]> {
    return await proveConsistency(Store.#of(this, 'proveConsistency'), from, to)
  }

  /** Returns the current counts and sizes. */
  async stats(): Promise<StoreStats> {
    return await readStats(Store.#of(this, 'stats'))
  }

  /**
   * Resolves when every earlier write is in the store's bucket, and so survives the loss of the machine.
   *
   * @throws {TetralogError} ERR_BUCKET if the bucket fails or the store has none. Uploads go on by themselves afterwards.
   */
  async upload(): Promise<void> {
    return await uploadStore(Store.#of(this, 'upload'))
  }

  /** Resolves when every earlier append is synced to disk, whatever its durability. */
  async sync(): Promise<void> {
    return await syncStore(Store.#of(this, 'sync'))
  }

  /**
   * Starts a catch-up subscription: yields the stored events that match, then each new one soon after it is stored. Takes what
   * `query()` takes, or a query without a window.
   *
   * @param query A filter, a list of filters of which one must match, or a query without a window. Default: all.
   * @param options Where to start, and an abort signal.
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
   * ERR_CHECKPOINT_DIVERGED if the log does not have the position or checkpoint to begin after.
   */
  subscribe<E extends EventType = Own<Events>>(
    query: Query<E>,
    options?: SubscribeOptions,
  ): Subscription<E>
  /**
   * Starts a catch-up subscription: yields the stored events that match, then each new one soon after it is stored.
   *
   * @param filter A filter, a list of filters of which one must match, or a query without a window. Default: all.
   * @param options Where to start, and an abort signal.
   */
  // `_` is never passed. It keeps calls with one type argument out of this overload.
  subscribe<const F extends OneOrMore<Filter<Own<Events>>>, _>(
    filter: F,
    options?: SubscribeOptions,
  ): Subscription<Picked<Own<Events>, F>>
  /**
   * Starts a catch-up subscription: yields the stored events that match, then each new one soon after it is stored.
   *
   * @param filter A filter, a list of filters of which one must match, or a query without a window. Default: all.
   * @param options Where to start, and an abort signal.
   */
  subscribe<E extends EventType & Record<IgnoredErasure<Events, E>, unknown> = Own<Events>>(
    filter?: OneOrMore<Filter<E>>,
    options?: SubscribeOptions,
  ): Subscription<E>
  subscribe<E extends EventType>(
    match?: Query<E> | OneOrMore<Filter<E>>,
    options?: SubscribeOptions,
  ): Subscription<E> {
    return subscribe<E>(Store.#of(this, 'subscribe').session, match, options)
  }

  /**
   * Loads a state by applying a fold (reducer) to the events of an entity, or to all events that match a query or filters.
   *
   * @param fold The reducer that builds the state.
   * @param entity The stream id, taken literally.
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
  // `_` is never passed. It keeps calls with type arguments out of these overloads.
  load<S, const F extends Own<Events>['fact'], _>(
    fold: FoldAbout<S, Own<Events>, F>,
    entity: string,
    options?: LoadOptions,
  ): Promise<Loaded<S>>
  /**
   * Loads a state by applying a fold (reducer) to all matching events. Pass `unless` to an append that depends on it.
   *
   * @param fold The reducer that builds the state.
   * @param over A query, or a list of filters.
   * @param options `asOf` loads an earlier state.
   */
  load<S, const F extends Own<Events>['fact'], _>(
    fold: FoldAbout<S, Own<Events>, F>,
    over: Query<Own<Events>> | readonly Filter<Own<Events>>[],
    options?: LoadOptions,
  ): Promise<LoadedOver<S>>
  /**
   * Loads a state by applying a fold (reducer) to the events of an entity.
   *
   * @param fold The reducer that builds the state.
   * @param entity The stream id, taken literally.
   * @param options `asOf` loads an earlier state.
   */
  load<S, E extends EventType = Own<Events>>(
    fold: FoldOn<Events, S, E>,
    entity: string,
    options?: LoadOptions,
  ): Promise<Loaded<S>>
  /**
   * Loads a state by applying a fold (reducer) to all matching events. Pass `unless` to an append that depends on it.
   *
   * @param fold The reducer that builds the state.
   * @param over A query, or a list of filters.
   * @param options `asOf` loads an earlier state.
   */
  load<S, E extends EventType = Own<Events>>(
    fold: FoldOn<Events, S, E>,
    over: Query<E> | readonly Filter<NoInfer<E>>[],
    options?: LoadOptions,
  ): Promise<LoadedOver<S>>
  async load(
    fold: unknown,
    over: unknown,
    options?: LoadOptions,
  ): Promise<Loaded<unknown> | LoadedOver<unknown>> {
    return await load(Store.#of(this, 'load'), fold as Fold<unknown>, over, options)
  }

  /**
   * Runs a command handler: decides on new events from an entity's state, and appends them if nothing has changed meanwhile;
   * otherwise decides again. Also works over all events that match a query or filters.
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
    return executeOn(Store.#of(this, 'execute'))
  }

  /**
   * Starts a projection (read model): a state that is kept up to date in this process, from all events or those that match.
   * `upTo()` returns it with everything that is stored at the call.
   *
   * @param fold The reducer that builds the state.
   * @param over A filter, a list of filters of which one must match, or a query without a window. Default: all.
   * @param options An abort signal that closes it, and a progress listener for the initial catch-up.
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
  // `_` is never passed. It keeps calls with type arguments out of this overload.
  project<S, const F extends Own<Events>['fact'], _>(
    fold: FoldAbout<S, Own<Events>, F>,
    over?: Query<Own<Events>> | OneOrMore<Filter<Own<Events>>>,
    options?: ProjectOptions,
  ): Projection<S>
  /**
   * Starts a projection (read model): a state that is kept up to date in this process, from all events or those that match.
   *
   * @param fold The reducer that builds the state.
   * @param over A filter, a list of filters of which one must match, or a query without a window. Default: all.
   * @param options An abort signal that closes it, and a progress listener for the initial catch-up.
   */
  project<S, E extends EventType = Own<Events>>(
    fold: FoldOn<Events, S, E>,
    over?: Query<E> | OneOrMore<Filter<NoInfer<E>>>,
    options?: ProjectOptions,
  ): Projection<S>
  project(fold: unknown, over?: unknown, options?: ProjectOptions): Projection<unknown> {
    return project(Store.#of(this, 'project'), fold as Fold<unknown>, over, options)
  }

  /**
   * Starts a consumer: a persistent subscription that handles each matching event at least once, with a checkpoint that the
   * store saves. It resumes where the consumer of this name stopped. The events of an entity are handled in order, and failures
   * are retried.
   *
   * @param name The name under which the store saves the checkpoint.
   * @param query A filter, a list of filters of which one must match, or a query without a window.
   * @param handler Handles one event. If it throws, the event is retried.
   * @param options Ordering, concurrency, attempts, and what happens when they are exhausted.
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
   * @throws {TetralogError} ERR_CONSUMER_RUNNING if one of this name runs; ERR_READ_ONLY; ERR_STATE_LOST if its checkpoint
   * may be lost: `consumers.reset()` says where to go on; ERR_INVALID_ARGUMENT.
   */
  consume<E extends EventType = Own<Events>>(
    name: string,
    query: Query<E>,
    handler: (event: Delivered<Events, E>, delivery: Delivery<Events>) => unknown,
    options?: ConsumerOptions,
  ): Promise<Consumer>
  /**
   * Starts a consumer: a persistent subscription that handles each matching event at least once, with a checkpoint that the
   * store saves.
   *
   * @param name The name under which the store saves the checkpoint.
   * @param filter A filter, a list of filters of which one must match, or a query without a window.
   * @param handler Handles one event. If it throws, the event is retried.
   * @param options Ordering, concurrency, attempts, and what happens when they are exhausted.
   */
  consume<const F extends OneOrMore<Filter<Own<Events>>>, _>(
    name: string,
    filter: F,
    handler: (event: RecordedEvent<Picked<Own<Events>, F>>, delivery: Delivery<Events>) => unknown,
    options?: ConsumerOptions,
  ): Promise<Consumer>
  /**
   * Starts a consumer: a persistent subscription that handles each matching event at least once, with a checkpoint that the
   * store saves.
   *
   * @param name The name under which the store saves the checkpoint.
   * @param filter A filter, a list of filters of which one must match, or a query without a window.
   * @param handler Handles one event. If it throws, the event is retried.
   * @param options Ordering, concurrency, attempts, and what happens when they are exhausted.
   */
  consume<E extends EventType = Own<Events>>(
    name: string,
    filter: OneOrMore<Filter<E>>,
    handler: (event: Delivered<Events, E>, delivery: Delivery<Events>) => unknown,
    options?: ConsumerOptions,
  ): Promise<Consumer>
  async consume(
    name: string,
    match: unknown,
    handler: unknown,
    options?: ConsumerOptions,
  ): Promise<Consumer> {
    return await consume(Store.#of(this, 'consume'), name, match, handler, options)
  }

  /** The connection state of a remote store, from `Store.connect()`. Undefined for all others. */
  get connection(): Connection | undefined {
    return Store.#of(this, 'connection').connection?.()
  }

  /** The store's consumers, running or not: their checkpoints and their parked (dead-lettered) events. */
  get consumers(): Consumers<Events> {
    return strictMethods(consumersOf(Store.#of(this, 'consumers')))
  }

  /**
   * Backs the store up to a directory while it is in use. The backup has the events of one moment, and opens as a store. A
   * later backup to the same directory is incremental. Until it completes, the directory holds the previous backup.
   *
   * @param target The backup directory.
   * @param options An abort signal and a progress listener.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const store = await Store.open('./data')
   * await store.append({ entity: 'order:1', fact: 'placed' })
   * const { position } = await store.backup('./backup')
   * console.log(position) // 0
   * await store.close()
   * ```
   * @throws {TetralogError} ERR_FORMAT if the directory has anything but an older state of this store; ERR_CORRUPT if
   * the store is damaged; ERR_LOCKED, ERR_IO, ERR_DISK_FULL, ERR_INVALID_ARGUMENT.
   */
  async backup(target: string | URL, options?: BackupOptions): Promise<Backup> {
    const open = Store.#of(this, 'backup')
    return await backUp(open, directoryOf(target, 'target'), backupOptions(options))
  }

  /**
   * Exports events to a file or stream, in log order, up to the head at its start. A file is replaced when the export is
   * complete. A stream is ended.
   *
   * @param target A path, a `file:` URL or a stream.
   * @param options Which events, and the format. With `subject`, the events of one person, decrypted.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const store = await Store.memory()
   * await store.append({ entity: 'order:1', fact: 'placed' })
   * console.log(await store.export('./events.ndjson')) // { events: 1, skipped: 0 }
   * await store.close()
   * ```
   * @example
   * Answers a person's request for their data.
   * ```ts
   * import { generateKey, Store } from 'tetralog'
   *
   * const personal = { registered: { subject: 'entity' } } as const
   * await using vault = await Store.memory()
   * await using store = await Store.memory({ encryption: { keys: generateKey(), vault, personal } })
   * await store.append({ entity: 'user:1', fact: 'registered', payload: { name: 'Ada' } })
   * await store.append({ entity: 'user:2', fact: 'registered', payload: { name: 'Grace' } })
   * console.log(await store.export('./ada.ndjson', { subject: 'user:1' })) // { events: 1, skipped: 0 }
   * ```
   * @throws {TetralogError} ERR_IO, ERR_DISK_FULL, ERR_CORRUPT, ERR_CLOSED, ERR_INVALID_ARGUMENT.
   */
  async export(
    target: string | URL | NodeJS.WritableStream,
    options?: ExportOptions<Own<Events>>,
  ): Promise<Transferred> {
    const open = Store.#of(this, 'export')
    return await exportEvents(open, fileOrStream(target), exportOptions(options))
  }

  /**
   * Imports events from a file, a text stream, a list, a cursor or another store. Events that are already stored are skipped,
   * so running an interrupted import again resumes it.
   *
   * @param source A path, a `file:` URL, a stream, or the events themselves.
   * @param options The format, an abort signal and a progress listener.
   *
   * @example
   * ```ts
   * import { Readable } from 'node:stream'
   * import { Store } from 'tetralog'
   *
   * const store = await Store.memory()
   * const lines = '{"entity":"order:1","fact":"placed"}\n{"entity":"order:1","fact":"paid"}\n'
   * console.log(await store.import(Readable.from(lines))) // { events: 2, skipped: 0 }
   * console.log(await store.import(Readable.from(lines))) // { events: 0, skipped: 2 }
   * console.log(await store.import([{ entity: 'order:2', fact: 'placed' }])) // { events: 1, skipped: 0 }
   * await store.close()
   * ```
   * @throws {TetralogError} ERR_IMPORT with the location of an error, and the errors of {@link Store.append}.
   */
  async import(source: ImportSource<Own<Events>>, options?: TransferOptions): Promise<Transferred> {
    const open = Store.#of(this, 'import')
    return await importEvents(open, importSource(source), importOptions(options))
  }

  /**
   * Soft-deletes the events of an entity, or those that match: one synced commit hides them from every read. An entity name is
   * taken literally. The events stay in the files until the store is compacted. {@link Store.undelete} restores them.
   *
   * Versions and positions are never reused: the next event of an entity that was deleted at version 5 gets 6.
   * `{ id }` takes one event. If several entities have that id, it is refused unless the filter names one of them.
   *
   * @param entityOrMatch An entity name, a filter, a list of filters of which one must match, or a query.
   * @param options `dryRun` only counts, `archive` exports the events first, `append` stores others in the same commit.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const store = await Store.memory()
   * await store.append({ entity: 'customer:1', fact: 'registered' })
   * const { events } = await store.delete('customer:1')
   * console.log(events, await store.exists('customer:1')) // 1 false
   * await store.close()
   * ```
   * @throws {TetralogError} ERR_WRONG_EXPECTED_VERSION, ERR_POSITION_AHEAD, ERR_INVALID_ARGUMENT, also for a filter that
   * matches everything; ERR_READ_ONLY, ERR_DISK_FULL, ERR_POISONED, ERR_CLOSED.
   */
  async delete(entityOrMatch: EntityOrMatch<Events>, options?: DeleteOptions): Promise<Deleted> {
    return await deleteEvents(Store.#of(this, 'delete'), entityOrMatch, options)
  }

  /**
   * Removes the payload and metadata of events, some of their fields, or tags, for every reader. The rest of each event stays.
   *
   * @param entityOrMatch An entity name, a filter, a list of filters of which one must match, or a query.
   * @param options `members` and `tags` name what to remove. Default: the whole payload and metadata.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const store = await Store.memory()
   * await store.append({ entity: 'order:1', fact: 'placed', payload: { cents: 300, name: 'Ada' } })
   * await store.redact('order:1', { members: ['name'] })
   * console.log((await store.latest('order:1'))?.payload) // { cents: 300 }
   * await store.close()
   * ```
   * @throws {TetralogError} What {@link Store.delete} throws.
   */
  async redact(entityOrMatch: EntityOrMatch<Events>, options?: RedactOptions): Promise<Deleted> {
    return await redactEvents(Store.#of(this, 'redact'), entityOrMatch, options)
  }

  /**
   * Undoes a deletion or redaction. Events that another deletion covers stay hidden.
   *
   * @param id The id of the deletion, as returned by `delete()` and `deletions()`.
   * @throws {TetralogError} ERR_INVALID_ARGUMENT if no deletion has this id, or it was already undone.
   */
  async undelete(id: string): Promise<Deleted> {
    return await undeleteEvents(Store.#of(this, 'undelete'), id)
  }

  /**
   * Erases subjects by destroying their data keys (crypto-shredding). Their encrypted payloads become unreadable for good, also
   * in backups, exports and journals. The events stay, with `erased: true`. If it fails, call it again.
   *
   * @param subjects One subject or an array.
   * @param options `append` records the erasure as events, so that read models elsewhere can follow it.
   *
   * @example
   * ```ts
   * import { generateKey, Store } from 'tetralog'
   *
   * const personal = { registered: { subject: 'entity', except: ['plan'] } } as const
   * await using vault = await Store.memory()
   * await using store = await Store.memory({ encryption: { keys: generateKey(), vault, personal } })
   * await store.append({ entity: 'user:1', fact: 'registered', payload: { name: 'Ada', plan: 'pro' } })
   * await store.erase('user:1', { append: { entity: 'erasures', fact: 'erased', payload: { subject: 'user:1' } } })
   * console.log((await store.latest('user:1'))?.payload) // { plan: 'pro' }
   * ```
   * @throws {TetralogError} ERR_KEY without the option `encryption`; ERR_INVALID_ARGUMENT; what appending to the vault,
   * deleting there and compacting it throw.
   */
  async erase(subjects: OneOrMore<string>, options?: EraseOptions<Own<Events>>): Promise<Erased> {
    return await erase(Store.#of(this, 'erase'), subjects, options)
  }

  /**
   * Binds the store to a vault that it refuses, because the right one is lost or was restored from an older backup. Call it once,
   * on a store that was opened without `encryption`. It reads all events, and names the subjects whose keys this vault lacks.
   *
   * @param encryption The vault and its master keys, as for `Store.open()`.
   * @param options `dryRun` only names the subjects.
   * @throws {TetralogError} ERR_KEY if the master keys do not open the vault; ERR_READ_ONLY, ERR_FORBIDDEN, ERR_INVALID_ARGUMENT.
   */
  async acceptVault(
    encryption: Pick<EncryptionOptions, 'keys' | 'vault'>,
    options?: AcceptVaultOptions,
  ): Promise<AcceptedVault> {
    const open = Store.#of(this, 'acceptVault')
    const vault = await vaultOf(encryption, open.path, Store.#find, 'encryption')
    return await acceptVault(open, vault, options)
  }

  /**
   * Wraps every data key anew with the first master key, and purges the older ones from the vault. Destroying the other master
   * keys then makes all earlier copies of the vault useless. If it fails, call it again.
   *
   * @throws {TetralogError} What {@link Store.erase} throws; ERR_KEY if no master key opens a data key.
   */
  async rewrap(): Promise<void> {
    return await rewrap(Store.#of(this, 'rewrap'))
  }

  /** Lists the deletions and redactions that are in force, newest first. */
  deletions(): Reading<Deletion> {
    return deletionReading(Store.#of(this, 'deletions'))
  }

  /** Retention policies: rules that permanently hide events by age or count. */
  get retention(): Retention<Events> {
    this.#retention ??= strictMethods(retentionOf(Store.#of(this, 'retention')))
    return this.#retention
  }

  /**
   * Purges deleted and redacted data from the files, with everything else that no reader sees: outdated snapshots and values,
   * and, if the store ever hid an event or a part of one, the copies that recovery and repair have kept. Purged data cannot be
   * restored. Reads and appends continue meanwhile. With a bucket, each call also ends all earlier restore points.
   *
   * @param options `dryRun` only reports how much would be purged.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const store = await Store.open('./data')
   * await store.append({ entity: 'customer:1', fact: 'registered', payload: { name: 'Ada' } })
   * await store.delete('customer:1')
   * await store.compact()
   * await store.close()
   * ```
   * @throws {TetralogError} ERR_READ_ONLY, also if the store is damaged; ERR_BUCKET if only the local files were purged;
   * ERR_DISK_FULL, ERR_IO, ERR_CLOSED, ERR_INVALID_ARGUMENT.
   */
  async compact(options?: CompactOptions): Promise<Compacted> {
    return await compactStore(Store.#of(this, 'compact'), options)
  }

  /**
   * Removes a dead node from its cluster, so that the journal is no longer kept for it. A node that reports again is listed again.
   *
   * @param id The id of a node that is `away` in `stats().cluster.nodes`.
   * @returns Whether it was listed.
   * @example
   * ```ts
   * const { cluster } = await store.stats()
   * for (const { id, away } of cluster?.nodes ?? []) if (away) await store.removeNode(id)
   * ```
   */
  async removeNode(id: string): Promise<boolean> {
    return await removeNode(Store.#of(this, 'removeNode'), id)
  }

  /**
   * Serves the store on one port: to `Store.connect()`, over HTTP, to EventfoldDB's clients, and as a web console. The server
   * runs in its own thread, keeps the process alive, and closes with the store.
   *
   * @param options The address, TLS and tokens. Default: port 2113 of this machine alone.
   * @throws {TetralogError} ERR_IO if a file cannot be read; ERR_INVALID_ARGUMENT, also if the port is taken.
   */
  async serve(options?: ServeOptions): Promise<Serving> {
    const { serving } = await serve(Store.#of(this, 'serve'), serveOptions(options))
    return strictMethods(serving)
  }

  /**
   * Lets pending appends finish, ends open reads with ERR_CLOSED, and releases the directory. Events that were read stay valid.
   * A second call returns the same promise.
   */
  close(): Promise<void> {
    const open = Store.#of(this, 'close')
    this.#closing ??= closeStore(open)
    return this.#closing
  }

  /** Closes the store, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  /** Shows the store as `console.log` does. */
  [inspect.custom](...inspecting: InspectArguments): string {
    const fieldsOf = (): object => {
      const { session, info, path } = Store.#of(this, 'inspect')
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

  static #find(store: unknown): StoreContext | undefined {
    return typeof store === 'object' && store !== null && #open in store ? store.#open : undefined
  }

  /** Returns the context of a store. Throws if a method was detached from it, as by `const { append } = store`. */
  static #of(store: unknown, method: string): StoreContext {
    if (typeof store === 'object' && store !== null && #open in store) return store.#open
    throw invalidArgument(`${method}()`, `must be called on its store, as store.${method}(…)`)
  }

  /** Turns an error of the call into a rejection. Its stack begins with the caller of the method. */
  static #answer<T>(
    store: unknown,
    method: 'append' | 'latest' | 'event' | 'version' | 'head',
    answer: (open: StoreContext) => Promise<T>,
  ): Promise<T> {
    try {
      return answer(Store.#of(store, method))
    } catch (error) {
      return Promise.reject(withCallerStack(fromNative(error), Store.prototype[method]))
    }
  }
}

strictMethods(Store)
strictMethods(Store.prototype)
