// The routes of consumers and their workers.
import {
  acknowledgeMissed,
  deleteConsumer,
  listConsumers,
  listParked,
  pauseOrResume,
  retryParked,
  showConsumer,
  skipParked,
} from './consumers.js'
import { inPath, json, jsonBody, query, required } from './describing.js'
import { LIMIT, NEW_EVENTS, RECEIPTS } from './event-routes.js'
import type { Route, Schema } from './route.js'
import {
  about,
  COUNT,
  listOf,
  NULL,
  nameOf,
  objectOf,
  oneOrMore,
  onlyOf,
  orNull,
  ref,
  TEXT,
  TIME,
} from './schemas.js'
import { appendEffects, createConsumer, receiveEvents, settleEvents } from './workers.js'

const CONSUMER = inPath('name', { ...nameOf(256), examples: ['jobs'] }, 'The name of the consumer.')
const NO_CONSUMER = { 404: 'No consumer has this name.' }
const KEYS = json(
  'The number of keys that resume, and whether the consumer is running. If it is not, they resume with its next run.',
  objectOf({ keys: COUNT, running: { type: 'boolean' } }),
)
const POSITION = about(
  COUNT,
  "The position of the key's parked event. If that event is no longer parked, the request is refused.",
)
const UNPARK_PROBLEMS = {
  ...NO_CONSUMER,
  409: 'The event at this position is not parked, or the consumer cannot be changed now.',
}
const WRITE_PROBLEMS = {
  409: 'The consumer runs with consume(), or the store is read-only.',
  507: 'The disk is full.',
}

const optional = (schema: Schema, description: string): Schema => about(orNull(schema), description)
const LEASES = listOf(about(TEXT, 'A lease.'))
const EVENTS = listOf(about({ anyOf: [TEXT, COUNT] }, 'A lease, or the position of its event.'))

