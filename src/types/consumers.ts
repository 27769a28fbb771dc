// Consumers: persistent subscriptions with retries.
import type { AppendOptions, Receipt } from './appends.js'
import type { AnyEvents, EventType, NewEvent, OneOrMore, Own, RecordedEvent } from './events.js'
import type { Execute } from './folds.js'
import type { KnownFields } from './personal.js'
import type { Filter, Reading } from './reads.js'

/** The second argument of a handler. Its functions can be destructured. */
export interface Delivery<Events extends EventType = AnyEvents> {
  /** Number of the attempt, from 1. After a restart it may begin at 1 again. */
  readonly attempt: number
  /** Aborted when nobody waits for the handler any longer. The event is then redelivered. */
  readonly signal: AbortSignal
  /**
   * Appends once for this consumer, event and step. If the handler runs again, the first append wins, whatever is passed the
   * second time, and its receipt is returned with `duplicate: true`. A handler that appends more than once names its steps. The
   * events get their ids here, so they must have none.
   */
  append<E extends EventType = Own<Events>, Name extends string = string>(
    events: OneOrMore<NewEvent<E> & KnownFields<Own<Events>, Name>>,
    options?: AppendOptions & { readonly step?: string | undefined },
  ): Promise<Receipt>
  /**
   * Decides and appends like `store.execute()`, but once for this consumer and event, and the entity if there is one. If the
   * handler runs again, `decide` is not called, and the first receipt is returned. The option `id` distinguishes several
   * decisions of a handler on one entity.
   */
  readonly execute: Execute<Events>
}

/** An attempt that has failed. */
export interface Failure {
  readonly event: RecordedEvent
  /** Number of the attempt, from 1. */
  readonly attempt: number
  /** The value that the handler has thrown. */
  readonly error: unknown
}

/** When an event is due: at a time that it carries, plus an offset. */
export interface Due {
  /**
   * `'occurredAt'`, or the path to an ISO 8601 time or to milliseconds since 1970, such as `'payload.endsAt'`. It reads the stored
   * event, so the field must not be encrypted. Default: `'occurredAt'`.
   */
  readonly at?: string | readonly string[] | undefined
  /** Milliseconds after that time, or before it if negative. Default: 0. */
  readonly afterMs?: number | undefined
}

export interface ConsumerOptions {
  /** Where a new consumer begins: with the oldest event, the next one after the call, or a position. Default: `'start'`. */
  readonly from?: 'start' | 'now' | number | undefined
  /** The unit within which events are handled one at a time, in log order. With `'none'`, no event waits for another. Default: `'entity'`. */
  readonly order?: 'entity' | 'scope' | 'log' | 'none' | undefined
  /** Makes each event a durable timer: it is delivered when it is due, in the order of the due times. It implies `order: 'none'`. */
  readonly due?: Due | undefined
  /** Shares the events among all processes that consume this name, instead of running in one of them. */
  readonly distribute?: boolean | undefined
  /** With `distribute`: milliseconds after which the events of a silent worker go to the others. Default: 5000. */
  readonly leaseMs?: number | undefined
  /** Number of entities (or scopes) whose events are handled concurrently, from 1 to 1024. Default: 1. */
  readonly concurrency?: number | undefined
  /** Maximum attempts per event. Retries during an outage do not count. Default: 10. */
  readonly attempts?: number | undefined
  /** The initial and the maximum delay before a retry, in milliseconds, up to a year. Default: `[100, 30_000]`. */
  readonly retryDelayMs?: readonly [first: number, most: number] | undefined
  /** After the last attempt: park (dead-letter) the entity until somebody intervenes, or stop the consumer. Default: `'park'`. */
  readonly onExhausted?: 'park' | 'stop' | undefined
  /** Sets `causationId` and `correlationId` in the metadata of what the handler appends through its delivery, unless given. */
  readonly lineage?: boolean | undefined
  /** Closes the consumer on an abort. */
  readonly signal?: AbortSignal | undefined
  /** Called after an attempt that will be followed by another. Without it, the first failure is a process warning. */
  readonly onRetry?: ((failure: Failure) => void) | undefined
  /** Called when an event is parked (dead-lettered). */
  readonly onParked?: ((failure: Failure) => void) | undefined
  /** Called when nothing succeeds any more. Until something does, retries are throttled and do not count. */
  readonly onPaused?: ((failure: Failure) => void) | undefined
}

