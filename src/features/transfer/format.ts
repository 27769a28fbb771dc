// The export formats' shared code.

import { isUtf8 } from 'node:buffer'
import { describe } from '../../base/describe.js'
import { parseJson } from '../../base/platform.js'
import { clockBytes, clockOfNs, isDateValue, MAX_NS } from '../../base/validate/clock.js'
import type { Fields } from '../../base/validate/options.js'
import { readTime, type TextTime } from '../../base/validate/time.js'
import { JSON_ENVELOPE_TYPE, splitJson } from '../../log/codec/envelope.js'
import { JsonText } from '../../log/codec/json.js'
import { JSON_TYPE } from '../../log/codec/payload.js'
import { uuidFrom } from '../../log/codec/uuid.js'
import type { StoredFields } from '../../log/read/event.js'
import type { Bytes, NewEvent, RecordedEvent } from '../../types/index.js'
import { isJson } from './json-scanner.js'
import { inOneLine, Mistake } from './json-text.js'

export interface Format {
  /** Writes an event as one line, without its end. */
  write(event: RecordedEvent): string
  /** Does the same with other content than the stored one, so it leaves out chain hashes. */
  writeChanged(event: RecordedEvent, content: StoredFields): string
  /** Returns the function that reads the events of one file, in their order. */
  reader(): (value: object, json: string) => Incoming
}

/** An event of a file, to be appended. */
export interface Incoming {
  readonly event: NewEvent & { readonly id: string }
  /** The event's checkpoint in the store that it was exported from. */
  readonly checkpoint?: string | undefined
  /** Whether it was redacted there. */
  readonly isRedacted?: boolean | undefined
  /** Whether its id is a hash of its content. */
  readonly isIdDerived?: boolean | undefined
  /** Its scope or fact, if an event with the same id and another one is another event. */
  readonly scope?: string | undefined
  readonly fact?: string | undefined
  /** Returns the id that it has in the store if another event has its own, or if an older version has imported it. */
  readonly secondId?: (() => string) | undefined
  /** The names that the file has for fields of events, where they differ. */
  readonly names?: Readonly<Record<string, string>>
}

/** Returns what an import knows of an event that a store has exported. */
export function ofExport(
  checkpoint: string,
  { fact }: NewEvent,
  redacted: unknown,
): Partial<Incoming> {
  // Stores of older versions may have two events of an entity with one id. They are of different facts then.
  return {
    checkpoint,
    isRedacted: String(redacted) === 'true',
    fact,
    secondId: () => uuidFrom(checkpoint),
  }
}

/**
 * Returns the content type for the copy of an event. If a redaction has removed the envelope from its JSON, the clear members are
 * all that is left. The copy is not marked as redacted, so under the type of an envelope it would count as damaged.
 */
export function typeOfCopy(
  { contentType, payload }: Fields<'contentType' | 'payload'>,
  redacted: unknown,
): unknown {
  if (contentType !== JSON_ENVELOPE_TYPE || String(redacted) !== 'true') return contentType
  const parts = payload instanceof JsonText ? splitJson(payload.rawJSON) : undefined
  return parts !== undefined && parts.envelope === undefined ? JSON_TYPE : contentType
}

/** Up to this size JSON.parse() checks a text. It is faster for long strings, but far slower for many values. */
const PARSED_BYTES = 64 * 1024

/** Returns stored JSON in one line; undefined if the bytes are no JSON. */
export function jsonLine(bytes: Bytes): string | undefined {
  if (!isUtf8(bytes)) return undefined
  const text = textOf(bytes)
  const isValid = bytes.length > PARSED_BYTES ? isJson(bufferOf(bytes)) : parses(text)
  return isValid ? inOneLine(text) : undefined
}

function parses(text: string): boolean {
  try {
    parseJson(text)
    return true
  } catch {
    return false
  }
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

/** Reads the base64 of a member, in each of its forms. Node.js would skip characters that do not belong there. */
export function bytesOfBase64(value: unknown, member: string): Bytes {
  if (typeof value === 'string' && BASE64.test(value)) {
    let digits = 0
    for (let at = 0; at < value.length; at++) {
      const unit = value.charCodeAt(at)
      if (unit > 0x20 && unit !== 0x3d) digits++
    }
    if (digits % 4 !== 1) return new Uint8Array(Buffer.from(value, 'base64'))
  }
  throw new Mistake(`${member} must be bytes in base64`, member.split('.')[0])
}

/** Whether a media type denotes JSON: `application/json`, and all that end so. */
export function isJsonType(contentType: string): boolean {
  return /[/+]json\s*(?:;|$)/i.test(contentType)
}

/** Returns the clock of a time like `2026-11-21T08:00:00.123456789Z`. */
export function clockOfTime(given: unknown, member: string): Bytes {
  if (isDateValue(given)) return clockBytes(given, member)
  const time = readTime(String(given))
  if (typeof given === 'string' && typeof time !== 'string' && time.hasZone) {
    if (time.ns >= 0n && time.ns <= MAX_NS) return clockOfNs(time.ns)
    throw new Mistake(`${member} must lie between the years 1970 and 2554`, member)
  }
  const message = `${member} must be a time like '2026-11-21T08:00:00Z', not ${describe(given)}`
  const reason = reasonAgainst(time)
  throw new Mistake(reason === '' ? message : `${message}: ${reason}`, member)
}

function reasonAgainst(time: TextTime | string): string {
  if (typeof time === 'string') return time
  return time.isDay ? 'it has no time of day' : "it has no zone: add 'Z' if it is in UTC"
}
