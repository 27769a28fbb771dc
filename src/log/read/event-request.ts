// Reads that return events.

import type { EventType, RecordedEvent } from '../../types/index.js'
import type { Decoded } from './batch.js'
import { decodeEvents } from './event.js'
import type { ReadRequest } from './reading.js'
import type { Session } from './session.js'
import type { Window } from './window.js'

/** Describes a read of events. `spec` packs it for the engine. */
export function eventRequest<E extends EventType>(
  session: Session,
  { limit, signal }: Window,
  spec: (limit: number | undefined) => Uint8Array,
): ReadRequest<RecordedEvent<E>> {
  return {
    session,
    limit,
    signal,
    spec,
    decode: (bytes, source) => decodeEvents(bytes, source) as Decoded<RecordedEvent<E>>,
  }
}
