// Creates the readings other than queries: one entity's events, all events, and the names of entities, facts, scopes
// and tags.

import type { EventType, Reading, RecordedEvent } from '../../types/index.js'
import { decodeNames, type NameInfo } from './batch.js'
import { eventRequest } from './event-request.js'
import type { CheckedNameOptions } from './options.js'
import { PlainReading } from './reading.js'
import type { Session } from './session.js'
import { allSpec, type Coordinate, namesSpec, streamSpec } from './spec.js'
import type { Window } from './window.js'

export function streamReading<E extends EventType>(
  session: Session,
  entity: string,
  window: Window,
): Reading<RecordedEvent<E>> {
  session.refuseIfClosed()
  const spec = (limit: number | undefined) => streamSpec(entity, window, limit)
  return new PlainReading(eventRequest<E>(session, window, spec), () => about(window, entity))
}

export function allReading<E extends EventType>(
  session: Session,
  window: Window,
): Reading<RecordedEvent<E>> {
  session.refuseIfClosed()
  const spec = (limit: number | undefined) => allSpec(window, limit)
  return new PlainReading(eventRequest<E>(session, window, spec), () => about(window))
}

/** Describes a reading for console.log(). */
function about({ signal: _, isCurrent: __, ...window }: Window, entity?: string): object {
  return { of: 'events', entity, ...window }
}

/** Lists entities, facts, scopes or tags. `infoOf` converts each row to an item. */
export function nameReading<T>(
  session: Session,
  coordinate: Coordinate,
  { prefix, after, limit, signal }: CheckedNameOptions,
  infoOf: (row: NameInfo) => T,
): Reading<T> {
  session.refuseIfClosed()
  const request = {
    session,
    limit,
    signal,
    isCurrent: true,
    spec: (limit: number | undefined) => namesSpec(coordinate, prefix, after, limit),
    decode: (bytes: Uint8Array) => decodeNames(bytes, infoOf),
  }
  const names = coordinate === 'entity' ? 'entities' : `${coordinate}s`
  return new PlainReading(request, () => ({ of: names, prefix: prefix || undefined, after, limit }))
}
