// Computes what `consumers.get()` reports. The figures come from the owner if the consumer is running, and otherwise
// from its saved record.

import { limitExceeded } from '../../base/errors.js'
import { positionOf } from '../../log/codec/checkpoint.js'
import { countMissed } from '../../log/read/missed.js'
import { readHead } from '../../log/read/single-events.js'
import type { DueEntry, DueQueue } from '../../log/state/due-queue.js'
import type { ConsumerInfo, WorkerInfo } from '../../types/index.js'
import type { ConsumerContext } from './context.js'
import { shownDue } from './due.js'
import { settingsOf } from './pull/options.js'
import { type ConsumerRecord, decodeConsumer, type WaitingSummary } from './state/records.js'
import { ConsumerState } from './state/state.js'

const MAX_NAMES = 1024

/** What an owner reports to the writer. Owners of earlier releases omit the optional fields. */
export interface Progress {
  readonly position: number
  /** Every event up to this position is done, parked, or counted in `overdue`. */
  readonly done: number
  /** How many events the consumer has missed, up to the position to which it has read the log. */
  readonly missed: { readonly events: number; readonly upTo: number }
  readonly unfinished: number
  readonly parked: number
  readonly error: string | undefined
  readonly paused: boolean
  /** The timers that are due, and neither done nor parked. */
  readonly overdue?: number
  readonly scheduled?: number
  readonly nextDueAt?: number | undefined
  readonly workers?: readonly WorkerInfo[] | undefined
}

interface ProgressInputs extends Pick<Progress, 'position' | 'missed' | 'paused' | 'workers'> {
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
): Promise<Progress> {
  const { parked, first = Infinity, newest } = waiting
  const common = { ...rest, unfinished: waiting.unfinished + started, parked, error: newest?.error }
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

async function savedProgress(
  context: ConsumerContext,
  name: string,
  record: ConsumerRecord,
): Promise<Progress> {
  const state = ConsumerState.ofStopped(context, name, record, async () => {})
  if (record.waiting === undefined) await state.restore()
  const position = positionOf(record.after)
  return progressOf(state.timers, context.time.now(), {
    position,
    waiting: record.waiting ?? state.waiting.summary('memory'),
    missed: { events: record.missed ?? 0, upTo: position },
    started: 0,
    unstarted: record.due && [],
    paused: false,
    workers: record.leasing?.workers?.map(([, worker]) => worker),
  })
}

/** Describes each of the named consumers. The result has undefined for an unknown name. */
export async function consumerInfos(
  context: ConsumerContext,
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

async function infoOf(
  context: ConsumerContext,
  name: string,
  record: ConsumerRecord,
  head: number,
): Promise<ConsumerInfo> {
  const { session, owners, pullConsumers } = context
  const { filters, order, due, pull } = record
  const own = (await owners.ask(name, 'progress'))?.value
  const progress = own ?? (await savedProgress(context, name, record))
  const { position, done, missed, unfinished, parked, error, paused, nextDueAt } = progress
  const running = own ? !pullConsumers.isIdle(name) : await owners.runsElsewhere(name)
  return {
    name,
    position: order === 'log' ? done : position,
    lag: Math.max(head - done, 0) + (progress.overdue ?? 0),
    missed: missed.events + (await countMissed(session, filters, { after: missed.upTo })),
    unfinished,
    parked,
    scheduled: progress.scheduled ?? 0,
    nextDueAt: nextDueAt === undefined ? undefined : new Date(nextDueAt),
    error,
    running,
    paused,
    workers: (running && progress.workers) || [],
    filters,
    ...(due && { due: shownDue(due) }),
    ...(pull && { pull: settingsOf(order, pull) }),
  }
}
