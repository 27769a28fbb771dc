// Consumers: subscriptions whose checkpoint the store keeps, with retries and dead letters.

import type { AppendOptions, DeliveryDurability, Receipt } from './appends.js'
import type {
  AnyEvents,
  EventType,
  NewEvent,
  OneOrMore,
  RecordedEvent,
  StoreEvents,
} from './events.js'
import type { ConditionCheck, Filter } from './filters.js'
import type { Execute } from './folds.js'
import type { UpToOptions, UpToTarget } from './following.js'
import type { ClearFieldCheck } from './personal.js'
import type { Reading } from './reads.js'

/** The second argument of a consumer's handler. You can destructure it. */
export interface Delivery<Events extends EventType = AnyEvents> {
  /** The number of this attempt, starting at 1. It may start at 1 again after a restart. */
  readonly attempt: number
  /**
   * Aborted when the consumer stops waiting for this handler, because it has closed or has lost the event's lease. The
   * event is then delivered again.
   */
  readonly signal: AbortSignal
  /**
   * Appends like {@link Store.append}, but only once for this consumer, event and step. If the handler runs again, the
   * call stores nothing, and returns the original receipt with `duplicate: true`. If the attempt that appended has thrown,
   * a later one may store another fact, such as `charged` after `chargeFailed`. After a crash, the first decision stands.
   *
   * @param events The events to append. They must not have ids, because the store derives those.
   * @param options The options of an append, and `step`. If a handler appends more than once, pass a different `step`
   *   each time.
   */
  append<
    E extends EventType = StoreEvents<Events>,
    Name extends string = string,
    Star extends string | 0 = never,
    Key extends PropertyKey = never,
  >(
    events: OneOrMore<NewEvent<E> & ClearFieldCheck<StoreEvents<Events>, Name>>,
    options?: AppendOptions<Events> &
      ConditionCheck<Star, Key> & { readonly step?: string | undefined },
  ): Promise<Receipt>
  /**
   * Runs a command like {@link Store.execute}, but only once for this consumer, event and entity. If the handler runs
   * again, nothing more is stored, and the original receipt is returned. If a handler runs several commands on one
   * entity, or several that each cover a query or several entities, pass a different `id` to each.
   */
  execute: Execute<Events>
}

/** A failed attempt to handle an event. */
export interface Failure {
  /** The event that the handler received. */
  readonly event: RecordedEvent
  /** The number of the attempt, starting at 1. */
  readonly attempt: number
  /** The value that the handler threw. */
  readonly error: unknown
}

/**
 * When a timer fires: at a time taken from the event, plus an offset. `docs/reference/consumers.md` has the detailed
 * rules.
 *
 * @example
 * ```ts
 * await store.append({ entity: 'trial:1', fact: 'started', payload: { endsAt: '2020-01-31T12:00:00Z' } })
 *
 * const due = { at: 'payload.endsAt', afterMs: -3 * 86_400_000 } // three days before the end
 * await using reminders = await store.consume('reminders', { fact: 'started' }, (event) => {
 *   console.log('remind', event.entity) // remind trial:1
 * }, { from: 'start', due })
 * await reminders.upTo()
 * ```
 */
export interface Due {
  /**
   * `'occurredAt'`, or the path of a field such as `'payload.endsAt'` or `'metadata.deliverAt'`. Default:
   * `'occurredAt'`.
   *
   * The field must hold an ISO 8601 time, or milliseconds since 1970. A time without a zone is in UTC. It is read from
   * the stored event, so it must not be encrypted. An event without a valid time is dead-lettered.
   */
  readonly at?: string | readonly string[] | undefined
  /** Milliseconds to add to that time. A negative number fires the timer earlier. Default: 0. */
  readonly afterMs?: number | undefined
}

/**
 * A limit on how many attempts a consumer starts in any period of a certain length. `docs/reference/consumers.md` has
 * the detailed rules.
 *
 * @example
 * ```ts
 * await store.append({ entity: 'order:1', fact: 'placed' })
 *
 * const rateLimit = { max: 100, windowMs: 60_000 } // 100 a minute
 * await using mails = await store.consume('mails', { fact: 'placed' }, (event) => {
 *   console.log('mail', event.entity) // mail order:1
 * }, { from: 'start', rateLimit })
 * await mails.upTo()
 * ```
 */
