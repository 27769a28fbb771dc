// NDJSON: the toJSON() of an event on each line.
import { isUtf8 } from 'node:buffer'
import { isRecord } from '../../base/describe.js'
import { stringifyJson } from '../../base/platform.js'
import { isUint8 } from '../../base/validate/bytes.js'
import { clockBytes, nsOfClock } from '../../base/validate/clock.js'
import { suggest } from '../../base/validate/suggestion.js'
import { NS_PER_MS } from '../../base/validate/time.js'
import { JsonText } from '../../log/codec/json.js'
import { kindOf } from '../../log/codec/payload.js'
import { type StoredFields, storedFields } from '../../log/read/event.js'
import { METADATA_KIND, PAYLOAD_KIND } from '../../native/layouts.js'
import type { Bytes, NewEvent, RecordedEvent } from '../../types/index.js'
import { isCloudEvent } from './cloud-events.js'
import { contentIds, hasId } from './content-id.js'
import {
  base64Of,
  bytesOfBase64,
  clockOfTime,
  type Incoming,
  isJsonType,
  jsonLine,
  ofExport,
  textOf,
  typeOfCopy,
} from './format.js'
import { inOneLine, Mistake, memberTexts } from './json-text.js'
import { listWithin } from './list-within.js'

/** Members that an import takes over. */
const KEPT = [
  'entity',
  'fact',
  'scope',
  'clock',
  'id',
  'tags',
  'contentType',
  'payload',
  'metadata',
  'encrypt',
]
/** Members that the store assigns anew. */
const GIVEN = [
  'occurredAt',
  'position',
  'version',
  'recordedAt',
  'redacted',
  'link',
  'previousLink',
]
/** Members that say what an object with the one member `base64` is, where that is not the usual thing. */
const MARKS = ['payloadIs', 'metadataIs']
const OTHERS = [...GIVEN, ...MARKS]