export const CONSUMER_ROUTES: readonly Route[] = [
  {
    method: 'GET',
    path: '/consumers',
    right: 'read',
    id: 'consumers',
    summary: 'Lists the consumers',
    answers: { 200: json('The consumers, by name.', listOf(ref('Consumer'))) },
    answer: listConsumers,
  },
  {
    method: 'GET',
    path: '/consumers/{name}/parked',
    right: 'read',
    id: 'parked',
    summary: 'Lists what a consumer has parked',
    parameters: [
      CONSUMER,
      query('after', TEXT, 'The last key of the previous page.'),
      query('position', COUNT, 'Lists only the event at this position, if it is parked.'),
      LIMIT,
    ],
    answers: { 200: json('The parked events, by key.', listOf(ref('Parked'))) },
    problems: NO_CONSUMER,
    answer: listParked,
  },
  {
    method: 'POST',
    path: '/consumers/{name}/retry',
    right: 'admin',
    id: 'retry',
    summary: 'Delivers parked events again, of one key or of all',
    parameters: [CONSUMER],
    body: jsonBody(onlyOf({ 'key?': TEXT, 'position?': POSITION }), false),
    answers: { 200: KEYS },
    problems: UNPARK_PROBLEMS,
    answer: retryParked,
  },
  {
    method: 'POST',
    path: '/consumers/{name}/skip',
    right: 'admin',
    id: 'skip',
    summary: 'Skips the parked event of a key',
    parameters: [CONSUMER],
    body: jsonBody(onlyOf({ key: TEXT, 'position?': POSITION })),
    answers: { 200: KEYS },
    problems: UNPARK_PROBLEMS,
    answer: skipParked,
  },
  {
    method: 'POST',
    path: '/consumers/{name}/pause',
    right: 'admin',
    id: 'pauseConsumer',
    summary: 'Stops a consumer from starting events, until it is resumed',
    parameters: [CONSUMER],
    body: jsonBody(onlyOf({}), false),
    answers: { 200: json('The consumer.', ref('Consumer')) },
    problems: { ...NO_CONSUMER, ...WRITE_PROBLEMS, 409: 'The store is read-only.' },
    answer: pauseOrResume('pause'),
  },
  {
    method: 'POST',
    path: '/consumers/{name}/resume',
    right: 'admin',
    id: 'resumeConsumer',
    summary: 'Ends the pause of a consumer',
    parameters: [CONSUMER],
    body: jsonBody(onlyOf({}), false),
    answers: { 200: json('The consumer.', ref('Consumer')) },
    problems: { ...NO_CONSUMER, ...WRITE_PROBLEMS, 409: 'The store is read-only.' },
    answer: pauseOrResume('resume'),
  },
  {
    method: 'POST',
    path: '/consumers/{name}/acknowledge-missed',
    right: 'admin',
    id: 'acknowledgeMissed',
    summary: 'Acknowledges the events that a consumer has missed',
    parameters: [CONSUMER],
    body: jsonBody(
      onlyOf({ lossMark: about(COUNT, 'The mark that you have seen. Later losses stay listed.') }),
    ),
    answers: { 200: json('The consumer.', ref('Consumer')) },
    problems: { ...NO_CONSUMER, ...WRITE_PROBLEMS, 409: 'The store is read-only.' },
    answer: acknowledgeMissed,
  },
  {
    method: 'GET',
    path: '/consumers/{name}',
    right: 'read',
    id: 'consumer',
    summary: 'Returns one consumer',
    parameters: [CONSUMER],
    answers: { 200: json('The consumer.', ref('Consumer')) },
    problems: NO_CONSUMER,
    answer: showConsumer,
  },
  {
    method: 'PUT',
    path: '/consumers/{name}',
    right: 'append',
    id: 'createConsumer',
    summary: 'Creates a pull consumer, or sets its filters and options',
    parameters: [CONSUMER],
    body: jsonBody(
      onlyOf({
        'match?': about(
          { anyOf: [oneOrMore(ref('Filter')), NULL] },
          'Its events. Default: all. Required if it already has a filter.',
        ),
        'from?': about(
          { anyOf: [COUNT, { ...TEXT, enum: ['start', 'now'] }, NULL] },
          'Where it begins. Required for a new consumer, and ignored otherwise.',
        ),
        'order?': optional(
          { ...TEXT, enum: ['entity', 'scope', 'log', 'none', null] },
          'The unit whose events are leased one at a time. Default: entity.',
        ),
        'due?': about(
          { anyOf: [ref('Due'), NULL] },
          'Delivers each event when it is due, in the order of the due times.',
        ),
        'attempts?': optional(
          { ...COUNT, minimum: 1 },
          'Attempts before an event is parked. Default: 10.',
        ),
        'globalConcurrency?': optional(
          { ...COUNT, minimum: 1 },
          'The most events that are leased at once. Default: no limit.',
        ),
        'rateLimit?': about(
          { anyOf: [ref('RateLimit'), NULL] },
          'Limits how often events are leased. Default: no limit.',
        ),
        'leaseMs?': optional(
          { ...COUNT, minimum: 1, maximum: 86_400_000 },
          'The time to settle or renew an event. Default: 30000.',
        ),
        'retryDelayMs?': optional(
          { ...listOf(COUNT), minItems: 2, maxItems: 2 },
          'The first and the longest wait before a retry. Default: 100 and 30000.',
        ),
        'durability?': optional(
          { type: 'string', enum: ['bucket', 'sync', null] },
          "With 'bucket', only uploaded events are delivered. Default: the store's.",
        ),
        'metadata?': { description: 'Any JSON of up to 16 KiB.' },
      }),
      false,
    ),
    answers: { 200: json('The consumer.', ref('Consumer')) },
    problems: {
      ...WRITE_PROBLEMS,
      404: 'It was deleted meanwhile.',
      409: 'The consumer runs with consume(), its workers have another filter, order or due, or the store is read-only.',
    },
    answer: createConsumer,
  },
  {
    method: 'DELETE',
    path: '/consumers/{name}',
    right: 'admin',
    id: 'deleteConsumer',
    summary: 'Deletes a consumer',
    parameters: [CONSUMER],
    answers: { 204: { description: 'It is deleted.' } },
    problems: { ...NO_CONSUMER, ...WRITE_PROBLEMS },
    answer: deleteConsumer,
  },
  {
    method: 'POST',
    path: '/consumers/{name}/receive',
    right: 'append',
    id: 'receive',
    summary: 'Leases the next events of a pull consumer',
    parameters: [CONSUMER],
    body: jsonBody(
      onlyOf({
        'limit?': optional(
          { ...COUNT, minimum: 1, maximum: 4096 },
          'The maximum number of events. Default: 10.',
        ),
        'waitMs?': optional(
          { ...COUNT, maximum: 300_000 },
          'The time to wait for the first event. Default: 0.',
        ),
        'worker?': optional(
          { ...TEXT, minLength: 1, maxLength: 256 },
          'Names the worker, so that it backs off if everything fails at it.',
        ),
      }),
      false,
    ),
    answers: {
      200: json(
        'The leased events, if there are any.',
        listOf(
          objectOf({
            event: ref('Event'),
            attempt: COUNT,
            lease: about(TEXT, 'The id to settle it with.'),
          }),
        ),
      ),
    },
    problems: { ...NO_CONSUMER, ...WRITE_PROBLEMS },
    // A long poll counts as a stream, so that waiting workers neither use up request slots nor appear as slow requests.
    isStream: () => true,
    answer: receiveEvents,
  },
  {
    method: 'POST',
    path: '/consumers/{name}/settle',
    right: 'append',
    id: 'settle',
    summary: 'Ends or renews leases',
    parameters: [CONSUMER],
    body: jsonBody(
      onlyOf({
        'done?': optional(EVENTS, 'Handled.'),
        'retry?': optional(LEASES, 'Failed: delivered again, or parked after the last attempt.'),
        'park?': optional(LEASES, 'Failed for good.'),
        'release?': optional(LEASES, 'Not attempted.'),
        'retryAt?': optional(
          TIME,
          'The time before which those in release are not delivered again.',
        ),
        'renew?': optional(LEASES, 'Still being handled.'),
        'error?': optional(TEXT, 'Why those in retry and park have failed.'),
      }),
      false,
    ),
    answers: {
      200: json(
        'The leases that were settled before, or had expired.',
        objectOf({ ignored: EVENTS }),
      ),
    },
    problems: { ...NO_CONSUMER, ...WRITE_PROBLEMS },
    answer: settleEvents,
  },
  {
    method: 'POST',
    path: '/consumers/{name}/append',
    right: 'append',
    id: 'appendEffects',
    summary: 'Appends the effects of an event once, however often it is delivered',
    parameters: [
      CONSUMER,
      required(query('position', COUNT, 'The position of the event that is being handled.')),
      query('step', TEXT, 'Distinguishes several appends for one event.'),
    ],
    body: { required: true, content: NEW_EVENTS },
    answers: RECEIPTS,
    problems: {
      ...WRITE_PROBLEMS,
      404: 'There is no such consumer or event.',
      409: 'A version or condition does not hold, or the store is read-only.',
    },
    answer: appendEffects,
  },
]
