// The routes that append and read events.
import { appendEvents, MAX_KEY_LENGTH } from './appending.js'
import { CLOUD_EVENT, CLOUD_EVENTS } from './cloud-events.js'
import { header, inPath, JSON_TYPE, json, query } from './describing.js'
import { FILTER_PARAMETERS } from './filters.js'
import { followEvents } from './following.js'
import {
  countEvents,
  EVENT_STREAM,
  FORMATS,
  NDJSON,
  readEntity,
  readEvent,
  readEvents,
  readLineage,
  readPayload,
  wantsStream,
} from './reading.js'
import type { Route, Schema } from './route.js'
import { COUNT, FLAG, listOf, nameOf, objectOf, ref, TEXT } from './schemas.js'

const AFTER: Schema = { type: 'string', pattern: '^(-?[0-9]+|[0-9]{16}:[0-9a-f]{16}|now)?$' }
export const LIMIT = query('limit', COUNT, 'The maximum number of results. Default: all.')
const AS_OF = query(
  'asOf',
  TEXT,
  'Up to this position, which the log must have, or what was recorded by this time. Not for subscriptions.',
)
const SELECTION = [
  ...FILTER_PARAMETERS,
  query('after', AFTER, 'The last position or checkpoint that was read before, or now.'),
  query('before', COUNT, 'Only smaller positions. Not for subscriptions.'),
  AS_OF,
]
const FORMAT = query(
  'format',
  { ...TEXT, enum: FORMATS },
  'Returns CloudEvents, whatever Accept says.',
)
const LIST_PARAMETERS = [
  LIMIT,
  query('backwards', FLAG, 'The newest first. Not for subscriptions.'),
  FORMAT,
  header('If-None-Match', TEXT, 'The ETag of an earlier response.'),
]
const LISTS = {
  [JSON_TYPE]: listOf(ref('Event')),
  [NDJSON]: listOf(ref('Event')),
  [CLOUD_EVENTS]: listOf(ref('CloudEvent')),
}
export const HEAD = {
  'Tetralog-Head': 'The position up to which the log is read. Not for subscriptions.',
}
const ETAG = { ETag: 'The version of the entity, if there is only one. Not for reads of the past.' }
const NOT_MODIFIED = { description: 'The entity has not changed.', headers: ETAG }
export const AHEAD = { 409: 'The log does not have the position or checkpoint.' }

export const NEW_EVENTS = {
  [JSON_TYPE]: { anyOf: [ref('NewEvent'), listOf(ref('NewEvent')), ref('Append')] },
  [NDJSON]: { ...listOf(ref('NewEvent')), minItems: 1 },
}
export const RECEIPTS = {
  200: {
    ...json('Nothing was written: the events were stored before.', ref('Receipt')),
    headers: ETAG,
  },
  201: {
    ...json('The events are stored.', ref('Receipt')),
    headers: { Location: 'The first event.', ...ETAG },
  },
}

