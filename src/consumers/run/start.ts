// Prepares a run, once this process owns the consumer's name: loads the saved state, adapts it to the
// options, and saves the record with which the run starts.

import { positionOf } from '../../core/codec/checkpoint.js'
import type { StoreContext } from '../../core/context.js'
import { isBucketUnavailable } from '../../core/errors/errors.js'
import { hostname, pid, randomUUID } from '../../core/loop/platform.js'
import { checkpointAt } from '../../core/read/by-position.js'
import type { Session } from '../../core/read/session.js'
import { readHead, readLastVersion } from '../../core/read/single-events.js'
import { checkpointBefore, Follower, type FollowStart } from '../../core/subscribe/follower.js'
import { RESERVED_PREFIX } from '../../core/system-events.js'
import type { Checkpoint } from '../../types/index.js'
import { NOTE_HANDOVER, SAVE_CONSUMER } from '../calls.js'
import { withStoredNames } from '../due.js'
import { CrashDetector } from '../handler/crashes.js'
import type { DeliveryOwner } from '../handler/delivery.js'
import type { Job } from '../job.js'
import { startOfNew } from '../omissions.js'
import { backfill, periodOf, type Standby } from '../ownership/backfill.js'
import { refuseSkipping } from '../ownership/filter-changes.js'
import {
  filtersIdOf,
  newestDamaged,
  noteOfStart,
  readHandover,
  sendNote,
} from '../ownership/handover.js'
import { lossNotes } from '../ownership/loss-notes.js'
import {
  type ConsumerRecord,
  type LeasingRecord,
  type Owner,
  pageName,
  readPausedAt,
  readRecord,
} from '../state/records.js'
import type { SaveCall } from '../state/saving.js'
import { ConsumerState } from '../state/state.js'
import { needsRegrouping, refuseWithoutDue, regroup } from './regrouping.js'
import { writerTime } from './writer-time.js'

/** A pull consumer holds only positions in memory, so it can afford a larger window and more slow keys. */
const LIMITS = { handler: { window: 1024, slow: 64 }, pull: { window: 4096, slow: Infinity } }

export interface PreparedRun {
  readonly origin: DeliveryOwner
  readonly state: ConsumerState
  readonly crashes: CrashDetector
  /** Events that an earlier owner finished but could not save. */
  readonly finished: readonly Checkpoint[]
  readonly isPaused: boolean
  /** The leases and workers of the previous run. */
  readonly earlier: LeasingRecord | undefined
}

export function newOwner(): Owner {
  return { holding: randomUUID(), host: hostname(), pid }
}

/** Returns the entity that gets one event for each reset of a consumer with `again`. */
export function resetsOf(consumer: string): string {
  return RESERVED_PREFIX + consumer
}

/** Counts a consumer's resets with `again`, including those whose events have expired or were deleted. */
export async function generationOf(session: Session, consumer: string): Promise<number> {
  return (await readLastVersion(session, resetsOf(consumer))) + 1
}

/**
 * Loads the state that the previous run left, and saves the new run's first record. Saves reject once `lost` is
 * aborted. The options are refused only if `isNew`, which means that the call that gave them can still reject.
 */
