// Builds the requests of reads that return events.

import { attachKeys, withholdKeys } from '../../personal/read/event-keys.js'
import type { EventType, RecordedEvent } from '../../types/index.js'
import type { DecodedBatch } from './batch.js'
import type { CheckedFilter } from './checked-filter.js'
import { decodeEvents } from './event.js'
import type { ReadRequest } from './reading.js'
import type { Session } from './session.js'
import type { Window } from './window.js'

/** If the filters search the blind index, returns the function that drops the matches of erased subjects. */
export function selectionOf<E extends EventType>(
  { personal }: Session,
  filters: readonly CheckedFilter[] | undefined,
): ReadRequest<RecordedEvent<E>>['select'] {
  if (filters === undefined || !personal?.hasSearch(filters)) return undefined
  return (events, head) =>
    personal.index.select(filters, events as readonly RecordedEvent[], head) as Promise<
      RecordedEvent<E>[]
    >
}

/**
 * Describes a read of events. `spec` packs the read for the engine. `filters` are needed only if they may search the
 * blind index.
 */
export function eventRequest<E extends EventType>(
  session: Session,
  { limit, signal, decrypt, isCurrent }: Window,
  spec: (limit: number | undefined) => Uint8Array,
  filters?: readonly CheckedFilter[],
): ReadRequest<RecordedEvent<E>> {
  const { keys } = session
  return {
    session,
    limit,
    signal,
    isCurrent,
    spec,
    decode: (bytes, source) => decodeEvents(bytes, source) as DecodedBatch<RecordedEvent<E>>,
    prepare:
      decrypt === false
        ? (events) => withholdKeys(keys, events)
        : keys && ((events) => attachKeys(keys, events)),
    select: selectionOf<E>(session, filters),
  }
}
