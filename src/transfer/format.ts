// The interface of the export formats, and the code that they share.

import { JSON_ENVELOPE_TYPE } from '../core/codec/envelope-type.js'
import { InputError } from '../core/codec/input-error.js'
import { JsonText } from '../core/codec/json.js'
import { BYTES_TYPE, DECLARED_JSON, JSON_TYPE, kindOf } from '../core/codec/payload.js'
import { whyUnreadable } from '../core/codec/unreadable.js'
import { uuidFrom } from '../core/codec/uuid.js'
import { describe } from '../core/errors/describe.js'
import { MAX_BYTES_OF } from '../core/limits.js'
import { stringifyJson } from '../core/loop/platform.js'
import type { StoredFields } from '../core/read/event.js'
import { REDACTED_TAG } from '../core/system-events.js'
import { isUint8 } from '../core/validate/bytes.js'
import { clockBytes, clockOfNs, isDateValue, MAX_NS } from '../core/validate/clock.js'
import type { Fields } from '../core/validate/options.js'
import { readTime, type TextTime } from '../core/validate/time.js'
import { splitJson } from '../personal/codec/envelope.js'
import type { Bytes, NewEvent, RecordedEvent } from '../types/index.js'
import type { Piece } from './lines.js'

export interface TransferFormat {
  /** Serialises an event as one line, without the line break. */
  write(event: RecordedEvent): Piece
  /** Like `write`, but with other content than the stored one, so it omits the chain hashes. */
  writeChanged(event: RecordedEvent, content: StoredFields): Piece
  /** Returns a function that converts the events of one file. It must be called in file order. */
  reader(): (value: object, json: string) => ImportedEvent
}

/** An event that was read from an import's source, and is ready to append. */
export interface ImportedEvent {
  readonly event: NewEvent & { readonly id: string }
  /** The event's checkpoint in the store that it was exported from. */
  readonly checkpoint?: string | undefined
  /** Whether it was redacted in that store. */
  readonly isRedacted?: boolean | undefined
  /** Whether its id is a hash of its content. */
  readonly isIdDerived?: boolean | undefined
  /** Whether its id and fields are its own, not derived from a CloudEvent's. A stored event with that id must then have its time, scope and tags too. */
  readonly isMapped?: boolean | undefined
  /** Whether it was appended without a time. Another store that has the same event has given it another. */
  readonly hasStoreTime?: boolean | undefined
  /** Whether its metadata belongs to the event. That of a CloudEvent may describe one delivery. */
  readonly hasOwnMetadata?: boolean | undefined
  /** If set, a stored event with the same id but another scope or fact counts as a different event. */
  readonly scope?: string | undefined
  readonly fact?: string | undefined
  /**
   * Returns an alternative id: the one to use if a different event has the first, or the one that an older release
   * assigned.
   */
  readonly secondId?: (() => string) | undefined
  /** The file's names for the fields of an event, where they differ, for error messages. */
  readonly names?: Readonly<Record<string, string>>
}

/** Returns the fields for an event that comes from a store's export. */
export function ofExport(
  checkpoint: string,
  event: ImportedEvent['event'],
  redacted: unknown,
): Partial<ImportedEvent> {
  const isRedacted = String(redacted) === 'true'
  const { fact, tags = [] } = event
  // In stores from older releases, two events of an entity may share an id, but then their facts differ.
  return {
    ...(isRedacted &&
      Array.isArray(tags) && { event: { ...event, tags: [...tags, REDACTED_TAG] } }),
    checkpoint,
    isRedacted,
    fact,
    secondId: () => uuidFrom(checkpoint),
  }
}

/**
 * Returns the content type for an imported copy of an event. If a redaction removed the envelope from its JSON, only
 * the clear members remain. The engine has not redacted the copy, so with an envelope's content type it would count as
 * damaged.
 */
export function typeOfCopy(
  { contentType, payload }: Fields<'contentType' | 'payload'>,
  redacted: unknown,
): unknown {
  if (contentType !== JSON_ENVELOPE_TYPE || String(redacted) !== 'true') return contentType
  const parts = payload instanceof JsonText ? splitJson(payload.rawJSON) : undefined
  return parts !== undefined && parts.envelope === undefined ? JSON_TYPE : contentType
}

/**
 * Returns the content type for an exported event. Earlier releases accepted bytes that cannot be read as their type
 * says. They are imported as plain bytes, with that type as a parameter.
 */
export function readableType({ contentType, payload }: Fields<'contentType' | 'payload'>): unknown {
  if (typeof contentType !== 'string' || !isUint8(payload)) return contentType
  if (whyUnreadable(payload, contentType, kindOf(contentType)) === undefined) return contentType
  if (contentType === JSON_TYPE) return DECLARED_JSON
  const type = `${BYTES_TYPE}; declared=${stringifyJson(contentType)}`
  return Buffer.byteLength(type) <= MAX_BYTES_OF.contentType ? type : BYTES_TYPE
}

export function textOf(bytes: Bytes): string {
  return bufferOf(bytes).toString('utf8')
}

export function base64Of(bytes: Bytes): string {
  return bufferOf(bytes).toString('base64')
}

function bufferOf(bytes: Bytes): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
}

const BASE64 = /^[\w+/\r\n-]*(?:=[\r\n]*){0,2}$/

/** Decodes any variant of base64. It validates first, because Node.js silently skips invalid characters. */
export function bytesOfBase64(value: unknown, member: string): Bytes {
  if (typeof value === 'string' && BASE64.test(value)) {
    let digits = 0
    for (let at = 0; at < value.length; at++) {
      const unit = value.charCodeAt(at)
      if (unit > 0x20 && unit !== 0x3d) digits++
    }
    if (digits % 4 !== 1) return new Uint8Array(Buffer.from(value, 'base64'))
  }
  throw new InputError(`${member} must be bytes in base64`, member.split('.')[0])
}

/** Whether a media type denotes JSON, by ending in `/json` or `+json`. */
export function isJsonType(contentType: string): boolean {
  return /[/+]json\s*(?:;|$)/i.test(contentType)
}

/** Converts a time such as `2026-11-21T08:00:00.123456789Z` to a clock. */
export function clockOfTime(given: unknown, member: string): Bytes {
  if (isDateValue(given)) return clockBytes(given, member)
  const time = readTime(String(given))
  if (typeof given === 'string' && typeof time !== 'string' && time.hasZone) {
    if (time.ns >= 0n && time.ns <= MAX_NS) return clockOfNs(time.ns)
    throw new InputError(`${member} must lie between the years 1970 and 2554`, member)
  }
  const message = `${member} must be a time like '2026-11-21T08:00:00Z', not ${describe(given)}`
  const reason = reasonAgainst(time)
  throw new InputError(reason === '' ? message : `${message}: ${reason}`, member)
}

function reasonAgainst(time: TextTime | string): string {
  if (typeof time === 'string') return time
  return time.isDay ? 'it has no time of day' : "it has no zone: add 'Z' if it is in UTC"
}
