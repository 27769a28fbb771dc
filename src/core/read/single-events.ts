// Reads one event or one version. The engine answers synchronously unless it would have to wait for the disk. Once the
// turn's time budget is spent, further reads wait for a later turn of the event loop. With `isCurrent`, a node first
// catches up (current.ts).

import type { EventType, RecordedEvent } from '../../types/index.js'
import { removalsOf } from '../addon/engine.js'
import { fromNative } from '../errors/errors.js'
import { withCallerStack } from '../errors/rejection.js'
import { channels } from '../health/telemetry.js'
import { resultBudget } from '../loop/turn-budget.js'
import { boolean, readFields } from '../validate/options.js'
import type { BatchSource } from './batch.js'
import { currentCalls, whenCurrent } from './current.js'
import { Cursor } from './cursor.js'
import { decodeEvent, decodeEvents } from './event.js'
import { eventRequest } from './event-request.js'
import { groupedLatest } from './grouped-latest.js'
import { PlainReading } from './reading.js'
import type { Session } from './session.js'
import { allSpec, latestSpec, streamSpec } from './spec.js'

export function readLatest<E extends EventType>(
  session: Session,
  entity: string,
  isCurrent = false,
): Promise<RecordedEvent<E> | undefined> {
  if (session.hasSelfContainedBatches) {
    const event = session.isRemote
      ? groupedLatest(session, entity, isCurrent, latestOfStream)
      : latestOfStream(session, entity, isCurrent)
    return event as Promise<RecordedEvent<E> | undefined>
  }
  if (isCurrent) return whenCurrent(session, () => readLatest<E>(session, entity))
  if (resultBudget.isSpentSampled()) return inLaterTurn(() => readLatest<E>(session, entity))
  const event = session.points.latest(entity)
  if (event !== null) return withKey<E>(session, event)
  const { addon, source } = session
  return addon
    .latestAsync(entity)
    .then((bytes) => decodeOptional<E>(session, bytes, source), rethrow)
}

function latestOfStream(
  session: Session,
  entity: string,
  isCurrent: boolean,
): Promise<RecordedEvent | undefined> {
  return readFirst(session, isCurrent, (limit) => streamSpec(entity, { backwards: true }, limit))
}

/** Limited, because constant deletions would otherwise keep a call with an unknown entity from ending. */
const REREADS = 3

/** Returns the newest event of each entity, or undefined for one that has none. */
export async function readEachLatest<E extends EventType>(
  session: Session,
  entities: readonly string[],
  isCurrent = false,
  rereads = REREADS,
): Promise<(RecordedEvent<E> | undefined)[]> {
  session.refuseIfClosed()
  if (entities.length === 0) return []
  const { native, knownRemovals } = session
  const cursor = new Cursor(eventRequest<E>(session, { isCurrent }, () => latestSpec(entities)))
  const events = (await cursor.pull()) ?? []
  if (cursor.hasEnded && events.length === entities.length) {
    cursor.cancel()
    return events
  }
  const found = new Map<string, RecordedEvent<E>>()
  for (
    let more: typeof events | undefined = events;
    more !== undefined;
    more = await cursor.pull()
  ) {
    for (const event of more) found.set(event.entity, event)
  }
  // A read omits what is deleted meanwhile, but does not see what is appended. So it misses an entity whose event was replaced.
  if (found.size < entities.length && rereads > 0 && !session.closed) {
    session.knownRemovals = removalsOf(native)
    if (session.knownRemovals !== knownRemovals) {
      const missing = entities.filter((entity) => !found.has(entity))
      for (const event of await readEachLatest<E>(session, missing, false, rereads - 1))
        if (event !== undefined) found.set(event.entity, event)
    }
  }
  return entities.map((entity) => found.get(entity))
}

export function readEvent<E extends EventType>(
  session: Session,
  position: number,
  isCurrent = false,
): Promise<RecordedEvent<E> | undefined> {
  if (session.hasSelfContainedBatches) {
    const next = readFirst<E>(session, isCurrent, (limit) => allSpec({ from: position }, limit))
    return next.then((event) => (event?.position === position ? event : undefined))
  }
  if (isCurrent) return whenCurrent(session, () => readEvent<E>(session, position))
  if (resultBudget.isSpentSampled()) return inLaterTurn(() => readEvent<E>(session, position))
  const event = session.points.event(position)
  if (event !== null) return withKey<E>(session, event)
  const { addon, source } = session
  return addon
    .eventAsync(position)
    .then((bytes) => decodeOptional<E>(session, bytes, source), rethrow)
}

/** Above this number of events, one batch is faster than point reads. */
const MAX_POINT_READS = 4
const [WHOLE, SHORT_STREAM] = [{}, 64]

