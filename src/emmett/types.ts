// The types of 'tetralog/emmett'. They are assignable to Emmett's, which this package does not import.

import type { Consumer } from '../types/index.js'

/** An event in Emmett's form. */
export interface EmmettEvent {
  /** The event type, which is stored as the fact. */
  readonly type: string
  /** The event's content, which is stored as the payload. Bigints and dates become text. */
  readonly data: Record<string, unknown>
}

/** The fields that the store adds to an event's metadata when it is read. Positions count from 1. */
export type Coordinates<Position = bigint> = {
  /**
   * The `messageId` that the event was appended with, or otherwise the store's id for the event.
   *
   * A `messageId` that you append also becomes the event's `id`, through `uuidFrom()` if it is not a UUID. If the
   * stream already has that id, the event gets a new one, because Emmett's own stores do not deduplicate either.
   */
  readonly messageId: string
  /** The name of the stream, which is the store's entity. */
  readonly streamName: string
  /** The event's number in its stream, which is the store's version plus 1. */
  readonly streamPosition: bigint
  /** The event's number in the whole log, which is the store's position plus 1. */
  readonly globalPosition: Position
}

type OwnMetadata<E> = E extends { metadata: infer M } ? M : undefined

/** An event as it is read back, with {@link Coordinates} added to its metadata. */
export type Stored<E = EmmettEvent, Position = bigint> = E & {
  metadata: OwnMetadata<E> extends undefined
    ? Coordinates<Position>
    : OwnMetadata<E> & Coordinates<Position>
} & { kind: 'Event' }

/**
 * The version that a stream is expected to have. A stream's version is the `streamPosition` of its last event, or `0n`
 * if it has none.
 */
export type Expectation =
  bigint | 'STREAM_EXISTS' | 'STREAM_DOES_NOT_EXIST' | 'NO_CONCURRENCY_CHECK'

/** The options for reading a stream. `Old` is the type of the stored events, and `E` their type after upcasting. */
export interface StreamRead<E, Old = E> {
  /** The first `streamPosition` to read. Default: `1n`. */
  readonly from?: bigint
  /** The last `streamPosition` to read, inclusive. Default: the end of the stream. */
  readonly to?: bigint
  /** The maximum number of events to read. */
  readonly maxCount?: bigint
  /** The read rejects with a conflict if the stream has a different version. */
  readonly expectedStreamVersion?: Expectation
  /**
   * `versioning.upcast` converts each stored event. The `data` and `metadata` of its result are used, but not the
   * `type`.
   */
  readonly schema?: { readonly versioning?: { upcast?(stored: Old): E } }
}

/** The options for appending to a stream. `Old` is the type in which the events are stored. */
export interface StreamAppend<E, Old = E> {
  /** The append rejects with a conflict if the stream has a different version. Default: no check. */
  readonly expectedStreamVersion?: Expectation
  /**
   * `versioning.downcast` converts each event before it is stored. The `data` and `metadata` of its result are used,
   * but not the `type`.
   */
  readonly schema?: { readonly versioning?: { downcast?(event: E): Old } }
}

/** Describes how {@link EmmettStore.aggregateStream} computes a state of type `S`. */
export interface Aggregation<S, E, Old = E, Position = bigint> {
  /** Returns the state before the first event. */
  initialState(): S
  /** Returns the state after one more event. */
  evolve(state: S, event: Stored<E, Position>): S
  /** Which events to read. Default: the whole stream. */
  readonly read?: StreamRead<E, Old>
}

/** What a read reports about its stream. */
export interface StreamState {
  /** The `streamPosition` of the last event that was read, or of the last event before `from` if none was read. */
  currentStreamVersion: bigint
  /** Whether the stream has any events. */
  streamExists: boolean
}

/** The result of {@link EmmettStore.appendToStream}. */
export interface Appended<Position = bigint> {
  /** The stream's version after the append, which you can expect in the next one. */
  nextExpectedStreamVersion: bigint
  /** Whether this append created the stream. */
  createdNewStream: boolean
  /**
   * The global position of the last event that was appended. After an empty append, it is that of the stream's last
   * event.
   */
  lastEventGlobalPosition: Position
}

/** The options of {@link EmmettStore.process}. */
export interface ProcessOptions {
  /**
   * Where a processor starts that is new to the store: at the beginning, at the end, or after the event that has the
   * `globalPosition` `lastCheckpoint` in this store. Default for a projector: `'BEGINNING'`.
   *
   * A new reactor is refused without this option, unless its own `startFrom` is `'END'`. Its own `'BEGINNING'` is not
   * enough, because Emmett reports the same for one that has none. A new processor with a checkpoint of its own is
   * refused unless `lastCheckpoint` is at least as high, because that checkpoint may belong to another event store.
   */
  readonly startFrom?:
    | 'BEGINNING'
    | 'END'
    | { readonly lastCheckpoint: bigint | string }
    | undefined
  /**
   * Whether a projector's read model survives a restart. Every projector needs this option, and a reactor ignores it.
   * With `true`, the projector continues from the store's checkpoint. With `false`, it gets all events again when it
   * starts or first takes over as a standby, which suits one that has `truncateOnStart` or keeps its model in memory.
   */
  readonly resume?: boolean | undefined
}

