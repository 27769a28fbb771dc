// The figures of a consumer's progress, as its owner reports them.

import type { WorkerInfo } from '../types/index.js'
import type { DueEntry, DueQueue } from './state/due-queue.js'
import type { KeyRecord } from './state/key.js'
import type { WaitingSummary } from './state/records.js'

/** What an owner reports to the writer. */
export interface OwnerProgress {
  readonly position: number
  /** Every event up to this position is done, parked, or counted in `overdue`. */
  readonly done: number
  /** How many events the consumer has missed, up to the position to which it has read the log. */
  readonly missed: { readonly events: number; readonly upTo: number }
  readonly unfinished: number
  readonly parked: number
  readonly error: string | undefined
  readonly errorSummary?: string | undefined
  /** The key that has this error, with its record if the owner has that in memory. */
  readonly failed?: { readonly key: string; readonly record?: KeyRecord | undefined } | undefined
  readonly wait?: WaitingSummary['wait']
  readonly paused: boolean
  /** The timers that are due, and neither done nor parked. */
  readonly overdue?: number
  readonly scheduled?: number
  readonly nextDueAt?: number | undefined
  readonly workers?: readonly WorkerInfo[] | undefined
}

interface ProgressInputs extends Pick<OwnerProgress, 'position' | 'missed' | 'paused' | 'workers'> {
  readonly waiting: WaitingSummary
  readonly recordOf?: (key: string) => KeyRecord | undefined
  /** How many keys in the window have been delivered to a handler. */
  readonly started: number
  /** The due timers that have left the queue but have not been delivered. Undefined for a consumer without timers. */
  readonly unstarted: readonly DueEntry[] | undefined
}

export async function progressOf(
  timers: DueQueue,
  now: number,
  { waiting, recordOf, started, unstarted, ...rest }: ProgressInputs,
): Promise<OwnerProgress> {
  const { parked, first = Infinity, newest, wait } = waiting
  const { error, errorSummary } = newest ?? {}
  const unfinished = waiting.unfinished + started
  const record = newest && recordOf?.(newest.key)
  const failed = newest && {
    key: newest.key,
    record: record && { ...record, backfill: undefined, finished: undefined },
  }
  const common = { ...rest, unfinished, parked, error, errorSummary, failed, wait }
  if (unstarted === undefined) return { ...common, done: Math.min(rest.position, first - 1) }
  const scheduled = timers.size + unstarted.length
  return {
    ...common,
    done: rest.position,
    scheduled,
    nextDueAt:
      scheduled > 0 ? Math.min(timers.nextDueAt, ...unstarted.map(([at]) => at)) : undefined,
    overdue: common.unfinished + unstarted.length + (await timers.countDue(now)),
  }
}
