// The figures of a consumer's progress, as its owner reports them.

import type { DueEntry, DueQueue } from '../../log/state/due-queue.js'
import type { WorkerInfo } from '../../types/index.js'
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
  /** How many keys in the window have been delivered to a handler. */
  readonly started: number
  /** The due timers that have left the queue but have not been delivered. Undefined for a consumer without timers. */
  readonly unstarted: readonly DueEntry[] | undefined
}

export async function progressOf(
  timers: DueQueue,
  now: number,
  { waiting, started, unstarted, ...rest }: ProgressInputs,
): Promise<OwnerProgress> {
  const { parked, first = Infinity, newest, wait } = waiting
  const { error, errorSummary } = newest ?? {}
  const unfinished = waiting.unfinished + started
  const common = { ...rest, unfinished, parked, error, errorSummary, wait }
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
