// Decides what becomes of the events that a consumer's checkpoint has passed, and that only its new filters match. They
// are backfilled, or skipped because `from` says so. Otherwise the filters are refused.

import { positionOf } from '../../core/codec/checkpoint.js'
import { describe } from '../../core/errors/describe.js'
import { invalidArgument } from '../../core/errors/errors.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { LogQuery } from '../../core/read/query.js'
import { checkpointBefore } from '../../core/subscribe/follower.js'
import type { Job } from '../job.js'
import type { ConsumerRecord } from '../state/records.js'
import { filtersIdOf, type Handover } from './handover.js'
import type { Period } from './protocol.js'

/** Returns the position after which the job has asked for events. */
const wantedAfter = ({ start, isFromNow }: Job): number =>
  isFromNow ? Infinity : start === undefined ? -1 : positionOf(checkpointBefore(start))

function lastPeriodOf({ filters }: Job, { periods }: Handover): Period | undefined {
  const id = filtersIdOf(filters)
  return periods.findLast((period) => filtersIdOf(period.filters) === id)
}

/**
 * Returns the position after which a backfill starts. `arrivedAt` is the checkpoint when this process first asked for the
 * consumer. Filters that have run before, as in a rollback, continue where they stopped.
 */
export function backfillStart(job: Job, handover: Handover, arrivedAt: number): number {
  const id = filtersIdOf(job.filters)
  const noted = handover.waiting.find(([other]) => other === id)?.[1] ?? arrivedAt
  const after = Math.min(noted, arrivedAt)
  const period = lastPeriodOf(job, handover)
  return period ? Math.max(period.upTo, Math.min(after, wantedAfter(job))) : after
}

/** Rejects if the job has asked for events that neither the earlier filters nor a backfill deliver. */
export async function refuseSkipping(
  job: Job,
  stored: ConsumerRecord,
  handover: Handover,
): Promise<void> {
  // The reset of a record that was lost to damage leaves no filters to compare with.
  if (job.startsAfresh || stored.filters.length === 0 || lastPeriodOf(job, handover)) return
  const end = backfillStart(job, handover, positionOf(stored.after))
  let after = wantedAfter(job)
  for (const { filters, upTo } of [...handover.periods, { filters: [], upTo: end }]) {
    // What the stored filters match was settled when they were accepted.
    const known = [...filters, ...stored.filters]
    const first = await firstUnmatched(job, known, after, Math.min(upTo, end))
    if (first !== undefined) throw skipsEvents(job.name, first)
    after = Math.max(after, upTo)
  }
}

/** Finds the first event in a range that only the job's filters match. It bisects, because indexes answer counts. */
async function firstUnmatched(
  { context: { session }, filters }: Job,
  known: readonly CheckedFilter[],
  start: number,
  end: number,
): Promise<number | undefined> {
  const hasOne = async (after: number, asOf: number): Promise<boolean> => {
    const count = (some: readonly CheckedFilter[]): Promise<number> =>
      new LogQuery(session, some, { after, asOf, decrypt: false }).count()
    // In this order, events that expire between the two counts cannot cause a refusal.
    return (await count(known)) < (await count([...known, ...filters]))
  }
  if (start >= end || !(await hasOne(start, end))) return undefined
  let [after, upTo] = [start, end]
  while (upTo - after > 1) {
    const middle = Math.floor((after + upTo) / 2)
    if (await hasOne(after, middle)) upTo = middle
    else after = middle
  }
  return upTo
}

const skipsEvents = (name: string, first: number): Error =>
  invalidArgument(
    'filter',
    `has changed, and now matches events that the consumer ${describe(name)} has passed without handling them, the first at position ${first}. To skip them, pass { from: 'now' }. To handle them, give them a consumer with another name, or stop this one and call consumers.reset(${describe(name)}, { from: ${first} }), which also repeats the finished events after that`,
  )
