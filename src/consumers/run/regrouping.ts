// Carries a consumer's unfinished events over to another `order`, or between having `due` and not having it.
//
// A waiting key is named after the order under which it began to wait. So the run lists the unfinished events of each
// old key, and groups them into new keys, as a backfill does. The new keys get a new `since`. They therefore replace the
// old ones at the moment when the consumer's record is saved, however many commits they need.

import { positionOf } from '../../core/codec/checkpoint.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { readEvents } from '../../core/read/by-position.js'
import type { RecordedEvent } from '../../types/index.js'
import type { EventSelection } from '../options.js'
import type { DueEntry } from '../state/due-queue.js'
import {
  countExpiredOfKey,
  deliverable,
  eventsOfKey,
  type KeyRecord,
  keyOf,
  pendingAt,
} from '../state/key.js'
import { type ConsumerRecord, listKeys, oldestTimerOf } from '../state/records.js'
import { ConsumerState } from '../state/state.js'
import { scheduleTimer } from './timers.js'

/** How many timers are read at a time. */
const PAGE = 1024

type Grouping = Pick<EventSelection, 'order' | 'due'>
/** An unfinished event, with the record that a key has if it begins with that event. */
type Unfinished = readonly [event: RecordedEvent, record: KeyRecord]

/** Refuses to start without `due` while timers are pending, because that is more likely a mistake than a decision. */
export function refuseWithoutDue(name: string, stored: ConsumerRecord, { due }: Grouping): void {
  const oldest = oldestTimerOf(stored)
  if (due !== undefined || oldest === Infinity) return
  const from = Math.min(oldest, stored.waiting?.first ?? Infinity)
  throw invalidArgument(
    'options.due',
    `is left out, but the consumer '${name}' has pending timers. Pass it again, or due: {} to let them keep their times while new events are due at once. To deliver them now, stop the consumer and call consumers.reset() with from: ${from}, which drops any parked events before that position. Over HTTP, delete the consumer and create it with that from`,
  )
}

/** Whether a consumer has keys or timers that mean something else under the next options. */
export async function needsRegrouping(
  { state }: ConsumerState['context'],
  name: string,
  stored: ConsumerRecord,
  next: Grouping,
): Promise<boolean> {
  if (stored.order === next.order && !stored.due === !next.due) return false
  if (oldestTimerOf(stored) < Infinity) return true
  for await (const page of listKeys(state, name, stored.since)) if (page.length > 0) return true
  return false
}

/** Adds the unfinished events of the `stored` record to a state that has none. Returns the names of the old keys. */
export async function regroup(state: ConsumerState, stored: ConsumerRecord): Promise<string[]> {
  const { waiting, record } = state
  const oldNames = new Set<string>()
  const groups = new Map<string, KeyRecord[]>()
  for await (const [event, own] of unfinishedOf(state, stored, oldNames)) {
    const name = keyOf(record.order, event)
    if (record.due && own.parkedAt === undefined) scheduleTimer(state, event)
    else if (groups.get(name)?.push(own) === undefined) groups.set(name, [own])
  }
  waiting.successes = stored.waiting?.successes ?? 0
  const before = positionOf(stored.after) + 1
  // A key that overwrites an old one goes last, so that it is saved together with the record.
  const names = [...groups.keys()].sort((one, other) => +oldNames.has(one) - +oldNames.has(other))
  for (const name of names) {
    const events = (groups.get(name) as KeyRecord[]).sort((a, b) => a.position - b.position)
    let first = events[0] as KeyRecord
    // A key has one due time, and none of its events may be delivered before the time that it was given.
    for (const { isDeferred, dueAt } of events)
      if (isDeferred && dueAt > first.dueAt) first = { ...first, isDeferred, dueAt }
    const positions = events.map(({ position }) => position)
    const backfill = record.order === 'none' ? undefined : { positions, before }
    waiting.add(name, { ...first, backfill })
  }
  return [...oldNames]
}

/** Yields the unfinished events up to the checkpoint. The log reader meets the later ones again. */
async function* unfinishedOf(
  state: ConsumerState,
  stored: ConsumerRecord,
  names: Set<string>,
): AsyncGenerator<Unfinished, void> {
  const { context, name } = state
  const { session } = context
  const checkpoint = positionOf(stored.after)
  for await (const page of listKeys(context.state, name, stored.since)) {
    for (const [key, record] of page) {
      names.add(key)
      if (record.position > checkpoint) continue
      const [after, { backfill }] = [record.position - 1, record]
      const asOf = stored.order === 'none' ? Number(key) : checkpoint
      const open = new Set(backfill?.positions)
      for await (const event of eventsOfKey(session, stored, key, {
        after,
        asOf,
        decrypt: false,
      })) {
        const { position } = event
        if (backfill && position < backfill.before && !open.delete(position)) continue
        if (record.finished?.includes(position)) continue
        if (!stored.due && deliverable(name, stored.filters, [event]).length === 0) continue
        yield [event, position === record.position ? record : pendingAt(position)]
      }
      if (!session.native.hasExpired) continue
      // No new key knows of the events that have expired meanwhile, wherever they were among the others.
      for (const position of open) if (position > after) await state.countIfExpired(position)
      const rest = { after: Math.max(after, (backfill?.before ?? 0) - 1), asOf }
      if (rest.after < asOf) state.missed += await countExpiredOfKey(session, stored, key, rest)
    }
  }
  const { timers } = ConsumerState.ofStopped(context, name, stored, async () => {})
  while (timers.size > 0) {
    const entries: DueEntry[] = []
    await timers.takeDue(Number.MAX_SAFE_INTEGER, entries, PAGE)
    const positions = entries.map(([, position]) => position)
    const events = await readEvents(session, positions, false)
    for (const [index, [dueAt, position]] of entries.entries()) {
      const event = events[index]
      if (event === undefined) await state.countIfExpired(position)
      else if (!names.has(String(position)))
        yield [event, { ...pendingAt(position), dueAt, isDeferred: true }]
    }
  }
}