/** The options of a pull consumer, whose events workers fetch with `consumers.receive()`. */
export interface PullOptions extends Pick<ConsumerOptions, 'from' | 'order' | 'due'> {
  /** Maximum attempts per event. After the last one it is parked (dead-lettered). Default: 10. */
  readonly attempts?: number | undefined
  /** Milliseconds within which a received event has to be settled or renewed, up to a day. Default: 30,000. */
  readonly leaseMs?: number | undefined
  /** Backs off between attempts, and dead-letters nothing during an outage, as `consume()` does. By default a retry is immediate. */
  readonly retryDelayMs?: readonly [first: number, most: number] | undefined
  /** Any JSON of up to 16 KiB, which `consumers.get()` returns. */
  readonly metadata?: unknown
}

/** The stored options of a pull consumer. */
export interface PullSettings extends Pick<PullOptions, 'retryDelayMs' | 'metadata'> {
  readonly order: NonNullable<ConsumerOptions['order']>
  readonly attempts: number
  readonly leaseMs: number
}

export interface ReceiveOptions {
  /** Maximum number of events, from 1 to 4096. Default: 10. */
  readonly limit?: number | undefined
  /** Milliseconds to wait for the first event, up to 300,000. Default: 0. */
  readonly waitMs?: number | undefined
  /** Names the caller, so that one at which everything fails can be told from the others. Default: one name for each `Store`. */
  readonly worker?: string | undefined
  readonly signal?: AbortSignal | undefined
}

/** An event that no other worker gets until it is settled, or the lease expires. */
export interface Lease<Events extends EventType = AnyEvents> {
  /** It has the store's event type if that declares personal data. Otherwise its payload is `unknown`. */
  readonly event: RecordedEvent<
    0 extends 1 & Events
      ? EventType
      : [Extract<Events, { readonly '~erased': true }>] extends [never]
        ? EventType
        : Events
  >
  /** Number of the attempt, from 1. */
  readonly attempt: number
  /** The id of this lease, for `settle()`. Unlike the event's position, it cannot affect a later lease of the same event. */
  readonly lease: string
}

/** What became of received events, by their leases or positions. Each may be in one list only. */
export interface Settlement<Id extends number | string = number> {
  /** Handled. This also counts after the lease has expired. */
  readonly done?: readonly Id[] | undefined
  /** Failed: delivered again, or parked after the last attempt. */
  readonly retry?: readonly Id[] | undefined
  /** Failed for good: parked (dead-lettered) at once. */
  readonly park?: readonly Id[] | undefined
  /** Not attempted: delivered again with the same attempt number. */
  readonly release?: readonly Id[] | undefined
  /** The time before which the events in `release` are not delivered again. */
  readonly retryAt?: Date | string | undefined
  /** Still being handled: their leases begin anew. */
  readonly renew?: readonly Id[] | undefined
  /** Why the events in `retry` and `park` have failed. */
  readonly error?: string | undefined
}

export interface SettleResult<Id extends number | string = number> {
  /** The leases or positions for which the call changed nothing, because they were settled before or their leases have expired. */
  readonly ignored: readonly Id[]
}

/** A consumer in this process, either running or on standby. */
export interface Consumer extends AsyncDisposable {
  readonly name: string
  /**
   * Whether it runs here. False on standby, while another process runs the consumer of this name; this one takes over when that
   * ends.
   */
  readonly active: boolean
  /** Everything up to this position is done, except for entities that are slow or parked. */
  readonly position: number
  /** Whether everything that was stored at the last check of the log has been handled. False while it is not active. */
  readonly live: boolean
  /**
   * Resolves when everything up to a position is done or parked; default: the current head. Of timers, it waits only for those that
   * are due. Rejects if the consumer stops
   * first.
   */
  upTo(position?: number): Promise<void>
  /** Resolves when the consumer is closed. Rejects with the error that stopped it. */
  readonly stopped: Promise<void>
  /** Lets the consumer keep the process alive until it is closed. This is the default, until `unref()`. */
  ref(): this
  /** Lets the process end while the consumer waits for events. */
  unref(): this
  /**
   * Stops delivering, waits up to 5 seconds for running handlers, and saves the checkpoint. Events whose handlers have not
   * finished are redelivered.
   */
  close(options?: { readonly timeoutMs?: number | undefined }): Promise<void>
}

