// Dead letters. A key is parked when its event has used up its attempts, and stays so until an operator retries or
// skips that event. This file lists parked keys, and carries out those two calls on a consumer's state.

import type { StoreContext } from '../core/context.js'
import { readEvents } from '../core/read/by-position.js'
import { readHead } from '../core/read/single-events.js'
import type { Parked, ParkedOptions } from '../types/index.js'
import { type CheckedDue, dueFieldOf, dueTimeOf } from './due.js'
import { shownError } from './state/erasure.js'
import { eventsOfKey, type KeyRecord } from './state/key.js'
import { type ConsumerRecord, type KeyPage, listKeys, readKeys } from './state/records.js'
import type { ConsumerState } from './state/state.js'

/**
 * Identifies the events that were parked when `retry()` or `skip()` was called. If the call is repeated after a lost
 * connection, this keeps it from affecting events that were parked in the meantime.
 */
export interface ParkedSelection {
  readonly count: number
  /** Events that were parked after this time are excluded. */
  readonly parkedUpTo: number
  /** The event's position, if the call names a single key. */
  readonly position?: number | undefined
}

const selected =
  (only: ParkedSelection | undefined) =>
  ({ parkedAt, position }: KeyRecord): boolean =>
    parkedAt !== undefined &&
    parkedAt <= (only?.parkedUpTo ?? parkedAt) &&
    position === (only?.position ?? position)

/** The order in which the state log lists names. */
const compareKeys = (one: string, other: string): number =>
  Buffer.compare(Buffer.from(one), Buffer.from(other))

/** Lists the saved records of all parked keys, or of one. */
export async function* parkedKeys(
  { state }: StoreContext,
  name: string,
  { since, waiting }: ConsumerRecord,
  key?: string,
): AsyncGenerator<KeyPage, void> {
  // If no parked key was evicted, the index names them all, so the records of evicted retries need not be read.
  const cached =
    waiting?.index?.evicted.parked === 0 ? waiting.index.cached.toSorted(compareKeys) : undefined
  const known = key === undefined ? cached : [key]
  const pages = known ? [readKeys(state, name, since, known)] : listKeys(state, name, since)
  for await (const page of pages) yield page.filter(([, { parkedAt }]) => parkedAt !== undefined)
}

/**
 * Lists the dead letters for `consumers.parked()`. Each one needs a query that counts the events behind it, so the
 * first of each page is yielded alone, for callers that want only one.
 */
export async function* listParked(
  context: StoreContext,
  name: string,
  consumer: ConsumerRecord,
  { after, position: only, limit = Infinity }: ParkedOptions,
): AsyncGenerator<Parked[], void> {
  const { session } = context
  const describe = async ([key, record]: KeyPage[number], entity?: string): Promise<Parked> => {
    const { position, attempts, errorSummary, parkedAt = 0 } = record
    const waiting = await eventsOfKey(session, consumer, key, { after: position }).count()
    const error = await shownError(context, consumer, key, record)
    const known = { key, position, ...(entity !== undefined && { entity }), waiting, attempts }
    return { ...known, error, ...(errorSummary && { errorSummary }), parkedAt: new Date(parkedAt) }
  }
  const describeAll = async (keys: KeyPage): Promise<Parked[]> => {
    if (consumer.order === 'entity') return Promise.all(keys.map((one) => describe(one, one[0])))
    const positions = keys.map(([, { position }]) => position)
    // A dead letter has to be listed, and skipped, even if its event cannot be read.
    const events = await readEvents(session, positions, false).catch(() => [])
    return Promise.all(keys.map((one, nth) => describe(one, events[nth]?.entity)))
  }
  const isWanted = ([key, { position }]: KeyPage[number]): boolean =>
    (after === undefined || compareKeys(key, after) > 0) && position === (only ?? position)
  // A process that shares the directory learns of a deletion only when it reads.
  await readHead(session)
  let left = limit
  for await (const found of parkedKeys(context, name, consumer)) {
    const page = found.filter(isWanted).slice(0, left)
    yield describeAll(page.slice(0, 1))
    yield describeAll(page.slice(1))
    left -= page.length
    if (left === 0) return
  }
}

