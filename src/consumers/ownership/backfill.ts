// Delivers the events that a consumer skipped during a rolling deployment that changed its filters.
//
// Suppose a new version of a service adds `refunded` to a consumer's filter. While it waits as a standby, the old
// version moves the checkpoint past `refunded` events. When the new version takes over, it finds those events and adds
// them as waiting keys. The checkpoint never moves back, and ordering and retries work as usual.

import { positionOf } from '../../core/codec/checkpoint.js'
import { LogQuery } from '../../core/read/query.js'
import { checkpointBefore } from '../../core/subscribe/follower.js'
import type { RecordedEvent } from '../../types/index.js'
import type { Job } from '../job.js'
import { startOfNew } from '../omissions.js'
import { refuseWithoutDue } from '../run/regrouping.js'
import { scheduleTimer } from '../run/timers.js'
import { deliverable, keyOf, pendingAt } from '../state/key.js'
import { type ConsumerRecord, listKeys, readRecord } from '../state/records.js'
import type { ConsumerState } from '../state/state.js'
import { backfillStart, refuseSkipping } from './filter-changes.js'
import { filtersIdOf, type Handover, readHandover, sendNote } from './handover.js'
import type { Period } from './protocol.js'

/** How many events are compared with the earlier filters at a time. */
const PAGE = 1024

/** Where the consumer was when a process went on standby. */
export interface Standby {
  /** The `since` of the consumer's record at that time, or undefined if it had no record yet. */
  readonly since: string | undefined
  /** The backfill starts after this position. */
  readonly after: number
  /** Resolves when the handover note is stored. It is set only if the standby's filters differ from the owner's. */
  readonly noted?: Promise<void> | undefined
}

/**
 * Records where a standby began to wait. `position` is how far this process ran the consumer itself, if it did. `isNew` is
 * set while `consume()` can still reject.
 */
export async function beginStandby(
  job: Job,
  position: number | undefined,
  isNew: boolean,
): Promise<Standby> {
  const { context, name, filters } = job
  const record = await readRecord(context.state, name).catch(() => null)
  if (!record) {
    const start = isNew && record === undefined ? startOfNew(name, job.start) : job.start
    const after =
      start === undefined ? context.session.native.newest() : positionOf(checkpointBefore(start))
    return { since: undefined, after }
  }
  if (isNew) refuseWithoutDue(name, record, job.options)
  const { since } = record
  const after = Math.min(positionOf(record.after), position ?? Number.POSITIVE_INFINITY)
  const waits = filtersIdOf(filters)
  if (waits === filtersIdOf(record.filters)) return { since, after }
  if (isNew) await refuseSkipping(job, record, await readHandover(context.state, name, since))
  return { since, after, noted: sendNote(context, name, since, { waits, after }) }
}

/** Returns a record's filters, with the position up to which they are done. That is before any unfinished backfill. */
export async function periodOf({ context, name }: Job, record: ConsumerRecord): Promise<Period> {
  let upTo = positionOf(record.after)
  for await (const page of listKeys(context.state, name, record.since))
    for (const [, { backfill, position }] of page) if (backfill) upTo = Math.min(upTo, position - 1)
  return { filters: record.filters, upTo }
}

/**
 * Finds the events that the new owner's filters match and that earlier filters skipped, and adds them to its state as
 * waiting keys or timers.
 */
export async function backfill(
  job: Job,
  state: ConsumerState,
  stored: ConsumerRecord,
  handover: Handover,
  standby: Standby | undefined,
): Promise<void> {
  const { periods } = handover
  const checkpoint = positionOf(stored.after)
  const isOfRecord = standby !== undefined && (standby.since ?? stored.since) === stored.since
  const arrivedAt = isOfRecord ? Math.min(standby.after, checkpoint) : checkpoint
  let after = backfillStart(job, handover, arrivedAt)
  const passed = new Map<string, number[]>()
  for (const { filters, upTo } of [...periods, { filters: stored.filters, upTo: checkpoint }]) {
    for await (const event of passedEvents(job, after, {
      filters,
      upTo: Math.min(upTo, checkpoint),
    })) {
      const key = keyOf(job.options.order, event)
      if (job.options.due) scheduleTimer(state, event)
      else if (passed.get(key)?.push(event.position) === undefined)
        passed.set(key, [event.position])
    }
    after = Math.max(after, upTo)
  }
  await state.waiting.withKeys([...passed.keys()])
  for (const [name, found] of passed) {
    const record = state.waiting.get(name)?.record
    const { before = record?.position ?? checkpoint + 1, positions: earlier = [] } =
      record?.backfill ?? {}
    const positions = [...new Set([...earlier, ...found])]
      .filter((position) => position < before)
      .sort((one, other) => one - other)
    const [first] = positions
    if (first !== undefined)
      state.waiting.add(name, {
        ...pendingAt(first),
        backfill: { positions, before },
        finished: record?.finished,
      })
  }
}

/** Yields the events of a period that match the job's filters, but not the filters that applied during the period. */
async function* passedEvents(
  { context: { session }, name, filters }: Job,
  first: number,
  period: Period,
): AsyncGenerator<RecordedEvent, void> {
  for (let after = first; after < period.upTo;) {
    const wanted = await new LogQuery(session, filters, {
      after,
      asOf: period.upTo,
      limit: PAGE,
      decrypt: false,
    }).toArray()
    const last = wanted.at(-1)?.position
    if (last === undefined) return
    const skipped = new Map(wanted.map((event) => [event.position, event]))
    for await (const { position } of new LogQuery(session, period.filters, {
      after,
      asOf: last,
      decrypt: false,
    }))
      skipped.delete(position)
    yield* deliverable(name, filters, [...skipped.values()])
    after = last
  }
}
