// What a run needs to know about its consumer.

import type { StoreContext } from '../core/context.js'
import type { CheckedFilter } from '../core/read/checked-filter.js'
import type { FollowStart } from '../core/subscribe/follower.js'
import type { Delivery, RecordedEvent } from '../types/index.js'
import type { CheckedConsumerOptions } from './options.js'
import type { Owner, PullRecord } from './state/records.js'

/** The validated description of a consumer that is to be run. */
export interface Job {
  readonly context: StoreContext
  readonly name: string
  readonly filters: readonly CheckedFilter[]
  readonly options: Pick<
    CheckedConsumerOptions,
    'order' | 'due' | 'concurrency' | 'maxHandlers' | 'rateLimit' | 'lineage'
  > &
    Pick<PullRecord, 'retryDelayMs'>
  readonly pull?: PullRecord
  /** Where the consumer starts, if it is new. Without it, a new consumer is refused. */
  readonly start: FollowStart | undefined
  /** Whether `start` stands for `'now'`, so that no earlier event is wanted. */
  readonly isFromNow?: boolean | undefined
  /** Whether the run begins at `start` even if the consumer exists. */
  readonly startsAfresh?: boolean
  /** Awaited after the last run, before the name is released. It never rejects. */
  readonly onLeave?: (() => Promise<void>) | undefined
  readonly owner: Owner
}

export type Handler = (event: RecordedEvent, delivery: Delivery) => unknown

/** The validated arguments of `consume()`. */
export interface HandlerJob extends Job {
  readonly handler: Handler
  /** See `newest-delivery.ts`. */
  readonly newestDelivery: { refuseIfLost(): Promise<void> }
  readonly options: CheckedConsumerOptions
}