/** The parts of an Emmett reactor or projector that {@link EmmettStore.process} uses. */
export interface Processor {
  /** The processor's id, which becomes the name of its consumer. */
  readonly id: string
  /** The kind of processor, such as `'projector'`. */
  readonly type?: string
  /** False once Emmett has closed the processor. */
  readonly isActive?: boolean
  /** Called before the first `start()`. */
  init?(context: object): unknown
  /** Starts the processor, and returns where it wants to begin. */
  start(context: object): unknown
  /** Handles events. It is called with one event at a time. */
  handle(events: never[], context: object): unknown
  /** Called after the last event. Closing the consumer or the store waits up to 15 seconds for it. */
  close?(context: object): unknown
}

/**
 * An event store for Emmett, as {@link emmettStore} returns it.
 *
 * @typeParam Position The type of global positions: `bigint` for Emmett 0.42, and `string` for 0.43.
 */
export interface EmmettStore<Position = bigint> {
  /**
   * Appends events to a stream atomically. An empty list appends nothing, but still checks the expected version.
   *
   * @throws A conflict error if the stream does not have the expected version. See {@link EmmettStoreOptions.conflict}.
   */
  appendToStream<E extends EmmettEvent, Old extends EmmettEvent = E>(
    stream: string,
    events: readonly E[],
    options?: StreamAppend<E, Old>,
  ): Promise<Appended<Position>>
  /**
   * Reads the events of a stream, oldest first. Deleted and expired events are omitted.
   *
   * @throws A conflict error if the stream does not have the expected version.
   */
  readStream<E extends EmmettEvent, Old extends EmmettEvent = E>(
    stream: string,
    options?: StreamRead<E, Old>,
  ): Promise<StreamState & { events: Stored<E, Position>[] }>
  /**
   * Computes a state from the events of a stream, or from those of {@link EmmettStoreOptions.facts}. Like a fold, it
   * makes retention rules keep those events, unless it reads only a range or the store has `partial`.
   *
   * @throws {TetralogError} ERR_HISTORY_HIDDEN, like `Store.load()`, if such events from `read.from` onwards have expired
   *   or were lost to damage, unless {@link EmmettStoreOptions.partial} is set.
   */
  aggregateStream<S, E extends EmmettEvent, Old extends EmmettEvent = E>(
    stream: string,
    aggregation: Aggregation<S, E, Old, Position>,
  ): Promise<StreamState & { state: S }>
  /** Returns whether a stream has any events. */
  streamExists(stream: string): Promise<boolean>
  /**
   * Runs a reactor or a projector as a consumer whose name is the processor's id. It gets events in log order, and an
   * event whose handler throws is retried, unless Emmett may already have recorded its checkpoint.
   *
   * The store keeps the checkpoint, so `startFrom` applies only to the first run. If the processor returns `STOP`, the
   * consumer closes. If that `STOP` carries an error, the event is delivered again the next time the processor runs.
   *
   * @returns The consumer, which is on standby if another process is running the same processor.
   * @throws {TetralogError} ERR_INVALID_ARGUMENT if the processor needs one of the {@link ProcessOptions}, or if its own
   *   checkpoint would make it skip events.
   */
  process(processor: Processor, options: ProcessOptions): Promise<Consumer>
  /** Runs a reactor that has run before, or whose own `startFrom` is `'END'`. */
  process(processor: Processor): Promise<Consumer>
}

/** The options of {@link emmettStore}. */
export interface EmmettStoreOptions<Position = bigint> {
  /** The type of global positions and checkpoints. Emmett 0.43 needs `'string'`. Default: `'bigint'`. */
  readonly positions?: (Position extends string ? 'string' : 'bigint') | undefined
  /**
   * Emmett's class `ExpectedVersionConflictError`. Pass it if your code tests errors with `instanceof`. Without it, a
   * conflict is an `Error` with the code ERR_WRONG_EXPECTED_VERSION, which Emmett itself recognises.
   */
  readonly conflict?: (new (current: bigint, expected: Expectation) => Error) | undefined
  /**
   * The event types that states need. `aggregateStream()` passes only these to `evolve`, and retention rules may expire
   * the others. It does not affect `readStream()` or processors. Default: all.
   */
  readonly facts?: readonly string[] | undefined
  /**
   * Makes `aggregateStream()` compute a state from the remaining events if others have expired or were lost. It then
   * keeps no events from expiring. Default: `false`.
   */
  readonly partial?: boolean | undefined
  /**
   * `onAfterCommit` is called with the events of each append, and is awaited. If it throws, the append still succeeds,
   * and the warning TETRALOG_HANDLER_FAILED is raised.
   */
  readonly hooks?: { onAfterCommit?(events: Stored<EmmettEvent, Position>[]): unknown } | undefined
}