export interface RateLimit {
  /** The number of attempts, including retries. They may all start at once. */
  readonly max: number
  /** The length of the sliding window, in milliseconds, up to a year. */
  readonly windowMs: number
}

/** The options of {@link Store.consume}. */
export interface ConsumerOptions {
  /**
   * Where a new consumer starts: at the oldest event (`'start'`), at the first event after this call (`'now'`), or at a
   * position. A new consumer is refused without it, and one that already has a checkpoint continues from there.
   *
   * A changed filter is refused if it adds events that lie between this start and the checkpoint, because they would be
   * skipped. With `'now'`, they are skipped as asked.
   */
  readonly from?: 'start' | 'now' | number | undefined
  /**
   * The *key* within which events are handled one at a time, in log order: each `'entity'`, each `'scope'`, or the
   * whole `'log'`. With `'none'`, each event is its own key, and waits for no other. Default: `'entity'`.
   */
  readonly order?: 'entity' | 'scope' | 'log' | 'none' | undefined
  /**
   * Turns each event into a durable timer, which is delivered when it is due instead of at once. This implies
   * `order: 'none'`, and any other `order` is rejected.
   */
  readonly due?: Due | undefined
  /**
   * Shares the events among all processes that run a consumer of this name, which are then called workers. Otherwise
   * one process handles all events, and the others are standbys. Default: `false`.
   */
  readonly distribute?: boolean | undefined
  /** Whether events are delivered only once they are in the bucket. Default: as the store's `durability` says. */
  readonly durability?: DeliveryDurability | undefined
  /**
   * How long a worker may be dead, frozen or disconnected before its events go to the other workers, in milliseconds,
   * up to a day. Raise it if handlers block the event loop. Requires `distribute`. Default: 5000.
   */
  readonly leaseMs?: number | undefined
  /**
   * The most handlers that run at once in this process, from 1 to 1024. A handler counts until its promise settles,
   * even if its signal was aborted. With `distribute`, each worker has this limit.
   *
   * Default: 1, except that without `distribute`, up to 64 handlers that have run for over a second do not count. Set
   * it to 1 if handlers must never overlap.
   */
  readonly concurrency?: number | undefined
  /**
   * The most handlers that run at once in all workers together. It does not raise the `concurrency` of each. Default:
   * no limit.
   */
  readonly globalConcurrency?: number | undefined
  /**
   * Limits how often the handler is called, in all workers together and across restarts. An event that waits for it
   * uses no attempt. Default: no limit.
   */
  readonly rateLimit?: RateLimit | undefined
  /** The maximum number of attempts for each event. Retries during an outage do not count. Default: 10. */
  readonly attempts?: number | undefined
  /**
   * The first and the longest delay before a retry, in milliseconds, each up to a year. The delay doubles after each
   * failure, with some random jitter. Default: `[100, 30_000]`.
   */
  readonly retryDelayMs?: readonly [first: number, most: number] | undefined
  /**
   * What happens when an event's last attempt fails. `'park'` dead-letters the event, and holds back the later events
   * of its key until you call `consumers.retry()` or `consumers.skip()`. `'stop'` stops the consumer, and is not
   * allowed with `distribute`. Default: `'park'`.
   */
  readonly onExhausted?: 'park' | 'stop' | undefined
  /**
   * Adds `causationId` and `correlationId` to the metadata of events that the handler writes through its
   * {@link Delivery}, so that {@link Store.lineage} can trace them. It keeps values that you set yourself, and changes
   * only metadata that is absent or a plain object. Default: `false`.
   */
  readonly lineage?: boolean | undefined
  /** Aborting it closes the consumer. */
  readonly signal?: AbortSignal | undefined
  /**
   * Called when an attempt fails and will be retried. Without this listener, the first failure raises the warning
   * `TETRALOG_HANDLER_FAILED`.
   */
  readonly onRetry?: ((failure: Failure) => void) | undefined
  /** Called when an event is dead-lettered. */
  readonly onParked?: ((failure: Failure) => void) | undefined
  /**
   * Called when the consumer detects an outage, because several keys fail and nothing succeeds. Until the next success,
   * retries are throttled and do not use up attempts. It is not called for `consumers.pause()`.
   */
  readonly onPaused?: ((failure: Failure) => void) | undefined
}