/** A process that runs a consumer with `distribute`. */
export interface WorkerInfo {
  readonly host: string
  readonly pid: number
  /** Whether its most recent attempts have all failed. */
  readonly failing: boolean
}

/** The state of a consumer, which may be running or not. */
export interface ConsumerInfo {
  readonly name: string
  /** Everything up to here is done, parked or waiting for another attempt. */
  readonly position: number
  /**
   * Number of positions from the first event that is neither done nor parked, up to the head. With `due`, it is the number of
   * unfinished timers that are due, plus the positions that the consumer has not read.
   */
  readonly lag: number
  /**
   * Number of matching events that are never delivered, because they expired before they were handled. For purged
   * events only entity and fact are known, so some may not have matched.
   */
  readonly missed: number
  /**
   * Number of entities or scopes with an event that was begun and is neither done nor parked: it waits for another
   * attempt, or its handler still runs.
   */
  readonly unfinished: number
  /** Number of parked entities or scopes. */
  readonly parked: number
  /** Number of timers that have not been delivered. One whose event is deleted counts until it is due. */
  readonly scheduled: number
  /** The due time of the first of them. */
  readonly nextDueAt: Date | undefined
  /** Message of the newest failure among the unfinished and parked ones; undefined if none of them has failed. */
  readonly error: string | undefined
  readonly running: boolean
  /** Whether nothing succeeds any more, so that retries are throttled and do not count. */
  readonly paused: boolean
  /** The attached workers, for a consumer with `distribute`. */
  readonly workers: readonly WorkerInfo[]
  readonly filters: readonly Filter[]
  /** Present for a consumer with timers. */
  readonly due?: Due
  /** Present for a pull consumer, and for one with `distribute`. */
  readonly pull?: PullSettings
}

/** A dead-lettered event, whose attempts are exhausted, and the events that wait behind it. */
export interface Parked {
  /** The entity or scope. It is empty with `order: 'log'`, and the position with `order: 'none'`. */
  readonly key: string
  /** Position of the event. */
  readonly position: number
  /** Number of events of the key that wait for it. */
  readonly waiting: number
  readonly attempts: number
  /** Message of the last failure. */
  readonly error: string
  readonly parkedAt: Date
}

/** The consumers of a store, running or not. */
export interface Consumers<Events extends EventType = AnyEvents> {
  /**
   * Creates a pull consumer. If it exists, this sets its filters and options, and keeps its checkpoint. While workers with
   * `distribute` are attached, their options stay, and another filter, `order` or `due` rejects with ERR_CONSUMER_RUNNING.
   */
  create(name: string, match?: Filter | readonly Filter[], options?: PullOptions): Promise<void>
  /**
   * Leases the next events of a pull consumer. Returns an empty list if there are none within `waitMs`. Rejects with
   * ERR_OVERLOADED if 1024 calls wait already.
   */
  receive(name: string, options?: ReceiveOptions): Promise<Lease<Events>[]>
  /** Ends or renews leases. Rejects with ERR_INVALID_ARGUMENT, and changes nothing, if a lease is not of this consumer. */
  settle(name: string, settlement: Settlement<string>): Promise<SettleResult<string>>
  /** The same by positions. It rejects a position that has not been delivered. */
  settle(name: string, settlement: Settlement): Promise<SettleResult>
  /** Lists them by name. */
  list(): Reading<ConsumerInfo>
  /** Returns the state of a consumer, or `undefined` if none has this name. */
  get(name: string): Promise<ConsumerInfo | undefined>
  /** Lists a consumer's parked (dead-lettered) events. Like the methods below, it rejects an unknown name. */
  parked(name: string): Reading<Parked>
  /** Redelivers the parked events of one key or of all, and the events that wait behind them. Returns the number of keys. */
  retry(name: string, key?: string): Promise<number>
  /** Skips the parked event of a key, and continues after it. */
  skip(name: string, key: string): Promise<void>
  /**
   * Moves the checkpoint of a pull consumer, or of one that is not running. Its handlers' appends stay deduplicated, unless
   * `again` asks for them to be made anew.
   */
  reset(
    name: string,
    options: { readonly from: 'start' | 'now' | number; readonly again?: boolean | undefined },
  ): Promise<void>
  /**
   * Deletes a pull consumer, or one that is not running. Returns whether there was one. Its handlers' appends stay
   * deduplicated: a new consumer of this name gets the original receipts. To have them made anew, use `reset()` with `again`
   * instead.
   */
  delete(name: string): Promise<boolean>
}
