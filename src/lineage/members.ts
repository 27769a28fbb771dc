// The metadata members that name an event's cause and its correlation.

import { withFields } from '../core/append/event-packer.js'
import { isAmbiguous, parseExact } from '../core/codec/exact-numbers.js'
import { JsonText } from '../core/codec/json.js'
import { instanceProblem } from '../core/codec/lost-in-json.js'
import { uuidFrom } from '../core/codec/uuid.js'
import { isRecord } from '../core/errors/describe.js'
import { isStoredEvent, storedBytes } from '../core/read/event.js'
import type { RecordedEvent } from '../types/index.js'

/** Our spelling first, then those of KurrentDB, of CloudEvents, and of other languages and stores. */
const spellingsOf = (word: string, capital: string): readonly string[] => [
  ...[`${word}Id`, `$${word}Id`, `${word}_id`, `${word}id`],
  ...[`${capital}Id`, `${word}ID`, `${word}-id`],
]
export const CORRELATION_MEMBERS = spellingsOf('correlation', 'Correlation')
const CAUSATION_MEMBERS = spellingsOf('causation', 'Causation')

/** The metadata member in which an imported CloudEvent keeps an id that is not a UUID. */
export const CLOUD_EVENT_ID = 'id'

export type Identified = Pick<RecordedEvent, 'id' | 'metadata'> & { readonly scope?: string }
type Id = string | number | JsonText

const valuesOf = (metadata: unknown, members: readonly string[]): unknown[] =>
  isRecord(metadata) ? members.map((name) => (metadata as Record<string, unknown>)[name]) : []

const isId = (value: unknown): value is Id =>
  (typeof value === 'string' && value !== '') || Number.isFinite(value) || value instanceof JsonText

function idsIn(event: Identified, members: readonly string[]): Id[] {
  const ids = valuesOf(event.metadata, members).filter(isId)
  const isRounded = ids.some((id) => typeof id === 'number' && isAmbiguous(id))
  if (!isRounded || !isStoredEvent(event)) return ids
  const exact = parseExact(Buffer.from(storedBytes(event).metadata).toString())
  return valuesOf(exact, members).filter(isId)
}

const textsIn = (event: Identified, members: readonly string[]): string[] =>
  idsIn(event, members).map((id) => (id instanceof JsonText ? id.rawJSON : `${id}`.toWellFormed()))

export const correlationsOf = (event: Identified): string[] => textsIn(event, CORRELATION_MEMBERS)

export const correlationOf = (event: Identified): string | undefined => correlationsOf(event)[0]

export const causeOf = (event: Identified): string | undefined =>
  textsIn(event, CAUSATION_MEMBERS)[0]

/** Returns a CloudEvent's original id, if the stored id was derived from it and the event's source. */
export function cloudEventIdOf(event: Identified): string | undefined {
  const [text] = textsIn(event, [CLOUD_EVENT_ID])
  return text !== undefined && uuidFrom(`${event.scope} ${text}`) === event.id ? text : undefined
}

/**
 * Adds causation and correlation ids to one new event or an array, where they are missing. Events whose metadata is not
 * a plain object are left unchanged.
 */
export function asEffects(events: unknown, cause: Identified): unknown {
  const mark = (event: unknown): unknown => {
    if (!isRecord(event)) return event
    const metadata = (event as { readonly metadata?: unknown }).metadata ?? {}
    if (!isRecord(metadata) || 'toJSON' in metadata || 'rawJSON' in metadata) return event
    // A copy would hide that the append must refuse it.
    if (instanceProblem(metadata) !== undefined) return event
    const lacks = (members: readonly string[]): boolean =>
      valuesOf(metadata, members).every((value) => value === undefined)
    const marked = {
      ...metadata,
      ...(lacks(CAUSATION_MEMBERS) && { causationId: cause.id }),
      // A cause without a correlation id starts a correlation of its own.
      ...(lacks(CORRELATION_MEMBERS) && {
        correlationId: idsIn(cause, CORRELATION_MEMBERS)[0] ?? cause.id,
      }),
    }
    return withFields(event, { metadata: marked })
  }
  return Array.isArray(events) ? events.map(mark) : mark(events)
}
