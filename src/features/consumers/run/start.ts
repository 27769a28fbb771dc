// Starts a consumer whose name this process owns.

import { hostname } from 'node:os'
import { invalidArgument } from '../../../base/errors.js'
import { pid, timeOrigin } from '../../../base/platform.js'
import { RESERVED_PREFIX } from '../../../base/system-events.js'
import { positionOf } from '../../../log/codec/checkpoint.js'
import type { StoreContext } from '../../../log/context.js'
import { checkpointAt } from '../../../log/read/by-position.js'
import type { CheckedFilter } from '../../../log/read/filter.js'
import { readHead, readVersion } from '../../../log/read/single-events.js'
import { checkpointBefore, Follower, type FollowStart } from '../../../log/subscribe/follower.js'
import type { Checkpoint, Delivery, RecordedEvent } from '../../../types/index.js'
import { COMMIT_CONSUMER, SAVE_CONSUMER } from '../calls.js'
import { isSameDue } from '../due.js'
import { Crashes } from '../handler/crashes.js'
import type { Origin } from '../handler/delivery.js'
import type { CheckedConsumerOptions } from '../options.js'
import { backfill, periodOf, type Standby } from '../ownership/backfill.js'
import { idOf, readHandover, sendNote } from '../ownership/handover.js'
import {
  type ConsumerRecord,
  encodeKey,
  type LeasingRecord,
  type Owner,
  PLACEHOLDER,
  PLACEHOLDER_KEY,
  type PullRecord,
  pageName,
  readRecord,
} from '../state/records.js'
import type { SaveCall } from '../state/saving.js'
import { ConsumerState } from '../state/state.js'

/** A lease costs little memory, because only its position is held. So pull consumers read further ahead. */
const LIMITS = { handler: { window: 1024, slow: 64 }, pull: { window: 4096, slow: Infinity } }

/** A consumer that is to be run. */
export interface Job {
  readonly context: StoreContext
  readonly name: string
  readonly filters: readonly CheckedFilter[]
  readonly options: Pick<CheckedConsumerOptions, 'order' | 'due' | 'concurrency' | 'lineage'> &
    Pick<PullRecord, 'retryDelayMs'>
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

/** What a run begins with. */
export interface Prepared {
  readonly origin: Origin
  readonly state: ConsumerState
  readonly crashes: Crashes
  /** Events that an earlier owner has finished, although the record says otherwise. */
  readonly finished: readonly Checkpoint[]
  /** The leases of the last run. */
  readonly earlier: LeasingRecord | undefined
}

export function newOwner(): Owner {
  return { holding: crypto.randomUUID(), host: hostname(), pid, startedAt: timeOrigin }
}

/** The entity whose events count a consumer's resets with `again`. */
export function resetsOf(consumer: string): string {
  return RESERVED_PREFIX + consumer
}

/** Loads the state that the last run left, and records that this one continues it. Saves reject once `lost` is aborted. */
export async function prepare(job: Job, standby?: Standby, lost?: AbortSignal): Promise<Prepared> {
  const { context, name, filters, pull, options, start, holder } = job
  const { session, writer, time } = context
  const { order, due, concurrency } = options
  const stored = await readRecord(context.state, name)
  await checkStart(context, stored?.after ?? start)
  const after = stored?.after ?? (await checkpointOf(context, start))
  const since = stored?.since ?? crypto.randomUUID()
  const record: ConsumerRecord = {
    ...stored,
    ...{ after, since, order, filters, due, pull },
    // Earlier releases did not store this.
    hasCaughtUp: stored
      ? stored.hasCaughtUp !== false
      : positionOf(after) >= session.native.newest(),
    outage: stored?.outage ?? { isOn: false, firstSuccesses: 0 },
    holder: writer.isOverRpc ? holder : undefined,
    leasing: pull && { ...stored?.leasing, leases: stored?.leasing?.leases ?? [], upTo: undefined },
  }
  const write: SaveCall = async (saved, needsCurrentWriter) => {
    lost?.throwIfAborted()
    const call = needsCurrentWriter ? COMMIT_CONSUMER : SAVE_CONSUMER
    await writer.call(call, { ...saved, name, holding: holder.holding })
  }
  const limits = { concurrency, ...LIMITS[pull ? 'pull' : 'handler'] }
  const state = new ConsumerState({ context, name, stored, record, limits, write })
  await state.restore(options.retryDelayMs?.[1] ?? 0)
  if (stored !== undefined) await adopt(state, stored)
  if (due || stored?.due)
    state.pendingWrites.keys.set(PLACEHOLDER_KEY, due && encodeKey(PLACEHOLDER, since))

  const generation = (await readVersion(session, resetsOf(name))) + 1
  const handover = await readHandover(context.state, name, since)
  const hasOtherFilters = stored !== undefined && idOf(stored.filters) !== idOf(filters)
  const ended = hasOtherFilters && (await periodOf(job, stored))
  if (hasOtherFilters) await backfill(job, state, stored, handover, standby)

  const head = await readHead(session)
  const isQuiet = (): boolean => state.isQuiet(head, time.now())
  const crashes = new Crashes(stored?.run, holder.holding, concurrency, isQuiet)
  state.record = { ...record, run: pull ? undefined : crashes.marker }
  await state.save('always')
  if (ended) await sendNote(context, name, since, { begins: idOf(filters), ended })
  const origin = { context, name, generation, lineage: options.lineage }
  const finished = handover.finished.filter((one) => due || !state.schedule.isDone(positionOf(one)))
  return { origin, state, crashes, finished, earlier: stored?.leasing }
}

/** Refuses options that do not fit the events that are waiting, and removes pages that a crash or an earlier release has left unused. */
async function adopt(
  { context, name, record, waiting, timers, pendingWrites }: ConsumerState,
  stored: ConsumerRecord,
): Promise<void> {
  if (!isSameDue(stored.due, record.due) && timers.size + waiting.size > 0) {
    const { first = positionOf(stored.after) + 1 } = waiting.summary('memory')
    const from = Math.min(timers.minPosition, first)
    throw invalidArgument(
      'options.due',
      `differs from that of '${name}', which has events that are scheduled, waiting or parked. To schedule them again, call consumers.reset() first, with from: ${from}, the oldest one that is not parked. Over HTTP, delete the consumer and create it with that from`,
    )
  }
  if (stored.order !== record.order && waiting.size > 0) {
    throw invalidArgument(
      'options.order',
      `is '${record.order}', but events of '${name}' still wait in the order '${stored.order}': let it finish them in that order, or use consumers.skip() or reset()`,
    )
  }
  if (stored.waiting !== undefined) return
  const prefix = pageName(name, '')
  for await (const page of context.state.find('waiting', prefix)) {
    for (const own of page.map((entry) => entry.name.slice(prefix.length)))
      if (!timers.hasPage(own)) pendingWrites.pages.set(own, undefined)
  }
}

/** Throws if the log does not have the starting checkpoint. */
export async function checkStart({ session }: StoreContext, start: FollowStart): Promise<void> {
  // The first step of a follower compares its checkpoint with the log. This one finds nothing.
  const follower = new Follower(session, [], start)
  await follower.next()
  follower.close()
}

/** Returns the checkpoint with which a new or reset consumer starts. */
export async function checkpointOf(
  { session }: StoreContext,
  start: FollowStart,
): Promise<number | Checkpoint> {
  const checkpoint = checkpointBefore(start)
  if (typeof checkpoint === 'string' || checkpoint < 0) return checkpoint
  return checkpointAt(session, checkpoint)
}
