// Starts a consumer whose name this process owns.

import { hostname } from 'node:os'
import { invalidArgument } from '../../base/errors.js'
import { pid, timeOrigin } from '../../base/platform.js'
import { RESERVED_PREFIX } from '../../base/system-events.js'
import { positionOf } from '../../log/codec/checkpoint.js'
import type { StoreContext } from '../../log/context.js'
import type { CheckedFilter } from '../../log/read/filter.js'
import { readEvent, readHead, readVersion } from '../../log/read/single-events.js'
import { encodeRecord } from '../../log/state/records.js'
import { checkpointBefore, Follower, type FollowStart } from '../../log/subscribe/follower.js'
import type { Checkpoint, Delivery, RecordedEvent } from '../../types/index.js'
import { backfilledKeys, periodOf, type Standby } from './backfill.js'
import type { Saved } from './calls.js'
import { SAVE_CONSUMER } from './calls.js'
import { Crashes } from './crashes.js'
import type { Origin } from './delivery.js'
import { idOf, readHandover, sendNote } from './handover.js'
import type { KeyRecord, Positioned } from './key.js'
import type { CheckedConsumerOptions } from './options.js'
import {
  type ConsumerRecord,
  encodeKey,
  type LeasingRecord,
  listKeys,
  type Owner,
  type PullRecord,
  readRecord,
} from './records.js'
import { LEASE_LIMITS, Schedule } from './schedule.js'

/** A consumer that is to be run. */
export interface Job {
  readonly open: StoreContext
  readonly name: string
  readonly filters: readonly CheckedFilter[]
  readonly options: Pick<CheckedConsumerOptions, 'order' | 'concurrency' | 'lineage'>
  readonly pull?: PullRecord
  /** Where a new consumer begins. */
  readonly start: FollowStart
  /** The owner that runs it. */
  readonly holder: Owner
}

export type Handler = (event: RecordedEvent, delivery: Delivery) => unknown

/** A call of `consume()`, checked. */
export interface HandlerJob extends Job {
  readonly handler: Handler
  readonly options: CheckedConsumerOptions
}

/** The state with which a run begins. */
export interface Prepared<E extends Positioned> {
  readonly origin: Origin
  readonly filters: readonly CheckedFilter[]
  readonly record: ConsumerRecord
  readonly schedule: Schedule<E>
  readonly crashes: Crashes<E>
  /** Events that an earlier owner has done, although the record says otherwise. */
  readonly finished: readonly Checkpoint[]
  /** The leases of the last run. */
  readonly earlier: LeasingRecord | undefined
  /** Rejects with ERR_CONSUMER_RUNNING if the name has gone to another process. */
  readonly save: (saved: Saved) => Promise<void>
}

export function newOwner(): Owner {
  return { holding: crypto.randomUUID(), host: hostname(), pid, startedAt: timeOrigin }
}

/** The entity whose events count how often a consumer's appends were to be made anew. */
export function resetsOf(consumer: string): string {
  return RESERVED_PREFIX + consumer
}

/** Reads where the consumer of this name has stopped, and notes that this one goes on. */
export async function prepare<E extends Positioned>(
  job: Job,
  standby: Standby | undefined,
): Promise<Prepared<E>> {
  const { open, name, filters, pull, options, start, holder } = job
  const { session, state, writer } = open
  const stored = await readRecord(state, name)
  const after = stored?.after ?? (await checkpointOf(open, start))
  const since = stored?.since ?? crypto.randomUUID()
  const ahead = stored?.ahead
  const checkpoint = positionOf(after)
  // A record of an older version does not say it.
  const hasCaughtUp = stored ? stored.hasCaughtUp !== false : checkpoint >= session.native.newest()
  const missed = stored?.missed
  const progress = { after, ahead, missed, hasCaughtUp }
  const keys = new Map<string, KeyRecord>()
  for await (const page of listKeys(state, name, since)) {
    for (const [key, waiting] of page) if (waiting !== undefined) keys.set(key, waiting)
  }
  if (stored !== undefined && stored.order !== options.order && keys.size > 0) {
    throw invalidArgument(
      'options.order',
      `is '${options.order}', but events of '${name}' still wait in the order '${stored.order}': let it finish them in that order, or use consumers.skip() or reset()`,
    )
  }
  const generation = (await readVersion(session, resetsOf(name))) + 1
  await checkStart(open, stored?.after ?? start)
  const handover = await readHandover(state, name, since)
  const other = stored && idOf(stored.filters) !== idOf(filters) ? stored : undefined
  const backfilled = other ? [...(await backfilledKeys(job, other, keys, handover, standby))] : []

  const { concurrency } = options
  const schedule = new Schedule<E>(
    concurrency,
    options.order === 'log',
    checkpoint,
    ahead,
    pull && LEASE_LIMITS,
  )
  const oldestFirst = [...new Map([...keys, ...backfilled])].sort(
    ([, a], [, b]) => a.position - b.position,
  )
  for (const [key, waiting] of oldestFirst) schedule.restore(key, waiting)
  const head = await readHead(session)
  const crashes = new Crashes(schedule, {
    marker: stored?.run,
    holding: holder.holding,
    head,
    concurrency,
  })
  const earlier = stored?.leasing
  const record: ConsumerRecord = {
    ...progress,
    order: options.order,
    filters,
    since,
    holder: writer.isOverRpc ? holder : undefined,
    ...(pull ? { pull, leasing: { leases: earlier?.leases ?? [] } } : { run: crashes.marker }),
  }
  const save = (saved: Saved): Promise<void> =>
    writer.call(SAVE_CONSUMER, { ...saved, name, holding: holder.holding })
  await save({
    keys: backfilled.map(([key, waiting]) => [key, encodeKey(waiting, since)]),
    record: encodeRecord(record),
    restsOn: checkpoint,
  })
  if (other)
    await sendNote(open, name, since, { begins: idOf(filters), ended: periodOf(other, keys) })
  const { firstOpen } = schedule
  const finished = handover.finished.filter((one) => positionOf(one) >= firstOpen)
  const origin = { open, name, generation, lineage: options.lineage }
  return { origin, filters, record, schedule, crashes, finished, earlier, save }
}

/** Throws if the log does not have the starting checkpoint. */
export async function checkStart({ session }: StoreContext, start: FollowStart): Promise<void> {
  // The first step of a follower compares its checkpoint with the log. This one finds nothing.
  const follower = new Follower(session, [], start)
  await follower.next()
  follower.close()
}

/** Returns the starting checkpoint from the state log. */
export async function checkpointOf(
  { session }: StoreContext,
  start: FollowStart,
): Promise<number | Checkpoint> {
  const checkpoint = checkpointBefore(start)
  if (typeof checkpoint === 'string' || checkpoint < 0) return checkpoint
  return (await readEvent(session, checkpoint))?.checkpoint ?? checkpoint
}
