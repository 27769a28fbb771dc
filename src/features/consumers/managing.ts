// Handles the writer calls for consumers. A call about a running consumer is carried out by that consumer.

import { describe } from '../../base/describe.js'
import { fromNative, hasCode, invalidArgument, isOutdatedDecision } from '../../base/errors.js'
import { unlessAborted } from '../../base/loop/abort.js'
import { now, wait } from '../../base/platform.js'
import { AGAIN } from '../../base/system-events.js'
import { positionOf } from '../../log/codec/checkpoint.js'
import { appendHere } from '../../log/own-append.js'
import type { CheckedFilter } from '../../log/read/filter.js'
import type { Session } from '../../log/read/session.js'
import { readHead } from '../../log/read/single-events.js'
import { querySpec } from '../../log/read/spec.js'
import { encodeRecord } from '../../log/state/records.js'
import type { Call, Effect, NewValue } from '../../log/writer.js'
import type { ConsumerInfo, Parked } from '../../types/index.js'
import type { AwaitedPosition, Hold, ParkedKey, Reset, SavedBy } from './calls.js'
import type { ConsumerContext } from './context.js'
import { removeHandover } from './handover.js'
import {
  eventsOfKey,
  isSelected,
  type KeyRecord,
  OpenKeys,
  type ParkedSelection,
  triedAnew,
} from './key.js'
import { consumerName } from './options.js'
import type { OwnerCall, Progress } from './owners.js'
import { settingsOf } from './pull/options.js'
import {
  type ConsumerRecord,
  encodeKey,
  keyRecordName,
  listKeys,
  nullIfLost,
  readRecord,
  unknownConsumer,
} from './records.js'
import { checkpointOf, checkStart, resetsOf } from './start.js'

export async function hold(
  { owners, dispatchers }: ConsumerContext,
  { name, holder }: Hold,
  call: OwnerCall,
): Promise<void> {
  await dispatchers.stopIfIdle(name)
  return owners.hold(consumerName(name), holder, call)
}

export function save(
  { owners }: ConsumerContext,
  { name, holding, keys = [], record, restsOn }: SavedBy,
): Promise<void> {
  return owners.whileHeld(name, holding, (state) =>
    Promise.all([
      ...keys.map(([key, value]) => state.set('waiting', keyRecordName(name, key), value, restsOn)),
      record && state.set('consumer', name, record, restsOn),
    ]),
  )
}

/** Makes all running consumers save their checkpoints. One that cannot notifies its owner. */
export async function saveAll({ owners }: ConsumerContext): Promise<void> {
  await Promise.allSettled(owners.names.map((name) => owners.ask(name, 'saved')))
}

/** Waits until the owner of a name has done everything up to a position. Returns false if there is none, or it ends before. */
export async function awaitPosition(
  { owners }: ConsumerContext,
  { name, position }: AwaitedPosition,
  { signal }: Call,
): Promise<boolean> {
  return (
    (await unlessAborted(
      owners.ask(name, 'upTo', position).catch(() => undefined),
      signal,
    )) !== undefined
  )
}

export async function get(open: ConsumerContext, name: string): Promise<ConsumerInfo | undefined> {
  const record = await readRecord(open.state, name)
  if (record === undefined) return undefined
  const running = (await open.owners.ask(name, 'progress'))?.value
  const { position, done, missed, unfinished, parked, error, paused } =
    running ?? (await savedProgress(open, name, record))
  return {
    name,
    position,
    lag: Math.max((await readHead(open.session)) - done, 0),
    missed: missed.events + (await missedAfter(open.session, record.filters, missed.upTo)),
    unfinished,
    parked,
    error,
    running: running ? !open.dispatchers.isIdle(name) : await open.owners.runsElsewhere(name),
    paused,
    filters: record.filters,
    ...(record.pull && { pull: settingsOf(record.order, record.pull) }),
  }
}

