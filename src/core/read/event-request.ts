// Builds the requests of reads that return events.

import type { EventType, RecordedEvent } from '../../types/index.js'
import type { Confirmation, Selection } from '../payload-hook.js'
import type { ReadRequest } from './cursor.js'
import { decodeEvents } from './event.js'
import type { Session } from './session.js'
import type { Window } from './window.js'

export function eventRequest<E extends EventType>(
  session: Session,
  { limit, signal, decrypt, isCurrent }: Window,
  spec: (limit: number | undefined) => Uint8Array,
  select?: Selection,
  confirm?: Confirmation,
): ReadRequest<RecordedEvent<E>> {
  const { hook } = session
  return {
    session,
    limit,
    signal,
    isCurrent,
    spec,
    decode: decodeEvents as ReadRequest<RecordedEvent<E>>['decode'],
    prepare:
      decrypt === false
        ? hook && ((events) => hook.withholdKeys(events))
        : hook?.hasKeys
          ? (events) => hook.attachKeys(events)
          : undefined,
    select,
    confirm,
  }
}