/** The options of a pull consumer, whose events are fetched with `consumers.receive()`. */
export interface PullOptions extends Pick<ConsumerOptions, 'from' | 'order' | 'due'> {
  /** The maximum number of attempts for each event. After the last one, the event is dead-lettered. Default: 10. */
  readonly attempts?: number | undefined
  /** The most events that are leased at once, to all workers together. Default: no limit. */
  readonly globalConcurrency?: number | undefined
  /** Limits how often events are leased, to all workers together and across restarts. Default: no limit. */
  readonly rateLimit?: RateLimit | undefined
  /**
   * The visibility timeout: how long a worker has to settle or renew a received event, in milliseconds, up to a day. An
   * expired lease counts as a failed attempt. Default: 30,000.
   */
  readonly leaseMs?: number | undefined
  /**
   * The first and the longest delay before a retry, in milliseconds. The consumer backs off and detects outages as
   * {@link Store.consume} does. Default: `[100, 30_000]`.
   */
  readonly retryDelayMs?: readonly [first: number, most: number] | undefined
  /** Whether events are delivered only once they are in the bucket. Default: as the store's `durability` says. */
  readonly durability?: DeliveryDurability | undefined
  /** Any JSON value of up to 16 KiB, for your own use. `consumers.get()` returns it in `pull`. */
  readonly metadata?: unknown
}

/** The stored options of a pull consumer. */
export interface PullSettings
  extends Pick<
    PullOptions,
    'globalConcurrency' | 'rateLimit' | 'retryDelayMs' | 'durability' | 'metadata'
  > {
  /** The key within which events are delivered one at a time. */
  readonly order: NonNullable<ConsumerOptions['order']>
  /** The maximum number of attempts for each event. */
  readonly attempts: number
  /** How long a lease lasts, in milliseconds. */
  readonly leaseMs: number
}

/** The options of {@link Consumers.receive}. */
export interface ReceiveOptions {
  /** The maximum number of events, from 1 to 4096. Default: 10. */
  readonly limit?: number | undefined
  /** How long to wait for the first event, in milliseconds, up to 300,000. Default: 0. */
  readonly waitMs?: number | undefined
  /**
   * A name for the caller. A caller whose attempts all fail is slowed down while the others continue. Default: one
   * name for each `Store` object.
   */
  readonly worker?: string | undefined
  /** Aborting it ends the wait. */
  readonly signal?: AbortSignal | undefined
}

/** An event that is reserved for one worker until the worker settles it or the lease expires. */
export interface Lease<Events extends EventType = AnyEvents> {
  /**
   * The event. If the store's event type declares personal data, it has that type, so that you must check `erased`.
   * Otherwise its payload is `unknown`.
   */
  readonly event: RecordedEvent<
    0 extends 1 & Events
      ? EventType
      : [Extract<Events, { readonly '~erased': true }>] extends [never]
        ? EventType
        : Events
  >
  /** The number of this attempt, starting at 1. */
  readonly attempt: number
  /** The id of this lease, to pass to `settle()`. */
  readonly lease: string
}

/** The outcome of received events, as lists of their lease ids. An event may appear in only one list. */
export interface Settlement<Id extends number | string = number> {
  /**
   * Events that were handled successfully. This is accepted even after the lease has expired, so this list also takes
   * positions.
   */
  readonly done?: readonly Id[] | undefined
  /** Events that failed. They are delivered again, or dead-lettered if this was their last attempt. */
  readonly retry?: readonly string[] | undefined
  /** Events that failed permanently. They are dead-lettered at once. */
  readonly park?: readonly string[] | undefined
  /** Events to deliver again without using up an attempt. */
  readonly release?: readonly string[] | undefined
  /** The earliest time at which to deliver the events in `release` again, as a `Date` or in ISO 8601. */
  readonly retryAt?: Date | string | undefined
  /** Events that are still being handled. Their leases start again. */
  readonly renew?: readonly string[] | undefined
  /** The error message for the events in `retry` and `park`. Without `encryption`, it is saved in plaintext. */
  readonly error?: string | undefined
}

/** A {@link Settlement} as a `Store` takes it. */
export interface StoreSettlement<Id extends number | string = number>
  extends Omit<Settlement<Id>, 'error'> {
  /**
   * The error for the events in `retry` and `park`, or its message. Without `encryption`, the message is saved in
   * plaintext. Pass the error itself, so that an outage of the store uses up no attempt of the events in `retry`.
   */
  readonly error?: string | Error | undefined
}

