// Computes what `consumers.get()` reports. The figures come from the owner if the consumer is running, and otherwise
// from its saved record.

import { positionOf } from '../core/codec/checkpoint.js'
import type { WriterContext } from '../core/context.js'
import { limitExceeded } from '../core/errors/errors.js'
import { countMissed } from '../core/read/missed.js'
import { readHead } from '../core/read/single-events.js'
import { writtenFilters } from '../core/read/written-filters.js'
import type { ConsumerInfo } from '../types/index.js'
import { shownDue } from './due.js'
import { isImpersonal } from './encrypted-errors.js'
import { readLosses } from './ownership/handover.js'
import { consumerOwners } from './ownership/owners.js'
import { type OwnerProgress, progressOf } from './progress.js'
import { settingsOf } from './pull/options.js'
import { pullConsumers } from './pull/pull-consumers.js'
import { MAX_NAMES, revealErrors } from './revealing.js'
import { shownError } from './state/erasure.js'
import { type ConsumerRecord, decodeConsumer, readKeys, readPausedAt } from './state/records.js'
import { ConsumerState } from './state/state.js'
import { waitProblem } from './store-waits.js'

const savedMissed = ({ missed = 0, after }: ConsumerRecord): OwnerProgress['missed'] => ({
  events: missed,
  upTo: positionOf(after),
})

async function savedProgress(
  context: WriterContext,
  name: string,
  record: ConsumerRecord,
): Promise<OwnerProgress> {
  const state = ConsumerState.ofStopped(context, name, record, async () => {})
  if (record.waiting === undefined) await state.waiting.restore()
  const position = positionOf(record.after)
  return progressOf(state.timers, context.time.now(), {
    position,
    waiting: record.waiting ?? state.waiting.summary('memory'),
    missed: savedMissed(record),
    started: 0,
    unstarted: record.due && [],
    paused: false,
    workers: record.leasing?.workers?.map(([, worker]) => worker),
  })
}

/** Describes each of the named consumers. The result has undefined for an unknown name. */
export async function consumerInfos(
  context: WriterContext,
  names: readonly string[],
): Promise<(ConsumerInfo | undefined)[]> {
  if (names.length > MAX_NAMES) throw limitExceeded('names', 'consumers', MAX_NAMES, names.length)
  const [records, head] = [
    await context.state.getMany('consumer', names),
    await readHead(context.session),
  ]
  const describe = async (name: string, bytes: Uint8Array | undefined) =>
    bytes && infoOf(context, name, decodeConsumer(bytes), head)
  // An owner in another process may remove a page of timers just after the record was read, so try once more.
  const again = async (name: string) => describe(name, await context.state.get('consumer', name))
  return Promise.all(
    names.map((name, index) => describe(name, records[index]).catch(() => again(name))),
  )
}

async function errorOf(
  context: WriterContext,
  name: string,
  consumer: ConsumerRecord,
  { error, failed }: OwnerProgress,
): Promise<string | undefined> {
  const { deletionEpoch, hasExpired } = context.session.native
  if (failed === undefined || consumer.isExternal || (deletionEpoch === 0 && !hasExpired))
    return error
  const record =
    failed.record ?? (await readKeys(context.state, name, consumer.since, [failed.key]))[0]?.[1]
  return record && shownError(context, consumer, failed.key, record)
}

async function infoOf(
  context: WriterContext,
  name: string,
  record: ConsumerRecord,
  head: number,
): Promise<ConsumerInfo> {
  const { session } = context
  const { filters, order, due, pull } = record
  // The mark is read first, so that the count includes every loss that the mark covers.
  const { mark, acknowledged } = await readLosses(context, name, record)
  const { value: own, problem: ofOwner } =
    (await consumerOwners(context).ask(name, 'progress')) ?? {}
  const progress = own ?? (await savedProgress(context, name, record))
  const { position, done, missed, unfinished, parked, paused, nextDueAt } = progress
  const running = own
    ? !pullConsumers(context).isIdle(name)
    : await consumerOwners(context).runsElsewhere(name)
  const { errorSummary, wait } = progress
  const pausedAt = await readPausedAt(context.state, name)
  const saved = await errorOf(context, name, record, progress)
  const [error] = isImpersonal(saved)
    ? await revealErrors(context, { name, errors: [saved] })
    : [saved]
  const problem = ofOwner ?? (running && wait && waitProblem(name, wait))
  const countAfter = async ({ events, upTo }: OwnerProgress['missed']) =>
    events + (await countMissed(session, filters, { after: upTo }))
  // A pull consumer reads ahead without workers, and would notice a loss among those events only when one asks.
  const ifStopped = own && !running ? await countAfter(savedMissed(record)) : 0
  const count = Math.max(await countAfter(missed), ifStopped)
  const isAcknowledged = acknowledged && mark <= acknowledged.mark && count <= acknowledged.missed
  return {
    name,
    position: order === 'log' ? done : position,
    lag: Math.max(head - done, 0) + (progress.overdue ?? 0),
    missed: count,
    ...(count > 0 && !isAcknowledged && { lossMark: mark }),
    unfinished,
    parked,
    scheduled: progress.scheduled ?? 0,
    nextDueAt: nextDueAt === undefined ? undefined : new Date(nextDueAt),
    error,
    ...(errorSummary && { errorSummary }),
    ...(problem && { problem }),
    running,
    paused: paused || pausedAt !== undefined,
    ...(pausedAt !== undefined && { pausedAt: new Date(pausedAt) }),
    workers: (running && progress.workers) || [],
    filters: writtenFilters(filters),
    ...(due && { due: shownDue(due) }),
    ...(pull && { pull: settingsOf(order, pull) }),
  }
}
