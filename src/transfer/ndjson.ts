// Reads the NDJSON format, in which each line is the `toJSON()` of one event. lines.ts writes it.
import { PAYLOAD_KIND } from '../core/addon/layouts.js'
import { InputError } from '../core/codec/input-error.js'
import { JsonText } from '../core/codec/json.js'
import { kindOf } from '../core/codec/payload.js'
import { isRecord } from '../core/errors/describe.js'
import { stringifyJson } from '../core/loop/platform.js'
import { checksumOf, onlyAddsNames } from '../core/read/shown-payload.js'
import { isUint8 } from '../core/validate/bytes.js'
import { clockBytes, nsOfClock } from '../core/validate/clock.js'
import { suggest } from '../core/validate/suggestion.js'
import { NS_PER_MS } from '../core/validate/time.js'
import type { Bytes, NewEvent } from '../types/index.js'
import { isCloudEvent } from './cloud-events.js'
import { contentIds, hasId, UNPARSED } from './content-id.js'
import {
  bytesOfBase64,
  clockOfTime,
  type ImportedEvent,
  isJsonType,
  ofExport,
  readableType,
  typeOfCopy,
} from './format.js'
import { memberTexts } from './json-text.js'

/** The members that an import keeps. */
const IMPORTED_MEMBERS = [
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
/** The members of an export that an import accepts, but that the store assigns afresh. */
const ASSIGNED_MEMBERS = [
  'occurredAt',
  'position',
  'version',
  'recordedAt',
  'redacted',
  'link',
  'previousLink',
]
/** The members that say whether `{"base64": ...}` is bytes or JSON, where the default reading would be wrong. */
const MARKER_MEMBERS = ['payloadIs', 'metadataIs']
const EXPORT_MEMBERS = [...ASSIGNED_MEMBERS, ...MARKER_MEMBERS]

type Line = { readonly [member: string]: unknown }

/**
 * Returns a function that converts one line. A line is either the `toJSON()` of an event, or what `append()` takes,
 * with the clock as a time or in hexadecimal. Without `json`, the line's text, the payload and metadata are passed to
 * `append()` as they are.
 */
export function lineReader(): (value: object, json?: string) => ImportedEvent {
  const identify = contentIds()
  return (value, text) => {
    const [line, json] = beforeUpcast(value as Line, text)
    refuseUnknownMembers(line, IMPORTED_MEMBERS)
    const texts = json === undefined ? undefined : memberTexts(json, ['payload', 'metadata'])
    const event = fieldsOfLine(line, texts)
    if (line.encrypt != null) {
      if (!hasId(line)) {
        throw new InputError(
          'encrypt needs an id, because a derived one would reveal the payload',
          'encrypt',
        )
      }
      event.encrypt = line.encrypt
    }
    const checkpoint = checkpointOf(line)
    if (checkpoint !== undefined && event.contentType) event.contentType = readableType(event)
    const identity = identify(line, event.clock as Bytes | undefined, json)
    event.id = identity.id
    return {
      event: event as ImportedEvent['event'],
      secondId: identity.secondId,
      isIdDerived: !hasId(line),
      hasOwnMetadata: true,
      isMapped: hasId(line),
      hasStoreTime: checkpoint !== undefined && hasStoreTime(line),
      ...(checkpoint !== undefined &&
        ofExport(checkpoint, event as ImportedEvent['event'], line.redacted)),
    }
  }
}

/** Returns a line and its text with the stored payload, if it is that of an event that was renamed or upcast. */
function beforeUpcast(given: Line, json: string | undefined): [Line, string | undefined] {
  if (!isRecord(given.stored) || checkpointOf(given) === undefined) return [given, json]
  const { stored: all, payload: shown, ...rest } = given
  const { checksum, ...stored } = all as Line
  const isIntact =
    checksum === undefined ? onlyAddsNames(shown, stored.payload) : checksum === checksumOf(shown)
  if (!isIntact && shown !== UNPARSED)
    throw new InputError(
      "payload has been edited, but the import takes the one in 'stored': remove that member to import the edited payload",
      'payload',
    )
  const line = { ...rest, ...stored }
  if (json === undefined) return [line, stringifyJson(line)]
  // The texts keep all digits of their numbers.
  const texts = memberTexts(json, Object.keys(given))
  const inner = memberTexts(texts.get('stored') as string, Object.keys(stored))
  const members = Object.keys(line).map(
    (name) => `${stringifyJson(name)}:${inner.get(name) ?? texts.get(name)}`,
  )
  return [line, `{${members.join()}}`]
}

type EventFields = { -readonly [K in keyof NewEvent]: unknown }

/** Returns the event of a line, without its id. `texts` holds the original JSON of its payload and metadata. */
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

/** Rejects a member that is neither in `members` nor specific to exports. The message lists `members`. */
export function refuseUnknownMembers(line: Line, members: readonly string[]): void {
  for (const member of Object.keys(line)) {
    if (!members.includes(member) && !EXPORT_MEMBERS.includes(member))
      throw unknown(line, member, members)
  }
}

function unknown(line: Line, member: string, members: readonly string[]): InputError {
  if (line.fact === undefined && isCloudEvent(line)) {
    return new InputError("this is a CloudEvent: import it with the format 'cloudevents'")
  }
  const lacks =
    line.entity === undefined && line.fact === undefined
      ? 'this object has no entity and no fact, and '
      : ''
  const meant = suggest(member, members)
  const hint = meant === undefined ? '' : `, perhaps you mean '${meant}'`
  const known = members.join(', ')
  return new InputError(
    `${lacks}'${member}' is not a member of an event${hint}; there are ${known}`,
    member,
  )
}

/**
 * Returns a line's clock. `clock` may be a time or hexadecimal bytes, and must agree with `occurredAt` if both are set.
 */
function clockOf(line: Line): Bytes | undefined {
  const { clock, occurredAt } = line
  if (isUint8(clock)) return clockBytes(clock, 'clock')
  const time = occurredAt == null ? undefined : clockOfTime(occurredAt, 'occurredAt')
  if (clock == null) return time
  const isHex = typeof clock === 'string' && clock.length % 2 === 0 && /^[\da-f]*$/i.test(clock)
  const bytes = isHex ? Uint8Array.from(Buffer.from(clock, 'hex')) : clockOfTime(clock, 'clock')
  if (time !== undefined && !isSameTime(bytes, time)) {
    throw new InputError('occurredAt differs from clock: leave out the wrong one', 'occurredAt')
  }
  // A string of digits could be a number of seconds, so it is read as bytes only if `occurredAt` or an export confirms
  // that.
  const isCertain =
    !isHex || time !== undefined || checkpointOf(line) !== undefined || /\D/.test(clock)
  return isCertain ? bytes : clockOfTime(clock, 'clock')
}

/** The clocks that a store assigns increase with each event, so they can run ahead of the recorded time. */
const hasStoreTime = ({ occurredAt, recordedAt }: Line): boolean =>
  Math.abs(Date.parse(String(occurredAt)) - Date.parse(String(recordedAt))) < 1000

/** Whether a time equals a clock, allowing for the clock's finer precision below a millisecond. */
function isSameTime(clock: Bytes, time: Bytes): boolean {
  if (clock.length !== 8) return false
  const later = nsOfClock(clock) - nsOfClock(time)
  return later >= 0n && later < NS_PER_MS
}

/** Textual content types whose payloads readers receive as bytes. */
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
  throw new InputError(`payload must be ${wanted} for the content type '${type}'`, 'payload')
}

function metadataOf({ metadata, metadataIs }: Line, json: string): unknown {
  const isBytes = metadataIs !== 'json' && isBytesValue(metadata)
  return isBytes ? bytesOf(metadata, 'metadata') : new JsonText(json)
}

/** Whether a value has the form in which an export writes bytes. */
function isBytesValue(value: unknown): boolean {
  return isRecord(value) && 'base64' in value && Object.keys(value).join() === 'base64'
}

function bytesOf(value: unknown, member: string): Bytes {
  return bytesOfBase64((value as { base64?: unknown } | null)?.base64, `${member}.base64`)
}

function checkpointOf({ position, link }: Line): string | undefined {
  if (typeof position !== 'number' || typeof link !== 'string') return undefined
  return `${String(position).padStart(16, '0')}:${link.slice(0, 16)}`
}