export async function prepare(
  job: Job,
  isNew: boolean,
  standby?: Standby,
  lost?: AbortSignal,
): Promise<PreparedRun> {
  const { context, name, filters, pull, options, owner } = job
  const { access, session, writer, time } = context
  const { order, concurrency } = options
  const stored = job.startsAfresh ? await afresh(job) : await readRecord(context.state, name)
  const due = withStoredNames(options.due, stored?.due)
  const start = stored?.after ?? startOfNew(name, job.start)
  await checkStart(context, start)
  const after = stored?.after ?? (await checkpointOf(context, start))
  if (stored !== undefined && isNew) refuseWithoutDue(name, stored, options)
  const regroups = stored !== undefined && (await needsRegrouping(context, name, stored, options))
  const kept = regroups ? undefined : stored
  const since = kept?.since ?? randomUUID()
  const record: ConsumerRecord = {
    ...stored,
    ...{ after, since, order, filters, due, pull, waiting: kept?.waiting, timers: kept?.timers },
    outage: stored?.outage ?? { isOn: false, firstSuccesses: 0 },
    owner: access.mode !== 'embedded' ? owner : undefined,
    leasing: pull && { ...stored?.leasing, leases: kept?.leasing?.leases ?? [], upTo: undefined },
  }
  const write: SaveCall = async (saved) => {
    lost?.throwIfAborted()
    await writer.call(SAVE_CONSUMER, { ...saved, name, holding: owner.holding })
  }
  const { window, slow } = LIMITS[pull ? 'pull' : 'handler']
  // If slow handlers count towards `concurrency`, their number needs no other limit.
  const isStrict = options.maxHandlers < Infinity && options.maxHandlers <= concurrency
  const limits = { concurrency, window, slow: isStrict ? Infinity : slow }
  const losses = lossNotes(context, name, since)
  const state = new ConsumerState({ context, name, stored, record, limits, write, losses })
  if (options.rateLimit) await writerTime(state)
  await state.restore(options.retryDelayMs?.[1] ?? 0)
  if (stored !== undefined && record.waiting === undefined) await removeUnusedPages(state)
  const oldKeys = regroups ? await regroup(state, stored) : []

  const generation = await generationOf(session, name)
  const handover = await readHandover(context.state, name, stored?.since ?? since)
  const hasOtherFilters =
    stored !== undefined && filtersIdOf(stored.filters) !== filtersIdOf(filters)
  if (hasOtherFilters && isNew) await refuseSkipping(job, stored, handover)
  const ended = hasOtherFilters && (await periodOf(job, stored))
  if (hasOtherFilters) await backfill(job, state, stored, handover, standby)

  const staleKeys = oldKeys.filter((key) => state.waiting.get(key) === undefined)

  const head = await readHead(session)
  const isQuiet = (): boolean => state.isQuiet(head, time.now())
  const crashes = new CrashDetector(stored?.run, owner.holding, concurrency, isQuiet)
  state.record = { ...record, run: pull ? undefined : crashes.marker }
  const isFresh = stored === undefined || job.startsAfresh
  const ofStart = isFresh && (await noteOfStart(context, filters, after))
  await state.save('always')
  if (ofStart) await sendNote(context, name, since, ofStart)
  if (ended) await sendNote(context, name, since, { begins: filtersIdOf(filters), ended })
  if (regroups) {
    // The new `since` has discarded the handover, which standbys with other filters still need.
    const previous = ended ? [[filtersIdOf(ended.filters), ended.upTo] as const] : []
    for (const [waits, after] of [...handover.waiting, ...previous])
      await sendNote(context, name, since, { waits, after })
    const { acknowledged, damagedAt } = handover
    const carried = (handover.losses ?? 0) + state.missed - (stored.missed ?? 0)
    // An acknowledgement without the losses would cover later ones.
    if (carried > 0)
      await writer.call(NOTE_HANDOVER, { name, since, note: { losses: carried, damagedAt } })
    if (acknowledged) await sendNote(context, name, since, { acknowledged, damagedAt })
    for (const key of staleKeys) state.pendingWrites.keys.set(key, undefined)
    await state.save()
  }
  const damagedAt = await newestDamaged(session, filters, after)
  if (damagedAt !== undefined) await sendNote(context, name, since, { damagedAt })
  const origin = { context, name, generation, lineage: options.lineage }
  const finished = handover.finished.filter((one) => due || !state.schedule.isDone(positionOf(one)))
  return {
    origin,
    state,
    crashes,
    finished,
    isPaused: (await readPausedAt(context.state, name)) !== undefined,
    earlier: stored?.leasing && { ...stored.leasing, leases: kept?.leasing?.leases ?? [] },
  }
}

/** Returns the record that a reset to the job's start would leave. Its new `since` invalidates all waiting keys. */
async function afresh({ context, name, filters, options, start }: Job): Promise<ConsumerRecord> {
  const after = await checkpointOf(context, startOfNew(name, start))
  return { after, order: options.order, filters, since: randomUUID() }
}

/** Marks for removal the queue pages that an interrupted save or other options have left unused. */
async function removeUnusedPages({
  context,
  name,
  timers,
  pendingWrites,
}: ConsumerState): Promise<void> {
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

/**
 * Turns a position into a checkpoint, if its event can be read. A restored server may lack the consumer's record, so the
 * start is used again, and the same position could then skip new events.
 */
export async function pinnedStart(context: StoreContext, start: FollowStart): Promise<FollowStart> {
  // An existing consumer ignores its start, and must not need the bucket for it.
  const checkpoint = await checkpointOf(context, start).catch((error: unknown) =>
    isBucketUnavailable(error) ? undefined : Promise.reject(error),
  )
  return typeof checkpoint === 'string' ? checkpoint : start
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