export async function parked(open: ConsumerContext, name: string): Promise<Parked[]> {
  await open.owners.ask(name, 'saved')
  const consumer = await readRecord(open.state, name)
  if (consumer === undefined) throw await unknownConsumer(open.state, name)
  const all: Parked[] = []
  for await (const [key, record] of parkedKeys(open, name, consumer.since)) {
    const { position, attempts, error, parkedAt = 0 } = record
    const rest = eventsOfKey(open.session, consumer, key, { after: position })
    all.push({
      key,
      position,
      waiting: await rest.count(),
      attempts,
      error,
      parkedAt: new Date(parkedAt),
    })
  }
  return all
}

export const retry = (
  open: ConsumerContext,
  parked: ParkedKey<string | undefined>,
  effect: Effect,
): Promise<number> => unpark(open, 'retry', parked, effect)

export async function skip(
  open: ConsumerContext,
  parked: ParkedKey,
  effect: Effect,
  { isRepeated, retry }: Call,
): Promise<void> {
  const count = await unpark(open, 'skip', parked, effect)
  // A client of version 1 cannot be informed of what its first attempt has done.
  if (count > 0 || (isRepeated && retry === undefined)) return
  throw invalidArgument(
    'key',
    `is ${describe(parked.key)}, which has no parked event in the consumer '${parked.name}'`,
  )
}

/** How long to search for a consumer that is changing its owner. */
const UNPARK_MS = 5000

/** Takes up the events that are parked now, in the consumer where it runs or else in its records. Returns their number. */
async function unpark(
  open: ConsumerContext,
  how: 'retry' | 'skip',
  parked: ParkedKey<string | undefined>,
  effect: Effect,
): Promise<number> {
  const only = await effect.plan(() => selectParked(open, parked))
  for (const until = now() + UNPARK_MS; ; await wait(50)) {
    // An owner that fails to save has acted all the same, and saves later.
    const running = await open.owners.ask(parked.name, how, parked.key, only).catch(throwUnknown)
    if (running !== undefined || only.count === 0)
      return Math.max(Number(running?.value ?? 0), only.count)
    try {
      await changeParked(open, parked, only, effect, how === 'skip' ? 1 : 0)
      return only.count
    } catch (error) {
      if (!hasCode(error, 'ERR_CONSUMER_RUNNING')) throw error
      // An owner that is stopped may still act on what it was asked.
      if (now() >= until) throwUnknown(error)
    }
  }
}

export function reset(
  open: ConsumerContext,
  { name, start, isAgain, since }: Reset,
  effect: Effect,
): Promise<void> {
  return open.dispatchers.whileStopped(name, async () => {
    const old = await readRecord(open.state, name).catch(nullIfLost)
    if (old === undefined) throw await unknownConsumer(open.state, name)
    // A client without a retry header has sent it before.
    if (old?.since === since) return
    await checkStart(open, start)
    const after = await checkpointOf(open, start)
    // With this id, a retry stores no second event.
    if (isAgain) await appendHere(open, { entity: resetsOf(name), fact: AGAIN, id: since })
    const { order = 'entity', filters = [], pull } = old ?? {}
    // Records of keys belong to the consumer as it was before, so they no longer count.
    const hasCaughtUp = positionOf(after) >= open.session.native.newest()
    const value = encodeRecord({
      after,
      hasCaughtUp,
      order,
      filters,
      since,
      pull,
    } satisfies ConsumerRecord)
    await effect
      .commit([{ kind: 'consumer', name, value, restsOn: await readHead(open.session) }])
      .catch((error: unknown) =>
        isAgain && !isOutdatedDecision(error) ? throwUnknown(error) : Promise.reject(error),
      )
    await removeKeys(open, name, since)
  })
}

export function remove(open: ConsumerContext, name: string, effect: Effect): Promise<boolean> {
  return open.dispatchers.whileStopped(name, async () => {
    if ((await readRecord(open.state, name).catch(nullIfLost)) === undefined) return false
    await effect.commit([{ kind: 'consumer', name, value: undefined, restsOn: -1 }], true)
    await removeKeys(open, name, '')
    return true
  })
}

