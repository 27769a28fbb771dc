// The members of metadata that say what has caused an event, and which correlation it belongs to.

import { isRecord } from '../../base/describe.js'
import { withFields } from '../../log/append/event-packer.js'
import { isUuid, uuidFrom } from '../../log/codec/uuid.js'
import type { RecordedEvent } from '../../types/index.js'

/** Our spelling first, then those of KurrentDB and of other stores. */
export const CORRELATION_MEMBERS: readonly string[] = [
  'correlationId',
  '$correlationId',
  'correlation_id',
]
const CAUSATION_MEMBERS: readonly string[] = ['causationId', '$causationId', 'causation_id']

type Identified = Pick<RecordedEvent, 'id' | 'metadata'>

const valuesOf = (metadata: unknown, members: readonly string[]): unknown[] =>
  isRecord(metadata) ? members.map((name) => (metadata as Record<string, unknown>)[name]) : []

const isId = (value: unknown): value is string | number =>
  (typeof value === 'string' && value !== '') || Number.isFinite(value)

/** An event without a correlation id begins a correlation of its own. */
export const correlationOf = ({ id, metadata }: Identified): string | number =>
  valuesOf(metadata, CORRELATION_MEMBERS).find(isId) ?? id

/** Returns the id of an event's cause. HTTP and imports take any text as an id, and store `uuidFrom()` of it. */
export function causeOf({ metadata }: Identified): string | undefined {
  const cause = valuesOf(metadata, CAUSATION_MEMBERS).find(isId)?.toString().toWellFormed()
  if (cause === undefined) return undefined
  return isUuid(cause) ? cause.toLowerCase() : uuidFrom(cause)
}

/** Marks one new event, or a list, as effects of a cause. Metadata that is no object has no room for that. */
export function asEffects(events: unknown, cause: Identified): unknown {
  const mark = (event: unknown): unknown => {
    if (!isRecord(event)) return event
    const metadata = (event as { readonly metadata?: unknown }).metadata ?? {}
    if (!isRecord(metadata) || 'toJSON' in metadata || 'rawJSON' in metadata) return event
    const lacks = (members: readonly string[]): boolean =>
      valuesOf(metadata, members).every((value) => value === undefined)
    const marked = {
      ...metadata,
      ...(lacks(CAUSATION_MEMBERS) && { causationId: cause.id }),
      ...(lacks(CORRELATION_MEMBERS) && { correlationId: correlationOf(cause) }),
    }
    return withFields(event, { metadata: marked })
  }
  return Array.isArray(events) ? events.map(mark) : mark(events)
}
