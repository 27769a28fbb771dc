// Prepares a run, once this process owns the consumer's name: loads the saved state, checks that the options are
// compatible with it, and saves the record with which the run starts.

import { isUnknownCall } from '../../../base/error-data.js'
import { invalidArgument } from '../../../base/errors.js'
import { hostname, pid, randomUUID, timeOrigin } from '../../../base/platform.js'
import { RESERVED_PREFIX } from '../../../base/system-events.js'
import { positionOf } from '../../../log/codec/checkpoint.js'
import type { StoreContext } from '../../../log/context.js'
import { checkpointAt } from '../../../log/read/by-position.js'
import type { Session } from '../../../log/read/session.js'
import { readHead, readVersion, readVersionWith } from '../../../log/read/single-events.js'
import { checkpointBefore, Follower, type FollowStart } from '../../../log/subscribe/follower.js'
import type { Checkpoint } from '../../../types/index.js'
import { COMMIT_CONSUMER, SAVE_CONSUMER } from '../calls.js'
import { keepsTimers } from '../due.js'
import { CrashDetector } from '../handler/crashes.js'
import type { Origin } from '../handler/delivery.js'
import type { Job } from '../job.js'
import { backfill, periodOf, type Standby } from '../ownership/backfill.js'
import { filtersIdOf, readHandover, sendNote } from '../ownership/handover.js'
import {
  type ConsumerRecord,
  encodeKey,
  type LeasingRecord,
  type Owner,
  PLACEHOLDER,
  PLACEHOLDER_KEY,
  pageName,
  readRecord,
} from '../state/records.js'
import type { SaveCall } from '../state/saving.js'
import { ConsumerState } from '../state/state.js'

/** A pull consumer holds only positions in memory, so it can afford a larger window and more slow keys. */
const LIMITS = { handler: { window: 1024, slow: 64 }, pull: { window: 4096, slow: Infinity } }

export interface PreparedRun {
  readonly origin: Origin
  readonly state: ConsumerState
  readonly crashes: CrashDetector
  /** Events that an earlier owner finished but could not save. */
  readonly finished: readonly Checkpoint[]
  /** The leases and workers of the previous run. */
  readonly earlier: LeasingRecord | undefined
}

export function newOwner(): Owner {
  return { holding: randomUUID(), host: hostname(), pid, startedAt: timeOrigin }
}

/** Returns the entity that gets one event for each reset of a consumer with `again`. */
export function resetsOf(consumer: string): string {
  return RESERVED_PREFIX + consumer
}

/** Counts a consumer's resets with `again`, including those whose events have expired or were deleted. */
export async function generationOf(session: Session, consumer: string): Promise<number> {
  const entity = resetsOf(consumer)
  try {
    return (await readVersionWith(session, entity, { hidden: true })) + 1
  } catch (error) {
    // An early server of 0.1.0 counts only visible events.
    if (!isUnknownCall(error)) throw error
    return (await readVersion(session, entity)) + 1
  }
}

/**
 * Loads the state that the previous run left, and saves the new run's first record. Saves reject once `lost` is
 * aborted.
 */
export async function prepare(
  job: Job,
  standby?: Standby,
  lost?: AbortSignal,
): Promise<PreparedRun> {
  const { context, name, filters, pull, options, start, holder } = job
  const { session, writer, time } = context
  const { order, due, concurrency } = options
  const stored = await readRecord(context.state, name)
  await checkStart(context, stored?.after ?? start)
  const after = stored?.after ?? (await checkpointOf(context, start))
  const since = stored?.since ?? randomUUID()
  const record: ConsumerRecord = {
    ...stored,
    ...{ after, since, order, filters, due, pull },
    // Earlier releases did not store this field, so a record without it counts as caught up.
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
  if (stored !== undefined) await adoptSavedState(state, stored)
  if (due || stored?.due)
    state.pendingWrites.keys.set(PLACEHOLDER_KEY, due && encodeKey(PLACEHOLDER, since))

  const generation = await generationOf(session, name)
  const handover = await readHandover(context.state, name, since)
  const hasOtherFilters =
    stored !== undefined && filtersIdOf(stored.filters) !== filtersIdOf(filters)
  const ended = hasOtherFilters && (await periodOf(job, stored))
  if (hasOtherFilters) await backfill(job, state, stored, handover, standby)

  const head = await readHead(session)
  const isQuiet = (): boolean => state.isQuiet(head, time.now())
  const crashes = new CrashDetector(stored?.run, holder.holding, concurrency, isQuiet)
  state.record = { ...record, run: pull ? undefined : crashes.marker }
  await state.save('always')
  if (ended) await sendNote(context, name, since, { begins: filtersIdOf(filters), ended })
  const origin = { context, name, generation, lineage: options.lineage }
  const finished = handover.finished.filter((one) => due || !state.schedule.isDone(positionOf(one)))
  return { origin, state, crashes, finished, earlier: stored?.leasing }
}

/**
 * Rejects a change of `due` or `order` while events are still waiting under the old option. It also marks for removal
 * the queue pages that an interrupted save or an earlier release has left unused.
 */
async function adoptSavedState(
  { context, name, record, waiting, timers, pendingWrites }: ConsumerState,
  stored: ConsumerRecord,
): Promise<void> {
  if (!keepsTimers(stored.due, record.due) && timers.size + waiting.size > 0) {
    const { first = positionOf(stored.after) + 1 } = waiting.summary('memory')
    const from = Math.min(timers.minPosition, first)
    throw invalidArgument(
      'options.due',
      `differs from that of '${name}', which has events that are scheduled, waiting or parked. If the field was renamed, list its former path in due.formerly. To schedule them again, call consumers.reset() first, with from: ${from}, the position of the oldest one that is not parked. That drops any parked events before it, so resolve those first. Over HTTP, delete the consumer and create it with that from`,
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

/** Throws if the start is not in this log, as when a checkpoint comes from before a restore. */
export async function checkStart({ session }: StoreContext, start: FollowStart): Promise<void> {
  // A follower's first step compares its checkpoint with the log. Without filters, it reads no events.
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