/** Finds JSON that may be an object with a member `base64`, also if its name is written with escapes. */
const LOOKS_LIKE_BYTES = /^\s*\{\s*"(?:base64"|[^"]*\\)/

/** Writes an event as its toJSON() would be, with payload and metadata as they are stored. */
export function writeLine(event: RecordedEvent): string {
  const stored = storedFields(event)
  const { link, previousLink } = stored.fields
  return `${openLine(stored)},"link":"${link}","previousLink":"${previousLink}"}`
}

/** Writes a line without its chain hashes and its closing brace. */
export function openLine({ fields, kind, payload, metadataKind, metadata }: StoredFields): string {
  const { link: _, previousLink: __, ...first } = fields
  let line = stringifyJson(first).slice(0, -1)
  if (kind !== PAYLOAD_KIND.none) line += payloadMember(payload, kind)
  if (metadataKind !== METADATA_KIND.none) line += metadataMember(metadata, metadataKind)
  return line
}

function payloadMember(payload: Bytes, kind: number): string {
  if (kind === PAYLOAD_KIND.bytes) return `,"payload":${bytesValue(payload)}`
  const text = kind === PAYLOAD_KIND.json ? jsonLine(payload) : textValue(payload)
  // Bytes that are not what the content type says.
  if (text === undefined) return `,"payload":${bytesValue(payload)},"payloadIs":"bytes"`
  return `,"payload":${text}`
}

function metadataMember(metadata: Bytes, kind: number): string {
  if (kind === METADATA_KIND.bytes) return `,"metadata":${bytesValue(metadata)}`
  const text = textOf(metadata)
  const mark = LOOKS_LIKE_BYTES.test(text) ? ',"metadataIs":"json"' : ''
  return `,"metadata":${inOneLine(text)}${mark}`
}

function bytesValue(bytes: Bytes): string {
  return `{"base64":"${base64Of(bytes)}"}`
}

function textValue(bytes: Bytes): string | undefined {
  return isUtf8(bytes) ? stringifyJson(textOf(bytes)) : undefined
}

type Line = { readonly [member: string]: unknown }

/**
 * Reads lines: the toJSON() of an event, or what append() takes, with the clock as a time or in hexadecimal. Without the text
 * of the line, payload and metadata are values as append() takes them.
 */
export function lineReader(): (value: object, json?: string) => Incoming {
  const identify = contentIds()
  return (value, json) => {
    const line = value as Line
    refuseUnknownMembers(line, KEPT)
    const texts = json === undefined ? undefined : memberTexts(json, ['payload', 'metadata'])
    const event = fieldsOfLine(line, texts)
    if (line.encrypt != null) {
      if (!hasId(line)) {
        throw new Mistake(
          'encrypt needs an id, because a derived one would reveal the payload',
          'encrypt',
        )
      }
      event.encrypt = line.encrypt
    }
    const checkpoint = checkpointOf(line)
    const identity = identify(line, event.clock as Bytes | undefined, json)
    event.id = identity.id
    return {
      event: event as Incoming['event'],
      secondId: identity.secondId,
      isIdDerived: !hasId(line),
      ...(checkpoint !== undefined &&
        ofExport(checkpoint, event as Incoming['event'], line.redacted)),
    }
  }
}

type EventFields = { -readonly [K in keyof NewEvent]: unknown }

/** Returns the event of a line, without its id. `texts` has its payload and metadata as they are written. */
export function fieldsOfLine(
  line: Line,
  texts: ReadonlyMap<string, string> | undefined,
): EventFields {
  const event: EventFields = { entity: line.entity, fact: line.fact }
  if (line.scope != null) event.scope = line.scope
  if (line.tags != null) event.tags = line.tags
  if (line.contentType != null && line.contentType !== '') event.contentType = line.contentType
  const clock = clockOf(line)
  if (clock !== undefined) event.clock = clock
  if (texts === undefined) {
    event.payload = line.payload
    event.metadata = line.metadata
  } else {
    const [payload, metadata] = [texts.get('payload'), texts.get('metadata')]
    if (payload !== undefined) event.payload = payloadOf(line, payload)
    if (metadata !== undefined) event.metadata = metadataOf(line, metadata)
    if (line.redacted != null) event.contentType = typeOfCopy(event, line.redacted)
  }
  return event
}

/** Refuses a member that is neither one of `members`, which the message lists, nor one that only exports have. */
export function refuseUnknownMembers(line: Line, members: readonly string[]): void {
  for (const member of Object.keys(line)) {
    if (!members.includes(member) && !OTHERS.includes(member)) throw unknown(line, member, members)
  }
}

function unknown(line: Line, member: string, members: readonly string[]): Mistake {
  if (line.fact === undefined && isCloudEvent(line)) {
    return new Mistake("this is a CloudEvent: import it with the format 'cloudevents'")
  }
  const list = line.entity === undefined && line.fact === undefined ? listWithin(line) : undefined
  if (list !== undefined) return list
  const meant = suggest(member, members)
  const hint = meant === undefined ? '' : `, perhaps you mean '${meant}'`
  const known = members.join(', ')
  return new Mistake(`'${member}' is not a member of an event${hint}; there are ${known}`, member)
}

/** Returns the clock, which may be a time or bytes in hexadecimal, and `occurredAt` the same time. */
function clockOf(line: Line): Bytes | undefined {
  const { clock, occurredAt } = line
  if (isUint8(clock)) return clockBytes(clock, 'clock')
  const time = occurredAt == null ? undefined : clockOfTime(occurredAt, 'occurredAt')
  if (clock == null) return time
  const isHex = typeof clock === 'string' && clock.length % 2 === 0 && /^[\da-f]*$/i.test(clock)
  const bytes = isHex ? Uint8Array.from(Buffer.from(clock, 'hex')) : clockOfTime(clock, 'clock')
  if (time !== undefined && !isSameTime(bytes, time)) {
    throw new Mistake('occurredAt differs from clock: leave out the wrong one', 'occurredAt')
  }
  // Digits alone may be a number of seconds. Exported events have bytes there for certain.
  const isCertain =
    !isHex || time !== undefined || checkpointOf(line) !== undefined || /\D/.test(clock)
  return isCertain ? bytes : clockOfTime(clock, 'clock')
}

/** Whether a time is that of a clock, which may have nanoseconds where the time has none. */
function isSameTime(clock: Bytes, time: Bytes): boolean {
  if (clock.length !== 8) return false
  const later = nsOfClock(clock) - nsOfClock(time)
  return later >= 0n && later < NS_PER_MS
}

/** Types of text that readers get as bytes. */
const TEXT_TYPE =
  /[/+.-](?:xml|ya?ml|toml|csv|sql|graphql|javascript|ndjson|x-www-form-urlencoded)\s*(?:;|$)/i

function payloadOf(line: Line, json: string): unknown {
  const { payload, contentType, payloadIs } = line
  const type = typeof contentType === 'string' && contentType !== '' ? contentType : undefined
  const kind = type === undefined ? undefined : kindOf(type)
  if (payloadIs === 'bytes' || (kind !== PAYLOAD_KIND.json && isBytesValue(payload))) {
    return bytesOf(payload, 'payload')
  }
  if (kind === PAYLOAD_KIND.json || type === undefined) {
    return typeof payload === 'string' && kind !== PAYLOAD_KIND.json ? payload : new JsonText(json)
  }
  const text = typeof payload === 'string' ? payload : isJsonType(type) ? json : undefined
  if (text !== undefined && kind === PAYLOAD_KIND.text) return text
  if (text !== undefined && (isJsonType(type) || TEXT_TYPE.test(type))) return Buffer.from(text)
  const wanted = kind === PAYLOAD_KIND.text ? 'a string' : 'bytes, as in {"base64":"AQID"},'
  throw new Mistake(`payload must be ${wanted} for the content type '${type}'`, 'payload')
}

function metadataOf({ metadata, metadataIs }: Line, json: string): unknown {
  const isBytes = metadataIs !== 'json' && isBytesValue(metadata)
  return isBytes ? bytesOf(metadata, 'metadata') : new JsonText(json)
}

/** Whether a value denotes bytes, as an export writes them. */
function isBytesValue(value: unknown): boolean {
  return isRecord(value) && Object.keys(value).join() === 'base64'
}

function bytesOf(value: unknown, member: string): Bytes {
  return bytesOfBase64((value as { base64?: unknown } | null)?.base64, `${member}.base64`)
}

function checkpointOf({ position, link }: Line): string | undefined {
  if (typeof position !== 'number' || typeof link !== 'string') return undefined
  return `${String(position).padStart(16, '0')}:${link.slice(0, 16)}`
}
