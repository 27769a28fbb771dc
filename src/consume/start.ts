// Starts a consumer whose name this process holds.

import type { CheckedConsumerOptions } from '../arguments/consumer.js'
import type { CheckedFilter } from '../arguments/filter.js'
import { invalidArgument } from '../engine/errors.js'
import { Follower, type FollowStart, placeBefore } from '../follow/follower.js'
import type { OpenStore } from '../lifecycle/parts.js'
import { readEvent, readVersion } from '../read/single-events.js'
import { encodeRecord } from '../state/records.js'
import type { Checkpoint, RecordedEvent } from '../types.js'
import { positionOf } from '../values/checkpoint.js'
import type { Saved } from './calls.js'
import { SAVE_CONSUMER } from './calls.js'
import type { ConsumerParts } from './consumer.js'
import type { Handler } from './handling.js'
import { type ConsumerRecord, type Holder, listKeys, readRecord } from './records.js'
import { Schedule } from './schedule.js'

/** A call of `consume()`, checked. */
export interface Job {
  readonly open: OpenStore
  readonly name: string
  readonly filters: readonly CheckedFilter[]
  readonly handler: Handler
  readonly options: CheckedConsumerOptions
  /** Where a new consumer begins. */
  readonly start: FollowStart
  readonly holder: Holder
}

/** The entity whose events count how often a consumer's appends were to be made anew. */
export function resetsOf(consumer: string): string {
  return `$consumer/${consumer}`
}

/** Reads where the consumer of this name has stopped, and notes that this one goes on. */
export async function prepare({
  open,
  name,
  filters,
  handler,
  options,
  start,
  holder,
}: Job): Promise<ConsumerParts> {
  const { session, state, writer } = open
  const stored = await readRecord(state, name)
  const after = stored?.after ?? (await placeOf(open, start))
  const since = stored?.since ?? crypto.randomUUID()
  const ahead = stored?.ahead
  const place = positionOf(after)
  // A record of an older version does not say it.
  const hasCaughtUp = stored ? stored.hasCaughtUp !== false : place >= session.native.newest()
  const missed = stored?.missed
  const progress = { after, ahead, missed, hasCaughtUp }
  const record: ConsumerRecord = {
    ...progress,
    order: options.order,
    filters,
    since,
    holder: writer.isLinked ? holder : undefined,
  }
  const isOneKey = options.order === 'log'
  const schedule = new Schedule<RecordedEvent>(options.concurrency, isOneKey, place, ahead)
  for await (const page of listKeys(state, name, since)) {
    for (const [key, waiting] of page) if (waiting !== undefined) schedule.restore(key, waiting)
  }
  if (stored !== undefined && stored.order !== options.order && schedule.hasKeys) {
    throw invalidArgument(
      'options.order',
      `is '${options.order}', but events of '${name}' still wait in the order '${stored.order}': let it finish them in that order, or use consumers.skip() or reset()`,
    )
  }
  const generation = (await readVersion(session, resetsOf(name))) + 1
  await checkStart(open, stored?.after ?? start)
  const save = (saved: Saved): Promise<void> =>
    writer.call(SAVE_CONSUMER, { ...saved, name, holding: holder.holding })
  await save({ record: encodeRecord(record), restsOn: place })
  return { origin: { open, name, generation }, filters, handler, options, record, schedule, save }
}

/** Throws if the log does not have the place where to begin. */
export async function checkStart({ session }: OpenStore, start: FollowStart): Promise<void> {
  // The first step of a follower compares its place with the log. This one finds nothing.
  const follower = new Follower(session, [], start)
  await follower.next()
  follower.close()
}

/** Gives the place where to begin, as the state log has it. */
export async function placeOf(
  { session }: OpenStore,
  start: FollowStart,
): Promise<number | Checkpoint> {
  const place = placeBefore(start)
  if (typeof place === 'string' || place < 0) return place
  return (await readEvent(session, place))?.checkpoint ?? place
}
