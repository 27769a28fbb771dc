// Prepares an event from an export for the store's schemas. It is stored unchanged, so one in an old shape is validated as
// the program will read it.

import { ExportedPayload } from '../core/append/payload-checks.js'
import { isRawJson } from '../core/codec/json.js'
import type { StoreContext } from '../core/context.js'
import { dateNow, parseJson } from '../core/loop/platform.js'
import { nsOfClock } from '../core/validate/clock.js'
import { syncResult } from '../core/validate/options.js'
import { NS_PER_MS } from '../core/validate/time.js'
import type { Bytes, NewEvent, RecordedEvent } from '../types/index.js'
import type { ImportedEvent } from './format.js'

export function forSchemas(
  { event, checkpoint, isRedacted = false }: ImportedEvent,
  { session, queue }: StoreContext,
): object {
  if (checkpoint === undefined) return event
  const conversion = session.upcast ?? queue.schemas?.conversion
  const convert =
    conversion &&
    ((payload: unknown) => syncResult(conversion(viewOf(event, payload)), 'options.upcast'))
  // A server's schemas would refuse an old shape, so a client sends the converted one.
  const payload = new ExportedPayload(event.payload, isRedacted, convert, session.isRemote)
  return { ...event, payload }
}

/** Returns what `upcast` will see of an event, as far as that is known before it is stored. */
function viewOf(event: NewEvent, payload: unknown): RecordedEvent {
  const { entity, fact, id, scope = '', tags = [], contentType = '', metadata } = event
  const clock = event.clock as Bytes | undefined
  const known: Partial<RecordedEvent> = {
    ...{ entity, fact, scope, tags, contentType, payload, id: id as string },
    ...(clock && { clock }),
    occurredAt: clock?.length === 8 ? new Date(Number(nsOfClock(clock) / NS_PER_MS)) : undefined,
    metadata: isRawJson(metadata) ? parseJson(metadata.rawJSON) : metadata,
    recordedAt: new Date(dateNow()),
    ...{ redacted: false, erased: false, subject: undefined },
  }
  return new Proxy(known as RecordedEvent, {
    get(target, key) {
      if (typeof key === 'symbol' || key in target) return Reflect.get(target, key)
      throw new Error(`it reads event.${key}, which is not known before the event is stored`)
    },
  })
}