export const EVENT_ROUTES: readonly Route[] = [
  {
    method: 'POST',
    path: '/events',
    right: 'append',
    allowsLimited: true,
    id: 'append',
    summary: 'Appends events, all or none',
    parameters: [
      query(
        'expect',
        { type: 'string', pattern: '^(-?[0-9]+|any|none|exists)$' },
        'The version that the entity must have, or any, none or exists.',
      ),
      header(
        'Idempotency-Key',
        nameOf(MAX_KEY_LENGTH),
        'Makes retries safe: appends with the same key are stored once.',
      ),
      header('If-Match', TEXT, 'An ETag of the entity, or * if it must exist.'),
      header('If-None-Match', { ...TEXT, enum: ['*'] }, 'The entity must be new.'),
      header(
        'ce-specversion',
        TEXT,
        'Makes this a CloudEvent in binary mode: the body is its data, of any content type, and each ce- header an attribute.',
      ),
      ...['id', 'source', 'type', 'subject', 'time'].map((name) =>
        header(`ce-${name}`, TEXT, `With ce-specversion: the attribute ${name}, percent-encoded.`),
      ),
    ],
    body: {
      required: true,
      content: {
        ...NEW_EVENTS,
        [CLOUD_EVENT]: ref('CloudEvent'),
        [CLOUD_EVENTS]: listOf(ref('CloudEvent')),
      },
    },
    answers: RECEIPTS,
    problems: {
      409: 'A version or condition does not hold, ids are stored in part or for other events, or the store is read-only.',
      412: 'If-Match or If-None-Match does not hold.',
      422: 'The Idempotency-Key was used for other events.',
      503: 'The server is at a limit or is stopping, or its node cannot write to the journal.',
      507: 'The disk is full.',
    },
    answer: appendEvents,
  },
  {
    method: 'GET',
    path: '/events',
    right: 'read',
    allowsLimited: true,
    id: 'read',
    summary: 'Reads events, or follows the log with Accept: text/event-stream',
    parameters: [
      ...SELECTION,
      ...LIST_PARAMETERS,
      query(
        'partial',
        FLAG,
        'For subscriptions: skips expired events, instead of ending with an error.',
      ),
      header('Last-Event-ID', TEXT, 'For subscriptions: overrides after.'),
    ],
    answers: {
      200: {
        description:
          'With Accept: application/json a list. Otherwise an event on each line, or in the data of each message, with its checkpoint as id.',
        content: { ...LISTS, [EVENT_STREAM]: TEXT },
        headers: { ...HEAD, ...ETAG },
      },
      304: NOT_MODIFIED,
    },
    problems: AHEAD,
    isStream: wantsStream,
    answer: (call) => (wantsStream(call.exchange) ? followEvents(call) : readEvents(call)),
  },
  {
    method: 'GET',
    path: '/events/count',
    right: 'read',
    allowsLimited: true,
    id: 'count',
    summary: 'Counts events',
    parameters: SELECTION,
    answers: {
      200: {
        ...json('The number of events that match.', objectOf({ count: COUNT })),
        headers: HEAD,
      },
    },
    problems: AHEAD,
    answer: countEvents,
  },
  {
    method: 'GET',
    path: '/entities/{entity}/events',
    right: 'read',
    allowsLimited: true,
    id: 'stream',
    summary: 'Reads the events of one entity by version',
    parameters: [
      inPath('entity', nameOf(1024), 'Its name.'),
      query('from', COUNT, 'The first version to read.'),
      AS_OF,
      ...LIST_PARAMETERS,
    ],
    answers: {
      200: {
        description: 'With Accept: application/json a list. Otherwise an event on each line.',
        content: LISTS,
        headers: { ...HEAD, ...ETAG },
      },
      304: NOT_MODIFIED,
    },
    problems: AHEAD,
    answer: readEntity,
  },
  {
    method: 'GET',
    path: '/events/{position}',
    right: 'read',
    allowsLimited: true,
    id: 'event',
    summary: 'Reads one event',
    parameters: [inPath('position', COUNT, 'Its position in the log.'), FORMAT],
    answers: {
      200: {
        description: 'The event.',
        content: { [JSON_TYPE]: ref('Event'), [CLOUD_EVENT]: ref('CloudEvent') },
      },
    },
    problems: { 404: 'There is no event, or it is deleted.' },
    answer: readEvent,
  },
  {
    method: 'GET',
    path: '/events/{position}/payload',
    right: 'read',
    allowsLimited: true,
    id: 'payload',
    summary: 'Reads the payload of an event, as a CloudEvent in binary mode',
    parameters: [inPath('position', COUNT, 'Its position in the log.')],
    answers: {
      200: {
        description: 'The payload with its content type, and the attributes in ce- headers.',
        content: { '*/*': {} },
      },
      204: { description: 'The event has no payload. The attributes are in ce- headers.' },
    },
    problems: {
      404: 'There is no event, or it is deleted.',
      406: 'Its attributes do not fit into headers.',
    },
    answer: readPayload,
  },
  {
    method: 'GET',
    path: '/events/{position}/lineage',
    right: 'read',
    allowsLimited: true,
    id: 'lineage',
    summary: "Reads an event's correlation, with its causes and effects",
    parameters: [inPath('position', COUNT, 'Its position in the log.')],
    answers: {
      200: json(
        'The events, and pairs of positions with the cause first.',
        objectOf({ events: listOf(ref('Event')), edges: listOf(listOf(COUNT)) }),
      ),
    },
    problems: { 404: 'There is no event, or it is deleted.' },
    answer: readLineage,
  },
]
