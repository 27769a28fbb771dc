// Reads events to find out which fields they have encrypted. A declaration cannot tell, because it does not list the
// encrypted fields.

import { ENVELOPE_TYPE } from '../../core/codec/envelope-type.js'
import { isRecord } from '../../core/errors/describe.js'
import { hasCode } from '../../core/errors/errors.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { payloadBeforeUpcast } from '../../core/read/event.js'
import { eventRequest } from '../../core/read/event-request.js'
import { PlainReading } from '../../core/read/reading.js'
import type { Session } from '../../core/read/session.js'
import { querySpec } from '../../core/read/spec.js'
import type { Window } from '../../core/read/window.js'
import type { RecordedEvent } from '../../types/index.js'
import { isUndecryptable } from './undecryptable.js'

export interface EncryptedEvent {
  readonly position: number
  /** Set if this process lacks the event's key, and so cannot tell whether the event has the field. */
  readonly error?: unknown
}

/** Finds an event that has one of these fields encrypted, or that this process lacks the keys for. */
export async function findEncrypted(
  session: Session,
  filter: CheckedFilter,
  fields: readonly string[],
  { limit: _, decrypt: __, ...window }: Window,
): Promise<EncryptedEvent | undefined> {
  const spec = () => querySpec([filter], window, undefined)
  for await (const events of new PlainReading(eventRequest(session, window, spec)).batches())
    for (const event of events) {
      try {
        if (hasEncrypted(event, fields)) return { position: event.position }
      } catch (error) {
        // Nobody can read a damaged envelope, so no filter misses it.
        if (hasCode(error, 'ERR_KEY') && !isUndecryptable(error, event))
          return { position: event.position, error }
      }
    }
  return undefined
}

function hasEncrypted(event: RecordedEvent, fields: readonly string[]): boolean {
  if (event.subject === undefined || event.erased) return false
  const clear = event.contentType === ENVELOPE_TYPE ? {} : event.json<object>()
  const unseen = fields.filter((name) => !Object.hasOwn(clear, name))
  if (unseen.length === 0) return false
  const payload = payloadBeforeUpcast(event)
  return isRecord(payload) && unseen.some((name) => Object.hasOwn(payload, name))
}