/** Schedules the event of one parked key, or of all, with a fresh set of attempts. Returns how many there were. */
export async function retryParked(
  state: ConsumerState,
  key: string | undefined,
  only: ParkedSelection | undefined,
): Promise<number> {
  const { waiting } = state
  let count = 0
  // These stay parked, so both passes below meet them.
  const withoutField = new Set<number>()
  const retry = async (names: readonly string[]): Promise<void> => {
    const dueTimes = state.record.due && (await unscheduledAmong(state, state.record.due, names))
    await waiting.withKeys(names, selected(only), (parked) => {
      const position = parked.nextPosition
      const dueAt = dueTimes?.get(position)
      if (!withoutField.has(position)) count++
      if (dueAt === undefined) waiting.resume(parked)
      else if (dueAt === 'missing') withoutField.add(position)
      else {
        state.timers.push([dueAt, position])
        waiting.resume(parked, parked.passParked())
      }
    })
  }
  // The writer counted the actual records. If our count differs, version 0.1.0 changed them while the consumer was
  // stopped.
  if (key === undefined && waiting.hasEvicted && only?.count !== waiting.parked)
    await waiting.reindex()
  await retry(key === undefined ? waiting.parkedInMemory : [key])
  if (key === undefined && waiting.parked > 0) {
    for await (const page of listKeys(state.context.state, state.name, state.record.since)) {
      await retry(page.filter(([, record]) => selected(only)(record)).map(([name]) => name))
      if (state.isSaveUrgent) await state.save()
    }
  }
  for (const name of key === undefined ? waiting.droppedWhileParked : [key])
    if (waiting.droppedWhileParked.delete(name)) count++
  await state.save()
  return count
}

/**
 * Reads the due times of timers that were parked for lack of one, by position, so that a retry fires none early. A
 * missing field may have been renamed. An invalid value is left out, because no option can correct it.
 */
async function unscheduledAmong(
  { waiting, context }: ConsumerState,
  due: CheckedDue,
  names: readonly string[],
): Promise<Map<number, number | 'missing'>> {
  const positions: number[] = []
  const isUnscheduled = ({ parkedAt, attempts }: KeyRecord) =>
    parkedAt !== undefined && attempts === 0
  await waiting.withKeys(names, isUnscheduled, (key) => positions.push(key.nextPosition))
  const times = new Map<number, number | 'missing'>()
  for (const event of await readEvents(context.session, positions, false)) {
    if (event === undefined) continue
    const time = dueTimeOf(due, event, context.session.conversions)
    if (typeof time === 'number') times.set(event.position, time)
    else if (dueFieldOf(due, event, context.session.conversions).value === undefined)
      times.set(event.position, 'missing')
  }
  return times
}

/** Skips the event of a parked key. Returns false if the key is not parked. */
export async function skipParked(
  state: ConsumerState,
  key: string,
  only: ParkedSelection | undefined,
): Promise<boolean> {
  let isSkipped = false
  await state.waiting.withKeys([key], selected(only), (parked) => {
    state.schedule.skip(parked)
    isSkipped = true
  })
  isSkipped ||= state.waiting.droppedWhileParked.delete(key)
  // Save even if nothing was skipped, because an earlier attempt of this call may have left an unsaved change.
  await state.save()
  return isSkipped
}

/**
 * Saves the consumer before a compaction. A given key is saved again, so that its record no longer reveals deleted or
 * redacted events. If all its events are gone, it stops waiting, even if it was parked.
 */
export async function passDeleted(state: ConsumerState, given: string | undefined): Promise<void> {
  const { waiting, context } = state
  // A process that shares the directory learns of a deletion only when it reads.
  if (given === undefined) await readHead(context.session)
  else await waiting.withKeys([given], undefined, ({ name }) => waiting.changed.add(name))
  await state.save()
  waiting.droppedWhileParked.clear()
}
