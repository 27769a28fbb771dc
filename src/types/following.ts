// Subscriptions.
import type { Receipt } from './appends.js'
import type { Checkpoint, EventType, RecordedEvent } from './events.js'

/** The options of {@link Store.subscribe}. Pass either `from` or `after`, not both. */
export interface SubscribeOptions {
  /**
   * Where to start: at the oldest event (`'start'`), at the first event after this call (`'now'`), or at a position.
   * A cluster node has to ask its journal where `'now'` is, so await `caughtUp` before you append through another node.
   * Default: `'start'`.
   */
  readonly from?: 'start' | 'now' | number | undefined
  /** The position or checkpoint of the last event that you handled. -1 and `''` start at the oldest event. */
  readonly after?: number | Checkpoint | undefined
  /**
   * Skips events that have expired or were lost, and counts them in `missed`. Without this option, the loop throws
   * `ERR_HISTORY_HIDDEN` instead, unless it began at the start of the log and has not caught up yet. Default: `false`.
   */
  readonly partial?: boolean | undefined
  /** Aborting it ends the subscription, and its loop throws `signal.reason`. */
  readonly signal?: AbortSignal | undefined
}

/**
 * A catch-up subscription. A `for await` loop over it yields the stored events that match, and then waits for new ones.
 * Events arrive in position order, without gaps or duplicates. The subscription reads on demand and holds at most two
 * batches, so a slow loop does not affect the writer.
 *
 * The loop ends on `break`, on `close()`, and when the store closes. Several loops over one subscription share its
 * position, and the first to end closes it.
 *
 * The loop throws in these cases:
 *
 * - `ERR_POSITION_AHEAD` if the starting position is beyond the head.
 * - `ERR_CHECKPOINT_DIVERGED` if the log has a different event at the starting checkpoint.
 * - `ERR_HISTORY_HIDDEN` if it would skip expired events: see {@link SubscribeOptions.partial}.
 * - `ERR_CORRUPT` when it reaches damage, and `ERR_FORMAT` after the store is repaired.
 * - `signal.reason` when its signal is aborted.
 */
export interface Subscription<E extends EventType = EventType>
  extends AsyncIterable<RecordedEvent<E>, undefined>,
    AsyncDisposable {
  /**
   * Yields the events in arrays of up to about 512. The events of one append stay in one batch, unless the append alone
   * is larger than a batch.
   *
   * An empty batch means that the position has advanced without a match, or that the subscription has caught up, so you
   * can save a checkpoint. One comes at the end of the log, and then at least every 4096 events.
   */
  batches(): AsyncIterable<readonly RecordedEvent<E>[], undefined>
  /** Every matching event up to this position has been delivered. -1 is the start of the log. */
  readonly position: number
  /**
   * `position` as a checkpoint. Save it together with the results of handling the events, and pass it as `after` to
   * resume. On a remote store, accessing it throws before the first read, so await `caughtUp` first.
   */
  readonly checkpoint: Checkpoint
  /**
   * The number of matching events between the start and `position` that expired or were lost before they could be
   * delivered. After a compaction it is an estimate, as `docs/reference/reading.md` explains.
   */
  readonly missed: number
  /**
   * Whether every stored event had been delivered when it last checked the log. It is `false` while the server or the
   * journal is unreachable.
   */
  readonly live: boolean
  /**
   * Resolves the first time that the loop has handled all stored events and asks for more. Do not await it inside the
   * loop, because that deadlocks.
   */
  readonly caughtUp: Promise<void>
  /**
   * Adds a listener, which receives the current position. `'caughtUp'` is emitted whenever the subscription becomes
   * live, and `'fellBehind'` when more than one batch is waiting again.
   */
  on(event: 'caughtUp' | 'fellBehind', listener: (position: number) => void): this
  /** Removes a listener. */
  off(event: 'caughtUp' | 'fellBehind', listener: (position: number) => void): this
  /** Makes a waiting loop keep the process alive. This is the default. */
  ref(): this
  /** Allows the process to exit while the subscription waits for events. */
  unref(): this
  /** Closes the subscription and ends its loops. */
  close(): Promise<void>
}

/**
 * What `upTo()` waits for: all events of an append, given its receipt or the result of its command, or else a position.
 * For a command that appended nothing, it waits for the head.
 */
export type UpToTarget =
  Pick<Receipt, 'lastPosition'> | { readonly receipt: Receipt | undefined } | number

/** The options of `upTo()`. */
export interface UpToOptions {
  /** Aborting it rejects this call with the signal's reason. The projection or consumer continues. */
  readonly signal?: AbortSignal | undefined
}
