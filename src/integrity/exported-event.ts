// Validates the input of `verifyLinks()`: events as they were read from a store, or as their toJSON() returned them.

import { describe, isRecord } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import { isUint8 } from '../core/validate/bytes.js'
import type { EventJson, RecordedEvent } from '../types/index.js'

export type ExportedEvent = RecordedEvent | EventJson

/** Validates that a value is an iterable or an async iterable. */
export function exportedEvents(
  events: unknown,
): Iterable<ExportedEvent> | AsyncIterable<ExportedEvent> {
  const given = events as
    | Partial<Iterable<ExportedEvent> & AsyncIterable<ExportedEvent>>
    | null
    | undefined
  if (typeof given === 'object' && given !== null) {
    if (typeof given[Symbol.asyncIterator] === 'function')
      return given as AsyncIterable<ExportedEvent>
    if (typeof given[Symbol.iterator] === 'function') return given as Iterable<ExportedEvent>
  }
  throw invalidArgument('events', `must be a list of events, not ${describe(events)}`)
}

/** Validates that an event has all the fields that its link covers. */
export function exportedEvent(event: ExportedEvent, argument: string): ExportedEvent {
  if (!isRecordOrView(event)) {
    throw invalidArgument(argument, `must be an event, not ${describe(event)}`)
  }
  for (const key of ['entity', 'fact', 'scope', 'contentType', 'id'] as const) {
    if (typeof event[key] !== 'string') {
      throw invalidArgument(`${argument}.${key}`, `must be a string, not ${describe(event[key])}`)
    }
  }
  if (!Number.isSafeInteger(event.version) || event.version < 0) {
    throw invalidArgument(
      `${argument}.version`,
      `must be a version, not ${describe(event.version)}`,
    )
  }
  for (const key of ['link', 'previousLink', 'clock'] as const) {
    if (!isUint8(event[key]) && !isHex(event[key])) {
      const what = describe(event[key])
      throw invalidArgument(`${argument}.${key}`, `must be bytes, or hexadecimal, not ${what}`)
    }
  }
  if (!Array.isArray(event.tags as unknown)) {
    throw invalidArgument(`${argument}.tags`, `must be a list, not ${describe(event.tags)}`)
  }
  for (const [nth, tag] of event.tags.entries()) {
    if (typeof tag === 'string') continue
    throw invalidArgument(`${argument}.tags[${nth}]`, `must be a string, not ${describe(tag)}`)
  }
  return event
}

function isHex(value: unknown): boolean {
  return typeof value === 'string' && value.length % 2 === 0 && /^[\da-f]*$/i.test(value)
}

function isRecordOrView(event: unknown): boolean {
  return isRecord(event) || (typeof event === 'object' && event !== null && 'link' in event)
}