/** The result of {@link Consumers.settle}. */
export interface SettleResult<Id extends number | string = number> {
  /**
   * The leases or positions on which the call had no effect, because they were already settled or had expired. `done`
   * takes effect even for an expired lease.
   */
  readonly ignored: readonly Id[]
}

/** A consumer that was started in this process with {@link Store.consume}. It is either active or a standby. */
export interface Consumer extends AsyncDisposable {
  /** The name under which its checkpoint is saved. */
  readonly name: string
  /**
   * Whether it is handling events in this process. It is `false` after closing, and on a standby, which takes over when
   * the process that runs the consumer closes it or dies.
   */
  readonly active: boolean
  /**
   * The checkpoint. Every event up to this position has been handled, except for timers and the events of keys that are
   * slow, awaiting a retry or dead-lettered. It does not change on a standby.
   */
  readonly position: number
  /** Whether it is active, and had handled every stored event when it last checked the log. */
  readonly live: boolean
  /**
   * Waits until every event up to a position has been handled or dead-lettered. It waits for retries, but not for
   * timers that are not due yet. It also waits for a rate limit, and for the end of a pause. It works on a standby, and rejects if the consumer stops first.
   *
   * Do not await it in the consumer's own handler, because that deadlocks.
   *
   * @param target A receipt, the result of a command, or a position. Default: the head at the time of the call.
   * @param options A `signal` that ends the wait. Without a target, they can be the first argument.
   */
  upTo(target?: UpToTarget | Required<UpToOptions>, options?: UpToOptions): Promise<void>
  /**
   * Resolves when the consumer is closed, or rejects with the error that stopped it. If you do not handle the
   * rejection, Node.js reports it as unhandled.
   */
  readonly stopped: Promise<void>
  /** Makes the consumer keep the process alive until it is closed. This is the default. */
  ref(): this
  /** Allows the process to exit while the consumer waits for events. */
  unref(): this
  /**
   * Stops delivering events, waits for running handlers, and saves the checkpoint. Events whose handlers do not finish
   * in time are delivered again on the next run.
   *
   * @param options `timeoutMs` is how long to wait for running handlers, in milliseconds. Default: 5000.
   */
  close(options?: { readonly timeoutMs?: number | undefined }): Promise<void>
}

/** A process that runs a consumer with `distribute`. */
export interface WorkerInfo {
  /** The host name of its machine. */
  readonly host: string
  /** Its process id. */
  readonly pid: number
  /** Whether all of its recent attempts failed. While other workers succeed, it then receives few events. */
  readonly failing: boolean
}

/**
 * The status of a consumer. If the consumer is stopped, or the store was opened with `readOnly`, the figures are those
 * of its last saved checkpoint.
 */
export interface ConsumerInfo {
  /** The name of the consumer. */
  readonly name: string
  /** The checkpoint. Every event up to this position is handled, dead-lettered, or waiting for its turn. */
  readonly position: number
  /**
   * The number of positions between the head and the first event that is neither handled nor dead-lettered. It can be
   * greater than the distance from `position` to the head.
   *
   * With `due`, it is the number of due timers that are unfinished, plus the positions that the consumer has not read
   * yet.
   */
  readonly lag: number
  /**
   * The number of matching events that expired or were lost before they were handled, since the consumer's first
   * checkpoint. It includes events that expired while the consumer was stopped. After a compaction it is an estimate,
   * as `docs/reference/reading.md` explains. It also includes events that were skipped because they cannot be decrypted.
   */
  readonly missed: number
  /**
   * Identifies the losses so far, for {@link Consumers.acknowledgeMissed}. It rises with each loss, and is not a count.
   * Present only while a loss is unacknowledged. Events that were gone when it began at `'start'` need no acknowledgement.
   */
  readonly lossMark?: number
  /** The number of keys with an event that is being handled or is waiting for a retry. */
  readonly unfinished: number
  /** The number of keys with a dead-lettered event. */
  readonly parked: number
  /** The number of timers that have not been delivered. The timer of a deleted event counts until it is due. */
  readonly scheduled: number
  /** When the first of those timers is due. */
  readonly nextDueAt: Date | undefined
  /**
   * The message of the newest failure among the unfinished and dead-lettered events, or `undefined` if there is none.
   * With more than 512 keys of either kind, it may also be `undefined` after the event that failed last is resolved.
   */
  readonly error: string | undefined
  /**
   * Why the consumer cannot run or save its progress, or why its events wait for the store, and since when. It keeps
   * trying. Present only meanwhile. In a cluster, only the node that runs the consumer knows that it cannot run or save.
   * A worker that cannot reach the store lists that in the `problems()` of its own process instead.
   */
  readonly problem?: string
  /** Whether any process is running the consumer. */
  readonly running: boolean
  /**
   * Whether it was paused with {@link Consumers.pause}, or has detected an outage. Only the former sets `pausedAt`.
   * During an outage, retries are throttled, and do not use up attempts.
   */
  readonly paused: boolean
  /** When {@link Consumers.pause} was called. Present only until the consumer is resumed. */
  readonly pausedAt?: Date
  /** The connected workers of a consumer with `distribute`. */
  readonly workers: readonly WorkerInfo[]
  /** The filters that select its events. */
  readonly filters: readonly Filter[]
  /** When its events are due. Present only for a consumer with timers. */
  readonly due?: Due & {
    /** The former paths of the field, if it was given any over HTTP or by an earlier release. */
    readonly formerly?: readonly (string | readonly string[])[]
  }
  /** Its stored options. Present only for a pull consumer, or one with `distribute`. */
  readonly pull?: PullSettings
}

