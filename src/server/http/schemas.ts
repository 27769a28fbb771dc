// The JSON Schemas of request and response bodies, for the OpenAPI document.

import { PERMISSIONS } from '../../core/permissions.js'
import { BUCKET_PROBLEMS, NODE_PROBLEMS } from '../core/readiness.js'
import type { Schema } from './route.js'

export const ref = (name: string): Schema => ({ $ref: `#/components/schemas/${name}` })
export const listOf = (items: Schema): Schema => ({ type: 'array', items })
export const oneOrMore = (one: Schema): Schema => ({ anyOf: [one, listOf(one)] })
export const about = (schema: Schema, description: string): Schema => ({ ...schema, description })

/** An object that may get more members in later versions. A name that ends in `?` may be missing. */
export function objectOf(members: Readonly<Record<string, Schema>>): Schema {
  const properties = Object.entries(members).map(([name, one]) => [name.replace('?', ''), one])
  const required = Object.keys(members).filter((name) => !name.endsWith('?'))
  return { type: 'object', properties: Object.fromEntries(properties), required }
}

/** An object whose unknown members are refused. */
export function onlyOf(members: Readonly<Record<string, Schema>>): Schema {
  return { ...objectOf(members), additionalProperties: false }
}

export const TEXT: Schema = { type: 'string' }
export const FLAG: Schema = { type: 'boolean' }
export const COUNT: Schema = { type: 'integer', minimum: 0, maximum: Number.MAX_SAFE_INTEGER }
export const POSITION: Schema = { ...COUNT, minimum: -1 }
export const TIME: Schema = { type: 'string', format: 'date-time' }
export const UUID: Schema = { type: 'string', format: 'uuid' }
const HEX: Schema = { type: 'string', pattern: '^([0-9a-f]{2})*$' }
export const nameOf = (maxLength: number): Schema => ({ type: 'string', minLength: 1, maxLength })
export const orNull = (schema: Schema): Schema => ({ ...schema, type: [schema.type, 'null'] })
export const NULL: Schema = { type: 'null' }
const GLOB = onlyOf({ glob: TEXT })
const PATTERN: Schema = { anyOf: [TEXT, onlyOf({ exact: TEXT }), onlyOf({ prefix: TEXT }), GLOB] }
const IGNORED: Schema = { description: 'Ignored, so that events which were read can be sent.' }
const PAYLOAD: Schema = {
  description: 'Any JSON, kept as it is written. A string is text, and {"base64":"…"} are bytes.',
}

