// Converts between events and CloudEvents 1.0 in JSON. The fact maps to `type`, the entity to `subject`, the scope to
// `source`, and the clock to `time`. Whatever these cannot hold goes into extension attributes.
import { isUtf8 } from 'node:buffer'
import { jsonLine } from '../core/addon/binding.js'
import { METADATA_KIND, PAYLOAD_KIND } from '../core/addon/layouts.js'
import { parseExact } from '../core/codec/exact-numbers.js'
import { InputError, tooDeep } from '../core/codec/input-error.js'
import { JsonText } from '../core/codec/json.js'
import { eachMember } from '../core/codec/json-members.js'
import { isJson as isValidJson } from '../core/codec/json-scanner.js'
import { kindOf } from '../core/codec/payload.js'
import { NIL_UUID, uuidFrom } from '../core/codec/uuid.js'
import { describe } from '../core/errors/describe.js'
import { stringifyJson } from '../core/loop/platform.js'
import { type StoredFields, storedFields } from '../core/read/event.js'
import { nsOfClock } from '../core/validate/clock.js'
import { isoTime } from '../core/validate/time.js'
import type { Bytes, NewEvent, RecordedEvent } from '../types/index.js'
import { UNPARSED } from './content-id.js'
import {
  base64Of,
  bytesOfBase64,
  clockOfTime,
  type ImportedEvent,
  isJsonType,
  ofExport,
  readableType,
  textOf,
  typeOfCopy,
} from './format.js'
import { inOneLine, memberTexts } from './json-text.js'
import { servedFields } from './served-payload.js'

/** The attributes that mean the same for every producer. */
const STANDARD_ATTRIBUTES = [
  'specversion',
  'id',
  'source',
  'type',
  'subject',
  'time',
  'datacontenttype',
  'datacontentencoding',
  'data',
  'data_base64',
]
/**
 * Tetralog's extension attributes. They are interpreted only if `sequence` shows that the event comes from an export.
 */
const EXPORT_ATTRIBUTES = [
  'scope',
  'clock',
  'tags',
  'metadata',
  'metadatabase64',
  'sequence',
  'recordedtime',
  'redacted',
]

/**
 * Related event formats that are read as CloudEvents. `sign` is the member that identifies a format, and `names` maps
 * its members to attributes. `optional` is an attribute that CloudEvents require, but the format does not.
 */
const OTHER_FORMS: readonly {
  sign: string
  names: Readonly<Record<string, string>>
  optional?: string
}[] = [
  {
    // CloudEvents 0.1
    sign: 'cloudEventsVersion',
    names: {
      cloudEventsVersion: 'specversion',
      eventID: 'id',
      eventType: 'type',
      eventTime: 'time',
      contentType: 'datacontenttype',
    },
  },
  {
    // Azure Event Grid, which adds `topic` only on delivery
    sign: 'eventType',
    names: { topic: 'source', eventType: 'type', eventTime: 'time' },
    optional: 'source',
  },
  // Amazon EventBridge
  { sign: 'detail-type', names: { 'detail-type': 'type', detail: 'data' } },
]

/** CloudEvents 0.2 differs from later versions in this name. */
const OLD_CONTENT_TYPE: Readonly<Record<string, string>> = { contenttype: 'datacontenttype' }

const hasOldContentType = ({ specversion, datacontenttype }: Attributes): boolean =>
  /^0\.[12]/.test(String(specversion)) && datacontenttype === undefined