/** A dead letter: an event whose attempts are used up. It holds back the later events of its key. */
export interface Parked {
  /**
   * The key, to pass to `retry()` or `skip()`. It is the entity or the scope, `''` with `order: 'log'`, and the event's
   * position with `order: 'none'`.
   */
  readonly key: string
  /** The position of the event. */
  readonly position: number
  /** The entity of the event. It may be missing if the event has been deleted, or cannot be read. */
  readonly entity?: string
  /** The number of later events of the same key that are held back. */
  readonly waiting: number
  /** The number of attempts that were made. */
  readonly attempts: number
  /**
   * The message of the last failure, with what the error's `code`, `errors` and `cause` add to it. With `encryption`, it is erased with the one subject whose data the attempt used,
   * or else by the next erasure. It is also erased when the event, or an earlier one of its entity, is deleted or redacted.
   */
  readonly error: string
  /** When the event was dead-lettered. */
  readonly parkedAt: Date
}

/** The options of {@link Consumers.parked}. */
export interface ParkedOptions {
  /** Continues a listing after this key. */
  readonly after?: string | undefined
  /** Lists only the event at this position, if it is parked. */
  readonly position?: number | undefined
  /** The maximum number of dead letters. Default: all. */
  readonly limit?: number | undefined
}

/** The result of retrying or skipping one dead letter. */
export interface Unparked {
  /** Whether any process is running the consumer. If none is, the change is saved, and delivery waits for the next run. */
  readonly running: boolean
}

/**
 * Inspects and manages the consumers of a store, whether or not they are running. It also provides *pull consumers*,
 * whose workers fetch events instead of registering a handler.
 *
 * Methods that take the name of an existing consumer reject an unknown name, except for `get()` and `delete()`.
 *
 * @example
 * ```ts
 * await store.consumers.create('mails', { fact: 'placed' }, { from: 'now' })
 * await store.append({ entity: 'order:1', fact: 'placed' })
 *
 * for (const { event, attempt, lease } of await store.consumers.receive('mails', { waitMs: 5000 })) {
 *   console.log(event.entity, attempt) // order:1 1
 *   await store.consumers.settle('mails', { done: [lease] })
 * }
 * ```
 */
