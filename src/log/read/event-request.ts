// Reads that return events.

import type { EventType, RecordedEvent } from '../../types/index.js'
import type { Decoded } from './batch.js'
import { decodeEvents } from './event.js'
import { giveKeys, withholdKeys } from './event-keys.js'
import type { ReadRequest } from './reading.js'
import type { Session } from './session.js'
import type { Window } from './window.js'

/** Describes a read of events. `spec` packs it for the engine. */
export function eventRequest<E extends EventType>(
  session: Session,
  { limit, signal, decrypt }: Window,
  spec: (limit: number | undefined) => Uint8Array,
): ReadRequest<RecordedEvent<E>> {
  const { keys } = session
  return {
    session,
    limit,
    signal,
    spec,
    decode: (bytes, source) => decodeEvents(bytes, source) as Decoded<RecordedEvent<E>>,
    prepare: decrypt === false ? withholdKeys : keys && ((events) => giveKeys(keys, events)),
  }
}