/**
 * Returns the events in a range of positions, if they are few, all visible and readable without waiting. No data keys
 * are attached.
 */
export function eventsNow(
  session: Session,
  first: number,
  last: number,
): RecordedEvent[] | undefined {
  if (session.hasSelfContainedBatches || last - first >= MAX_POINT_READS) return undefined
  const { points } = session
  const events: RecordedEvent[] = []
  for (let position = first; position <= last; position++) {
    const event = points.event(position)
    if (!event) return undefined
    events.push(event)
  }
  return events
}

/** Returns all events of an entity, if they are few and readable without waiting. No data keys are attached. */
export function streamNow<E extends EventType>(
  session: Session,
  entity: string,
): RecordedEvent<E>[] | undefined {
  if (session.hasSelfContainedBatches || channels.read.hasSubscribers) return undefined
  const { source, answer, addon } = session
  try {
    const length = addon.readNow(streamSpec(entity, WHOLE, SHORT_STREAM), answer)
    const batch = length < 0 ? undefined : decodeEvents(session.copyInlineResult(length), source)
    if (batch !== undefined) session.noteRead(batch.head)
    if (batch?.last && batch.count < SHORT_STREAM)
      return batch.items(0, batch.count) as RecordedEvent<E>[]
    if (!batch?.last) addon.begun().cancel()
  } catch {
    // The caller falls back to a cursor, which reports the error.
  }
  return undefined
}

export function readVersion(session: Session, entity: string): Promise<number> {
  if (session.isRemote) return session.native.versionAsync(entity)
  if (resultBudget.isSpentSampled()) return inLaterTurn(() => readVersion(session, entity))
  const version = session.points.version(entity)
  return Number.isNaN(version)
    ? session.native.versionAsync(entity).catch(rethrow)
    : Promise.resolve(version)
}

/** Like `readVersion()`, but counts hidden events too. */
export function readLastVersion(session: Session, entity: string): Promise<number> {
  return session.native.lastVersion(entity).catch(rethrow)
}

/** Implements `store.version()`. */
export function currentVersion(
  session: Session,
  entity: string,
  options: unknown,
): Promise<number> {
  // An integer is the index that `Array.prototype.map()` passes to its callback, so it is ignored.
  if (options !== undefined && !Number.isInteger(options)) {
    const { hidden = false } = readFields(options, 'options', ['hidden'])
    if (boolean(hidden, 'options.hidden')) return currentLastVersion(session, entity)
  }
  return session.catchesUpToRead ? versionOnNode(session, entity) : readVersion(session, entity)
}

const versionOnNode = (session: Session, entity: string): Promise<number> =>
  currentCalls(session)?.versionAsync(entity) ??
  whenCurrent(session, () => readVersion(session, entity))

const currentLastVersion = (session: Session, entity: string): Promise<number> =>
  currentCalls(session)?.lastVersion(entity) ??
  whenCurrent(session, () => readLastVersion(session, entity))

/** Returns the head for a read of the program. */
export function currentHead(session: Session): Promise<number> {
  return currentCalls(session)?.head() ?? whenCurrent(session, () => readHead(session))
}

export function readHead(session: Session): Promise<number> {
  return session.native.head().catch(rethrow)
}

/** Reads one event through a cursor, because point reads cannot return self-contained batches. */
function readFirst<E extends EventType>(
  session: Session,
  isCurrent: boolean,
  spec: (limit: number | undefined) => Uint8Array,
): Promise<RecordedEvent<E> | undefined> {
  session.refuseIfClosed()
  return new PlainReading(eventRequest<E>(session, { isCurrent }, spec)).first()
}

/** Runs a read in the next turn that has time left. The stack of an error starts at the awaiting caller. */
function inLaterTurn<T>(read: () => Promise<T>): Promise<T> {
  return resultBudget.nextTurn().then(function readNow() {
    try {
      return read()
    } catch (error) {
      throw withCallerStack(fromNative(error), readNow)
    }
  })
}

function decodeOptional<E extends EventType>(
  session: Session,
  bytes: Uint8Array | null,
  source: BatchSource,
): Promise<RecordedEvent<E> | undefined> {
  return withKey<E>(session, bytes === null ? undefined : decodeEvent(bytes, source))
}

/** Resolves with the event, after attaching its data key if it is encrypted. */
function withKey<E extends EventType>(
  { hook }: Session,
  given: RecordedEvent | undefined,
): Promise<RecordedEvent<E> | undefined> {
  const event = given as RecordedEvent<E> | undefined
  const attaching = hook?.hasKeys && given ? hook.attachKeys([given]) : undefined
  return attaching === undefined ? Promise.resolve(event) : attaching.then(() => event)
}

function rethrow(error: unknown): never {
  throw fromNative(error)
}