export const SCHEMAS: Readonly<Record<string, Schema>> = {
  NewEvent: {
    ...onlyOf({
      entity: about(nameOf(1024), 'What it is about.'),
      fact: about(nameOf(256), 'What has happened.'),
      'payload?': PAYLOAD,
      'metadata?': { description: 'Any JSON, or {"base64":"…"}.' },
      'scope?': about(orNull({ ...TEXT, maxLength: 1024 }), 'Where it belongs: a path with /.'),
      'tags?': orNull(listOf(nameOf(256))),
      'id?': {
        type: ['string', 'integer', 'null'],
        description:
          'A UUID, or a text of which one is made. A repeat is stored once, and another fact or payload under that id is refused. The nil UUID counts as no id.',
      },
      'occurredAt?': about(orNull(TIME), 'When it happened. Default: now.'),
      'clock?': about(orNull(TEXT), 'The same as a time, or as bytes in hexadecimal.'),
      'contentType?': orNull({ ...TEXT, maxLength: 256 }),
      'expect?': { anyOf: [ref('ExpectedVersion'), NULL] },
      'payloadIs?': { description: "'bytes' if the payload is bytes despite its content type." },
      'metadataIs?': { description: "'json' if metadata only looks like bytes." },
      ...Object.fromEntries(
        ['position', 'version', 'recordedAt', 'redacted', 'link', 'previousLink'].map((name) => [
          `${name}?`,
          IGNORED,
        ]),
      ),
    }),
    examples: [{ entity: 'order:1', fact: 'placed', payload: { total: 30 } }],
  },
  CloudEvent: {
    ...objectOf({
      specversion: TEXT,
      id: { ...TEXT, minLength: 1 },
      source: about({ ...TEXT, minLength: 1 }, 'The scope.'),
      type: about(nameOf(256), 'The fact.'),
      'subject?': about(orNull(TEXT), 'The entity. Default: the source.'),
      'time?': orNull(TIME),
      'datacontenttype?': orNull(TEXT),
      'data?': { description: 'The payload.' },
      'data_base64?': orNull(TEXT),
    }),
    examples: [
      { specversion: '1.0', id: '1', source: '/shop', type: 'placed', subject: 'order:1' },
    ],
  },
  Deleted: objectOf({
    id: about(UUID, 'The id of the deletion.'),
    events: COUNT,
    entities: COUNT,
    'lostStates?': about(
      listOf(TEXT),
      'Entities whose state cannot be rebuilt, because of a retention rule.',
    ),
    'lostReadModels?': listOf(TEXT),
    'partialTables?': about(
      listOf(TEXT),
      'SQL projections that lack expired events after this call, which therefore needs partial.',
    ),
  }),
  Deletion: objectOf({
    id: UUID,
    kind: { type: 'string', enum: ['delete', 'redact', 'retention'] },
    events: COUNT,
    entities: COUNT,
    at: TIME,
    'by?': about(TEXT, 'The name or subject of the token that made it.'),
    compacted: about(FLAG, 'Whether its data is purged from the files.'),
    'firstPosition?': about(COUNT, 'That of the first event that it covers.'),
    'lastPosition?': about(COUNT, 'That of the last one.'),
    'members?': about(listOf(TEXT), 'The redacted members.'),
    'tags?': about({ anyOf: [COUNT, { const: 'all' }] }, 'The number of redacted tags.'),
    'content?': about(FLAG, 'Set if the whole payload and metadata were redacted with the tags.'),
    'rule?': about(TEXT, 'The name of the retention rule.'),
  }),
  ExpectedVersion: {
    description: 'The version of the newest event of the entity; -1 is the same as none.',
    anyOf: [POSITION, { type: 'string', enum: ['any', 'none', 'exists'] }],
  },
  Filter: onlyOf({
    'entity?': oneOrMore(PATTERN),
    'fact?': oneOrMore({ anyOf: [TEXT, GLOB] }),
    'scope?': oneOrMore(PATTERN),
    'id?': oneOrMore(UUID),
    'since?': about(TEXT, 'The earliest clock, as a date or time of ISO 8601.'),
    'until?': about(TEXT, 'The latest clock. A date includes its whole day.'),
    'clock?': about(
      onlyOf({ 'from?': TEXT, 'to?': TEXT, 'before?': TEXT }),
      'Instead of since and until: times, or bytes in hexadecimal. Only before is exclusive.',
    ),
    'tags?': onlyOf({ 'any?': listOf(TEXT), 'all?': listOf(TEXT) }),
    'payload?': { type: 'object', minProperties: 1, description: 'Members that it must have.' },
    'metadata?': { type: 'object', minProperties: 1, description: 'Members that it must have.' },
  }),
  Condition: about(
    onlyOf({ match: oneOrMore(ref('Filter')), 'after?': orNull(POSITION) }),
    'Makes the append fail if an event after this position matches.',
  ),
  Append: onlyOf({
    events: listOf(ref('NewEvent')),
    'expect?': {
      anyOf: [
        ref('ExpectedVersion'),
        { type: 'object', additionalProperties: ref('ExpectedVersion') },
        NULL,
      ],
    },
    'unless?': { anyOf: [ref('Condition'), listOf(ref('Condition')), NULL] },
    'durability?': about(
      orNull({ ...TEXT, enum: ['bucket', 'sync', 'interval', 'none', null] }),
      "A stricter durability than the store's.",
    ),
  }),
  Receipt: objectOf({
    position: POSITION,
    lastPosition: POSITION,
    version: POSITION,
    lastVersion: POSITION,
    count: COUNT,
    duplicate: about(FLAG, 'Whether the events were stored before, and nothing was written.'),
    'deleted?': about(FLAG, 'Whether they were deleted since.'),
    versions: { type: 'object', additionalProperties: COUNT },
    'lines?': about(listOf(TEXT), 'The line of each event, if a short append has Prefer: lines.'),
  }),
  Event: objectOf({
    position: COUNT,
    version: COUNT,
    entity: TEXT,
    fact: TEXT,
    scope: TEXT,
    clock: HEX,
    'occurredAt?': TIME,
    id: UUID,
    tags: listOf(TEXT),
    recordedAt: TIME,
    contentType: TEXT,
    'payload?': PAYLOAD,
    'payloadIs?': { type: 'string', enum: ['bytes'] },
    'payloadText?': about(
      TEXT,
      'The stored text of JSON with line breaks or renamed fields, if Accept has payload=exact.',
    ),
    'stored?': about(
      { type: 'object' },
      'Has the stored payload, if payload has a renamed field under further names.',
    ),
    'metadata?': {},
    'metadataIs?': { type: 'string', enum: ['json'] },
    'redacted?': FLAG,
    link: HEX,
    previousLink: HEX,
  }),
  Entity: objectOf({ entity: TEXT, events: COUNT, version: COUNT, position: COUNT }),
  Fact: objectOf({ fact: TEXT, events: COUNT }),
  Scope: objectOf({ scope: TEXT, events: COUNT }),
  Tag: objectOf({ tag: TEXT, events: COUNT }),
  Stats: objectOf({
    id: UUID,
    events: COUNT,
    entities: COUNT,
    head: POSITION,
    syncedPosition: POSITION,
    bytes: COUNT,
    diskBytes: about(COUNT, 'Less than bytes if segments are compressed or cold.'),
    coldBytes: about(COUNT, 'The part of bytes that is only in the bucket.'),
    segments: COUNT,
    pendingAppends: COUNT,
    pendingBytes: COUNT,
    tombstones: about(
      COUNT,
      'It changes whenever events are deleted, redacted, restored or expired.',
    ),
    readOnly: FLAG,
    damage: listOf({ type: 'object' }),
    'integrity?': about(
      objectOf({
        from: about(COUNT, 'The position from which on events have MACs.'),
        keyIds: about(listOf(HEX), 'The ids of the keys in use.'),
      }),
      'Present if the store is protected.',
    ),
    'cluster?': ref('Cluster'),
    'bucket?': about(
      objectOf({
        url: TEXT,
        position: about(POSITION, 'The newest event in the bucket.'),
        lagMs: about(COUNT, 'The time for which writes have waited for their upload.'),
        coldBytes: COUNT,
        'problem?': objectOf({ reason: { type: 'string', enum: BUCKET_PROBLEMS }, message: TEXT }),
      }),
      'Present if the store has a bucket.',
    ),
  }),
  Cluster: about(
    objectOf({
      node: about(TEXT, 'The id of this node.'),
      journal: TEXT,
      item: about(COUNT, 'The last journal entry that it has applied.'),
      lag: about(COUNT, 'The number of known journal entries after that one.'),
      lagMs: about(COUNT, 'Milliseconds since it was last known to be up to date.'),
      hasCaughtUp: about(FLAG, 'Whether it has been up to date at any time since it started.'),
      'writer?': about(TEXT, 'The id of the node that wrote the newest events.'),
      nodes: listOf(
        objectOf({
          id: TEXT,
          host: TEXT,
          'url?': TEXT,
          item: COUNT,
          reportedAt: about(COUNT, 'Milliseconds since 1970.'),
          away: FLAG,
        }),
      ),
      'problem?': objectOf({ reason: { type: 'string', enum: NODE_PROBLEMS }, message: TEXT }),
    }),
    'The replication status of a node.',
  ),
  Consumer: objectOf({
    name: TEXT,
    position: POSITION,
    lag: COUNT,
    missed: COUNT,
    'lossMark?': COUNT,
    unfinished: COUNT,
    parked: COUNT,
    scheduled: COUNT,
    'nextDueAt?': TIME,
    'error?': TEXT,
    'problem?': TEXT,
    running: FLAG,
    paused: FLAG,
    'pausedAt?': about(TIME, 'Present while it is paused on request, rather than by an outage.'),
    workers: listOf(objectOf({ host: TEXT, pid: COUNT, failing: FLAG })),
    filters: listOf({ type: 'object' }),
    'due?': ref('Due'),
    'pull?': objectOf({
      order: TEXT,
      attempts: COUNT,
      leaseMs: COUNT,
      'globalConcurrency?': COUNT,
      'rateLimit?': ref('RateLimit'),
      'retryDelayMs?': listOf(COUNT),
      'durability?': TEXT,
      'metadata?': {},
    }),
  }),
  RateLimit: onlyOf({
    max: about({ ...COUNT, minimum: 1 }, 'The most attempts in any window.'),
    windowMs: about({ ...COUNT, minimum: 1 }, 'The length of the sliding window.'),
  }),
  Due: onlyOf({
    'at?': about(
      { anyOf: [TEXT, listOf(TEXT)], examples: ['payload.endsAt'] },
      'occurredAt, or the path to an ISO 8601 time or to milliseconds since 1970. Default: occurredAt.',
    ),
    'formerly?': about(
      { anyOf: [TEXT, listOf({ anyOf: [TEXT, listOf(TEXT)] })] },
      'The path that the field had before it was renamed, or a list of such paths.',
    ),
    'afterMs?': about({ type: 'integer' }, 'Milliseconds after that time. Default: 0.'),
  }),
  Parked: objectOf({
    key: TEXT,
    position: COUNT,
    'entity?': TEXT,
    waiting: COUNT,
    attempts: COUNT,
    error: TEXT,
    parkedAt: TIME,
  }),
  Session: objectOf({
    right: { type: ['string', 'null'], enum: [...PERMISSIONS, null] },
    'isLimited?': FLAG,
    'readOnly?': FLAG,
    'name?': TEXT,
    'reason?': about(TEXT, 'Why the token or cookie of the request was refused.'),
  }),
  Problem: about(
    objectOf({
      title: TEXT,
      status: { type: 'integer' },
      code: about({ type: 'string', pattern: '^ERR_' }, 'Stays the same from version to version.'),
      detail: about(TEXT, 'What happened, and what to do.'),
      written: { enum: [true, false, 'unknown'], description: 'Whether events were stored.' },
      retryable: about(FLAG, 'Whether the same request may succeed later.'),
      'reason?': about(
        TEXT,
        'With ERR_JOURNAL: why the node cannot write. With ERR_BUCKET: why the bucket cannot be used. With ERR_KEY: what is lacking.',
      ),
    }),
    'Problem details, with further fields that depend on the code.',
  ),
}