export interface Consumers<Events extends EventType = AnyEvents> {
  /**
   * Creates a pull consumer. If it already exists, this updates its filters and options, and keeps its checkpoint, so
   * you can call it at every start. `order` and `due` cannot change while events are waiting or scheduled.
   *
   * While workers with `distribute` are connected, their definition applies. A different filter, `order` or `due` then
   * rejects with `ERR_CONSUMER_RUNNING`, and the other options are ignored.
   *
   * @throws {TetralogError} `ERR_INVALID_ARGUMENT` if the consumer is new and `from` is left out, or if it has a filter
   *   and `match` is left out.
   */
  create(name: string, match?: Filter | readonly Filter[], options?: PullOptions): Promise<void>
  /**
   * Leases the next events of a pull consumer. Returns an empty array if none arrives within `waitMs`. Report the
   * outcome of each event with `settle()`.
   *
   * @throws {TetralogError} `ERR_OVERLOADED` if 1024 calls are already waiting.
   */
  receive(name: string, options?: ReceiveOptions): Promise<Lease<Events>[]>
  /**
   * Reports the outcome of received events, or renews their leases.
   *
   * @throws {TetralogError} `ERR_INVALID_ARGUMENT` if this consumer did not issue one of the leases. Nothing is changed
   *   then.
   */
  settle(name: string, settlement: StoreSettlement<string>): Promise<SettleResult<string>>
  /**
   * Reports the outcome of received events, with positions in `done`. The other lists take only leases, because a
   * position could stand for another worker's.
   *
   * @throws {TetralogError} `ERR_INVALID_ARGUMENT` if one of the positions has not been delivered.
   */
  settle(
    name: string,
    settlement: StoreSettlement<number | string>,
  ): Promise<SettleResult<number | string>>
  /** Lists all consumers, ordered by name. */
  list(): Reading<ConsumerInfo>
  /** Returns the status of a consumer, or `undefined` if there is none with this name. */
  get(name: string): Promise<ConsumerInfo | undefined>
  /** Lists a consumer's dead letters, ordered by key. */
  parked(name: string, options?: ParkedOptions): Reading<Parked>
  /**
   * Delivers one dead letter from `parked()` again, followed by the events that it held back.
   *
   * @throws {TetralogError} `ERR_NOT_PARKED` if that event is no longer parked. Nothing is changed then.
   */
  retry(name: string, event: Pick<Parked, 'key' | 'position'>): Promise<Unparked>
  /**
   * Delivers dead-lettered events again, followed by the events that they held back.
   *
   * @param name The name of the consumer.
   * @param key The key whose event to retry. Default: all keys.
   * @returns The number of keys that are retried.
   */
  retry(name: string, key?: string): Promise<number>
  /**
   * Gives up on one dead letter from `parked()`, and continues with the later events of its key.
   *
   * @throws {TetralogError} `ERR_NOT_PARKED` if that event is no longer parked. Nothing is changed then.
   */
  skip(name: string, event: Pick<Parked, 'key' | 'position'>): Promise<Unparked>
  /** Gives up on whichever event of a key is parked now, and continues with the key's later events. */
  skip(name: string, key: string): Promise<void>
  /**
   * Stops a consumer from starting any event, retry or timer, in all processes, until `resume()`. Running handlers
   * continue, and the call does not wait for them. The pause survives restarts and resets, and `problems()` lists it.
   * Pausing a paused consumer changes nothing.
   *
   * @throws {TetralogError} `ERR_INVALID_ARGUMENT` for a SQL projection, which cannot be paused.
   */
  pause(name: string): Promise<void>
  /** Ends the pause that `pause()` began. It changes nothing if there is none. */
  resume(name: string): Promise<void>
  /**
   * Records that you know of the events that a consumer has missed, which ends its problem `EVENTS_MISSED`. The problem
   * stays, or returns, if the consumer misses more after it has shown that mark.
   *
   * @param name The name of the consumer.
   * @param lossMark The `lossMark` that you have seen.
   * @throws {TetralogError} `ERR_INVALID_ARGUMENT` if the consumer has not reached that mark.
   */
  acknowledgeMissed(name: string, lossMark: number): Promise<void>
  /**
   * Moves the checkpoint of a stopped consumer or a pull consumer, so that it repeats or skips events.
   *
   * The appends that its handlers have already made stay deduplicated, unless you pass `again: true`. That option
   * records an `$again` event in the entity `$consumer/NAME`. If the call then rejects with `written: 'unknown'`,
   * `again` may have taken effect without the new checkpoint, so repeat the call.
   *
   * @param name The name of the consumer.
   * @param options `from` is where to continue: `'start'`, `'now'` or a position. `discard: true` gives up the
   *   timers, dead letters and other unfinished events before that.
   * @throws {TetralogError} `ERR_INVALID_ARGUMENT` if there are such events, and `discard` is not set.
   */
  reset(
    name: string,
    options: {
      readonly from: 'start' | 'now' | number
      readonly again?: boolean | undefined
      readonly discard?: boolean | undefined
    },
  ): Promise<void>
  /**
   * Deletes a stopped consumer or a pull consumer, and returns whether it existed.
   *
   * The appends that its handlers have made stay deduplicated, so a new consumer with this name gets the original
   * receipts. To store them again, call `reset()` with `again: true` instead.
   */
  delete(name: string): Promise<boolean>
}
