// Subscriptions.
import type { Checkpoint, EventType, RecordedEvent } from './events.js'

export interface SubscribeOptions {
  /** The first event that may come: the oldest, the next one after the call, or the one at a position. Default: `'start'`. */
  readonly from?: 'start' | 'now' | number | undefined
  /**
   * The last event that was handled before, by its position or checkpoint; -1 and `''` are the start. A position beyond the
   * head is rejected with ERR_POSITION_AHEAD, the checkpoint of another event with ERR_CHECKPOINT_DIVERGED.
   */
  readonly after?: number | Checkpoint | undefined
  /** Ends the subscription on an abort. Its loop throws `signal.reason`. */
  readonly signal?: AbortSignal | undefined
}

/**
 * A catch-up subscription: a position in the log that advances as events are taken. A loop over it waits for new events once it
 * has caught up. It ends on `break`, `close()` and the store's `close()`, and throws `signal.reason` on an abort.
 *
 * All loops over a subscription share its position, and the first one that ends closes it.
 */
export interface Subscription<E extends EventType = EventType>
  extends AsyncIterable<RecordedEvent<E>, undefined>,
    AsyncDisposable {
  /**
   * Yields the events in batches of about 512. A batch ends where an append ends, unless that append alone is larger. An empty
   * batch means that the position advanced, and nothing matched.
   */
  batches(): AsyncIterable<readonly RecordedEvent<E>[], undefined>
  /** Everything that matches up to this position has been delivered; -1 is the start. */
  readonly position: number
  /** The same position as a checkpoint, for `after`. Store it with the results of handling the events. */
  readonly checkpoint: Checkpoint
  /**
   * Number of matching events between its start and `position` that were never delivered, because they had expired. For purged
   * events only entity and fact are known, so some may not have matched.
   */
  readonly missed: number
  /** Whether everything had been delivered at the last check of the log. */
  readonly live: boolean
  /** Resolves when everything that was stored has been handled, and the loop asks for more, for the first time. Not within the loop. */
  readonly caughtUp: Promise<void>
  /** Calls the listener whenever the subscription becomes live, or when more is waiting than one batch. */
  on(event: 'caughtUp' | 'fellBehind', listener: (position: number) => void): this
  /** Removes a listener. */
  off(event: 'caughtUp' | 'fellBehind', listener: (position: number) => void): this
  /** Keeps the process alive while the subscription waits for events. This is the default, until `unref()`. */
  ref(): this
  /** Lets the process end while the subscription waits for events. */
  unref(): this
  /** Closes the subscription and ends its loops. */
  close(): Promise<void>
}