/** Throws the error of a call that has taken effect in part, or may still. */
function throwUnknown(error: unknown): never {
  throw Object.assign(error as Error, { written: 'unknown' })
}

async function savedProgress(
  open: ConsumerContext,
  name: string,
  record: ConsumerRecord,
): Promise<Progress> {
  const position = positionOf(record.after)
  const { first, unfinished, parked, error } = await savedKeys(open, name, record.since)
  const missed = { events: record.missed ?? 0, upTo: position }
  return {
    position,
    done: Math.min(position, first - 1),
    missed,
    unfinished,
    parked,
    error,
    paused: false,
  }
}

/** Returns the number of events after a position that a consumer will miss, because retention rules hide them already. */
async function missedAfter(
  { native }: Session,
  filters: readonly CheckedFilter[],
  after: number,
): Promise<number> {
  if (!native.hasExpired) return 0
  try {
    return await native.missed(querySpec(filters, { after }, undefined))
  } catch (error) {
    throw fromNative(error)
  }
}

async function savedKeys(
  { state }: ConsumerContext,
  name: string,
  since: string,
): Promise<OpenKeys> {
  const keys = new OpenKeys()
  for await (const page of listKeys(state, name, since)) {
    for (const [, record] of page) if (record !== undefined) keys.add(record)
  }
  return keys
}

async function* parkedKeys(
  { state }: ConsumerContext,
  name: string,
  since: string,
): AsyncGenerator<readonly [key: string, record: KeyRecord], void> {
  for await (const page of listKeys(state, name, since)) {
    for (const [key, record] of page) if (record?.parkedAt !== undefined) yield [key, record]
  }
}

/** Finds the parked events of one key, or of all. */
async function selectParked(
  open: ConsumerContext,
  { name, key: one }: ParkedKey<string | undefined>,
): Promise<ParkedSelection> {
  // A running consumer also has parked keys without a record, whose events were deleted.
  const savedAt = (await open.owners.ask(name, 'saved'))?.value ?? Number.MIN_SAFE_INTEGER
  const since = (await readRecord(open.state, name))?.since
  if (since === undefined) throw await unknownConsumer(open.state, name)
  let selection: ParkedSelection = { count: 0, parkedUpTo: savedAt }
  for await (const [key, { position, parkedAt = 0 }] of parkedKeys(open, name, since)) {
    if (one !== undefined && key !== one) continue
    const parkedUpTo = Math.max(selection.parkedUpTo, parkedAt)
    selection = { count: selection.count + 1, parkedUpTo, ...(key === one && { position }) }
  }
  return selection
}

/** Takes up parked keys of a consumer that does not run, and skips so many events of each. */
async function changeParked(
  open: ConsumerContext,
  { name, key: one }: ParkedKey<string | undefined>,
  only: ParkedSelection,
  effect: Effect,
  skipped: 0 | 1,
): Promise<void> {
  return open.owners.whileStopped(name, async () => {
    const since = (await readRecord(open.state, name))?.since
    if (since === undefined) throw await unknownConsumer(open.state, name)
    const changes: NewValue[] = []
    for await (const [key, record] of parkedKeys(open, name, since)) {
      if ((one !== undefined && key !== one) || !isSelected(record, only)) continue
      const value = encodeKey(triedAnew(record, record.position + skipped), since)
      changes.push({ kind: 'waiting', name: keyRecordName(name, key), value, restsOn: -1 })
    }
    if (changes.length > 0) await effect.commit(changes, only.count)
  })
}

/** Removes the records of keys that do not belong to the consumer as it is. */
async function removeKeys({ state }: ConsumerContext, name: string, since: string): Promise<void> {
  await removeHandover(state, name)
  for await (const page of listKeys(state, name, since)) {
    const old = page.filter(([, record]) => record === undefined)
    await Promise.all(
      old.map(([key]) => state.set('waiting', keyRecordName(name, key), undefined, -1)),
    )
  }
}