/** Matches a URI reference. A relative one may have no colon before its first slash. */
const REFERENCE =
  /^(?:[a-z][a-z\d+.-]*:|(?![^/?#]*:))(?:[\w.~:/?@!$&'()*+,;=-]|%[\da-f]{2})*(?:#(?:[\w.~:/?@!$&'()*+,;=-]|%[\da-f]{2})*)?$/i
const UUID = /^[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}$/i
const CHECKPOINT = /^\d{16}:[\da-f]{16}$/

/** The attribute that corresponds to each field of an event, for error messages. */
const NAMES = { entity: 'subject', fact: 'type', scope: 'source', payload: 'data' } as const

export function attributesOf(
  event: RecordedEvent,
  { fields, metadataKind, metadata }: StoredFields,
): Record<string, string> {
  const { id, entity, fact, scope, clock, tags, recordedAt, contentType } = fields
  const isSource = scope !== '' && REFERENCE.test(scope)
  return {
    specversion: '1.0',
    id,
    source: isSource ? scope : `/${scope.split('/').map(encodeURIComponent).join('/')}`,
    type: fact,
    subject: entity,
    time: clock.length === 16 ? isoTime(nsOfClock(event.clock), 9) : recordedAt,
    ...(contentType === '' ? undefined : { datacontenttype: contentType }),
    ...(isSource ? undefined : { scope }),
    ...(clock.length === 16 ? undefined : { clock }),
    ...(tags.length === 0 ? undefined : { tags: stringifyJson(tags) }),
    ...(metadataKind === METADATA_KIND.none
      ? undefined
      : metadataAttribute(metadata, metadataKind)),
    sequence: event.checkpoint,
    recordedtime: recordedAt,
    ...(event.redacted ? { redacted: 'true' } : undefined),
  }
}

export const writeStoredCloudEvent = (event: RecordedEvent): string =>
  cloudEventOf(event, storedFields(event))

/** Like `writeStoredCloudEvent()`, but a renamed field has all its names. */
export const writeCloudEvent = (event: RecordedEvent): string =>
  cloudEventOf(event, servedFields(event))

export function cloudEventOf(event: RecordedEvent, stored: StoredFields): string {
  const { kind, payload, fields } = stored
  const line = stringifyJson(attributesOf(event, stored)).slice(0, -1)
  return kind === PAYLOAD_KIND.none
    ? `${line}}`
    : `${line},${dataMember(payload, kind, fields.contentType)}}`
}

function metadataAttribute(metadata: Bytes, kind: number): Record<string, string> {
  return kind === METADATA_KIND.json
    ? { metadata: inOneLine(textOf(metadata)) }
    : { metadatabase64: base64Of(metadata) }
}

function dataMember(payload: Bytes, kind: number, contentType: string): string {
  let text: string | undefined
  if (kind === PAYLOAD_KIND.json) text = jsonLine(payload) ?? undefined
  else if (kind === PAYLOAD_KIND.text && isUtf8(payload)) {
    text = stringifyJson(textOf(payload))
    // Other programs expect JSON for every type that ends in `json`. A JSON string is written as base64, because an
    // import would read it as plain text.
    if (isJsonType(contentType)) {
      const json = jsonLine(payload)
      text = json === textOf(payload) && !json.trimStart().startsWith('"') ? json : undefined
    }
  }
  return text === undefined ? `"data_base64":"${base64Of(payload)}"` : `"data":${text}`
}

type Attributes = { readonly [name: string]: unknown }

/** Whether an object is a CloudEvent, or has a related format that is read as one. */
export function isCloudEvent(object: object): boolean {
  return 'specversion' in object || OTHER_FORMS.some(({ sign }) => sign in object)
}

export const cloudEventReader = () => (value: object, json: string) =>
  readCloudEvent(value, (name) => memberTexts(json, [name]).get(name))

/** Converts a CloudEvent for an import. `jsonOf` returns the original JSON text of a member. */
export function readCloudEvent(
  value: object,
  jsonOf: (name: string) => string | undefined,
): ImportedEvent {
  const form = OTHER_FORMS.find(({ sign }) => sign in value && !('specversion' in value))
  if (form === undefined && !('specversion' in value)) throw noCloudEvent(value)
  const names =
    form?.names ?? (hasOldContentType(value as Attributes) ? OLD_CONTENT_TYPE : undefined)
  const given = names === undefined ? (value as Attributes) : renamed(value, names)
  // Returns the name that an attribute has in the file.
  const nameOf = (attribute: string): string =>
    (value as Attributes)[attribute] != null
      ? attribute
      : (Object.entries(names ?? {}).find(([, known]) => known === attribute)?.[0] ?? attribute)
  const text = (attribute: string): string => {
    const found = given[attribute]
    if (typeof found === 'string') return found
    if (found == null) return ''
    const name = nameOf(attribute)
    throw new InputError(`${name} must be text in quotes, not ${describe(found)}`, name)
  }
  const [id, source, type] = ['id', 'source', 'type'].map((attribute) => {
    const name = nameOf(attribute)
    if (text(attribute) === '' && attribute !== form?.optional)
      throw new InputError(`${name} is missing`, name)
    return text(attribute)
  }) as [string, string, string]
  const version = text('specversion')
  if (form === undefined && !/^(?:0\.[123]|1(?:\.\d+)?)(?:$|\W)/.test(version)) {
    throw new InputError(
      `specversion is '${version}', but only the versions 0.1 to 0.3 and 1.x are known`,
      'specversion',
    )
  }
  const subject = text('subject')
  if (subject === '' && source === '') throw new InputError('subject is missing', 'subject')
  const sequence = CHECKPOINT.test(String(given.sequence)) ? String(given.sequence) : undefined
  if (id === NIL_UUID && sequence === undefined) {
    const problem = 'is the nil UUID, so other events would count as this one: give each its own'
    throw new InputError(`${nameOf('id')} ${problem}`, nameOf('id'))
  }
  const own: Attributes = sequence === undefined ? {} : given
  const scope = String(own.scope ?? source)
  const data = jsonOf(nameOf('data'))
  const event: { -readonly [K in keyof NewEvent]: unknown } = {
    entity: subject === '' ? source : subject,
    fact: type,
    scope,
    ...payloadOf(given, data, sequence !== undefined),
  }
  if (own.redacted != null) event.contentType = typeOfCopy(event, own.redacted)
  if (sequence !== undefined && event.contentType) event.contentType = readableType(event)
  if (own.clock !== undefined) event.clock = Uint8Array.from(Buffer.from(String(own.clock), 'hex'))
  else if (given.time != null) event.clock = clockOfTime(given.time, nameOf('time'))
  if (own.tags !== undefined) event.tags = parsedTags(own.tags)
  const isUuid = UUID.test(id)
  const known =
    sequence === undefined ? STANDARD_ATTRIBUTES : [...STANDARD_ATTRIBUTES, ...EXPORT_ATTRIBUTES]
  const others = Object.entries(given)
    .filter(([name, attribute]) => !known.includes(name) && attribute !== null)
    .map(([name, attribute]) => {
      const json = typeof attribute === 'string' ? undefined : jsonOf(nameOf(name))
      if (json === undefined) return [name, attribute]
      return [name, attribute === UNPARSED ? new JsonText(json) : parseExact(json)]
    })
  const metadata = metadataOf(own, {
    ...Object.fromEntries(others),
    ...(isUuid ? undefined : { id }),
  })
  if (metadata !== undefined) event.metadata = metadata
  // A CloudEvent is identified by its source and id together.
  const both = uuidFrom(`${source} ${id}`)
  event.id = isUuid ? id : both
  const incoming = event as ImportedEvent['event']
  return {
    event: incoming,
    names: subject === '' ? { ...NAMES, entity: nameOf('source') } : NAMES,
    ...(sequence !== undefined
      ? ofExport(sequence, incoming, own.redacted)
      : isUuid && { scope, secondId: () => both }),
  }
}

/** Returns an event's members under the names of their attributes. */
function renamed(value: object, names: Readonly<Record<string, string>>): Attributes {
  const attributes = new Map(Object.entries(value))
  for (const [name, attribute] of Object.entries(names)) {
    const [member, other] = [attributes.get(name), attributes.get(attribute)]
    if (member != null && other != null && member !== other) throw bothGiven(name, attribute)
    if (attributes.delete(name)) attributes.set(attribute, member ?? other ?? null)
  }
  return Object.fromEntries(attributes)
}

const bothGiven = (one: string, other: string): InputError =>
  new InputError(`${one} and ${other} mean the same, so one would be lost: leave it out`, other)

function noCloudEvent(value: object): InputError {
  if ('entity' in value && 'fact' in value) {
    return new InputError("this is not a CloudEvent: import it with the format 'ndjson'")
  }
  return new InputError(
    'this is not a CloudEvent, which has a specversion, an id, a source and a type',
  )
}

function payloadOf(
  given: Attributes,
  json: string | undefined,
  isExport: boolean,
): { payload?: unknown; contentType?: string } {
  const { data, data_base64: base64, datacontenttype, datacontentencoding, specversion } = given
  const type = String(datacontenttype ?? '')
  if (base64 != null) {
    if (data != null) throw bothGiven('data', 'data_base64')
    return {
      payload: bytesOfBase64(base64, 'data_base64'),
      contentType: type || 'application/octet-stream',
    }
  }
  if (data === undefined || json === undefined) return {}
  // Versions before 1.0 mark binary data this way.
  if (/^base64$/i.test(String(datacontentencoding)) && String(specversion).startsWith('0.')) {
    return {
      payload: bytesOfBase64(data, 'data'),
      contentType: type || 'application/octet-stream',
    }
  }
  const contentType = type || 'application/json'
  const kind = kindOf(contentType)
  if (kind === PAYLOAD_KIND.json) return { payload: new JsonText(json), contentType }
  const isJson = isJsonType(contentType) && !(isExport && typeof data === 'string')
  const text = isJson ? json : data
  if (typeof text !== 'string') {
    throw new InputError(`data must be a string for the content type '${contentType}'`, 'data')
  }
  return { payload: kind === PAYLOAD_KIND.text ? text : Buffer.from(text), contentType }
}

const MAX_MERGED_MEMBERS = 100_000
/** Far more than the JSON of an event's tags can need. */
const MAX_TAGS_LENGTH = 1 << 20

/** Returns the exported metadata, merged with the attributes that map to no other field. */
function metadataOf({ metadata, metadatabase64 }: Attributes, others: Attributes): unknown {
  const hasOthers = Object.keys(others).length > 0
  if (metadatabase64 !== undefined) {
    if (hasOthers) throw noRoomFor(others, 'metadatabase64')
    return bytesOfBase64(metadatabase64, 'metadatabase64')
  }
  if (metadata === undefined) return hasOthers ? others : undefined
  // Parsing could exhaust the heap, so the values stay text.
  if (typeof metadata !== 'string' || !isValidJson(Buffer.from(metadata)))
    throw new InputError('metadata must be JSON in a string', 'metadata')
  if (!hasOthers) return new JsonText(metadata)
  if (!/^\s*\{/.test(metadata)) throw noRoomFor(others, 'metadata')
  const members: [string, JsonText][] = []
  eachMember(metadata, tooDeep, (name, _, start, end) => {
    if (members.push([name, new JsonText(metadata.slice(start, end))]) <= MAX_MERGED_MEMBERS) return
    const problem = `metadata has more than ${MAX_MERGED_MEMBERS} members, so the event cannot have further extension attributes`
    throw new InputError(problem, 'metadata')
  })
  return { ...Object.fromEntries(members), ...others }
}

function noRoomFor(others: Attributes, member: string): InputError {
  const [name = ''] = Object.keys(others)
  const problem = `${describe(name)} would be lost, because ${member} is not a JSON object that could take it: leave it out`
  return new InputError(problem, name)
}

function parsedTags(value: unknown): unknown {
  if (typeof value === 'string' && value.length > MAX_TAGS_LENGTH)
    throw new InputError('tags has more or longer tags than an event can have', 'tags')
  try {
    if (typeof value === 'string') return parseExact(value)
  } catch {
    // Reported below.
  }
  throw new InputError('tags must be JSON in a string', 'tags')
}
