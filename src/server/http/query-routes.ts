// The routes whose reads are described in a body, and those of folds and commands. 'tetralog/client' uses them.
import { appendCommand, sendFoldEvents, showCommand } from './commands.js'
import { inPath, json, jsonBody, query } from './describing.js'
import { AHEAD, HEAD, NEW_EVENTS, RECEIPTS } from './event-routes.js'
import { followPosted } from './following.js'
import { countQuery, explainQuery, sendLatest, sendQuery } from './queries.js'
import { EVENT_STREAM, NDJSON } from './reading.js'
import type { ResponseSpec, Route, Schema } from './route.js'
import {
  about,
  COUNT,
  FLAG,
  listOf,
  NULL,
  nameOf,
  objectOf,
  oneOrMore,
  onlyOf,
  POSITION,
  ref,
  TEXT,
  UUID,
} from './schemas.js'

const optional = (description: string, ...anyOf: Schema[]): Schema =>
  about({ anyOf: [...anyOf, NULL] }, description)

const MATCH = {
  'match?': optional(
    'The filters, of which an event must match one. Default: all events.',
    oneOrMore(ref('Filter')),
  ),
}
const ENTITY = {
  'entity?': optional('Reads one stream instead. Then from and after are versions.', nameOf(1024)),
}
const AFTER = {
  'after?': optional('The last position or checkpoint that was read before.', POSITION, TEXT),
}
const AS_OF = {
  'asOf?': optional(
    'Reads the log up to this position, or what was recorded by this time.',
    POSITION,
    TEXT,
  ),
}
const QUERY = {
  ...MATCH,
  'from?': optional('The first position to read.', COUNT),
  ...AFTER,
  ...AS_OF,
  'limit?': optional('The maximum number of events. Default: all.', COUNT),
  'backwards?': optional('The newest first.', FLAG),
  'orderBy?': optional('Default: position.', { ...TEXT, enum: ['position', 'clock'] }),
}

const linesEndingWith = (end: Schema): ResponseSpec => ({
  description:
    'An event on each line, and then a line with the member end. An answer without that line is incomplete.',
  content: { [NDJSON]: listOf({ anyOf: [ref('Event'), objectOf({ end })] }) },
})

const READ = { method: 'POST', right: 'read', allowsLimited: true } as const
const COMMAND = [
  inPath('id', UUID, 'The id of the command.'),
  query(
    'entity',
    nameOf(1024),
    'The entity that it decides on. Leave it out for a command over filters.',
  ),
]

export const QUERY_ROUTES: readonly Route[] = [
  {
    ...READ,
    path: '/queries',
    id: 'query',
    summary: 'Reads the events that match filters, or one stream',
    body: jsonBody(onlyOf({ ...QUERY, ...ENTITY }), false),
    answers: { 200: { ...linesEndingWith(objectOf({ head: POSITION })), headers: HEAD } },
    problems: AHEAD,
    answer: sendQuery,
  },
  {
    ...READ,
    path: '/queries/count',
    id: 'countQuery',
    summary: 'Counts the events of such a read',
    body: jsonBody(onlyOf({ ...QUERY, ...ENTITY }), false),
    answers: { 200: { ...json('Their number.', objectOf({ count: COUNT })), headers: HEAD } },
    problems: AHEAD,
    answer: countQuery,
  },
  {
    method: 'POST',
    right: 'read',
    path: '/queries/plan',
    id: 'explainQuery',
    summary: 'Explains how a query is run',
    body: jsonBody(onlyOf(QUERY), false),
    answers: { 200: json('The plan.', objectOf({ plan: TEXT, recordsTouched: COUNT })) },
    problems: AHEAD,
    answer: explainQuery,
  },
  {
    ...READ,
    path: '/queries/latest',
    id: 'latest',
    summary: 'Reads the newest event of each entity that has one',
    body: jsonBody(onlyOf({ entities: listOf(nameOf(1024)) })),
    answers: { 200: linesEndingWith({ type: 'object' }) },
    answer: sendLatest,
  },
  {
    ...READ,
    path: '/subscriptions',
    id: 'subscribe',
    summary: 'Follows the events that match filters',
    body: jsonBody(
      onlyOf({
        ...MATCH,
        'from?': optional('The first position. Default: start.', COUNT, {
          ...TEXT,
          enum: ['start', 'now'],
        }),
        ...AFTER,
      }),
      false,
    ),
    answers: {
      200: {
        description:
          'An event in the data of each message. After each batch, a message of the type progress has checkpoint, live and missed.',
        content: { [EVENT_STREAM]: TEXT },
      },
    },
    problems: AHEAD,
    isStream: () => true,
    answer: followPosted,
  },
  {
    ...READ,
    path: '/folds',
    id: 'foldEvents',
    summary: 'Reads the events that a state is made of, and the condition for a decision on it',
    body: jsonBody(
      onlyOf({
        'entity?': optional('The entity whose state it is.', nameOf(1024)),
        'match?': optional('Or the filters of its events.', oneOrMore(ref('Filter'))),
        'facts?': optional('The facts that the fold needs. Default: all.', {
          ...listOf(TEXT),
          minItems: 1,
        }),
        'name?': optional(
          'The name of the fold, by which rules and corrections refer to it.',
          TEXT,
        ),
        'revision?': optional('Corrections of other revisions do not count. Default: all do.', {
          type: 'integer',
          minimum: 0,
        }),
        'after?': optional('Resumes after this version of the entity, or this position.', POSITION),
        ...AS_OF,
        'partial?': optional('Allows a state that lacks expired events.', FLAG),
        'command?': optional(
          'The id of a command. If it has appended events, end has their receipt.',
          UUID,
        ),
        'joint?': optional('Whether that command covers several entities.', FLAG),
      }),
    ),
    answers: {
      200: linesEndingWith(
        objectOf({
          'version?': POSITION,
          'head?': POSITION,
          'unless?': { type: 'object' },
          'receipt?': ref('Receipt'),
          'mayAppend?': { const: false },
          'durability?': { const: 'bucket' },
        }),
      ),
    },
    problems: {
      409: 'The state needs events that have expired, or the log does not have the position.',
    },
    answer: sendFoldEvents,
  },
  {
    ...READ,
    method: 'GET',
    path: '/commands/{id}',
    id: 'command',
    summary: 'Returns the receipt of a command',
    parameters: COMMAND,
    answers: { 200: json('The receipt of its events.', ref('Receipt')) },
    problems: { 404: 'It has appended no events.' },
    answer: showCommand,
  },
  {
    method: 'POST',
    right: 'append',
    allowsLimited: true,
    path: '/commands/{id}',
    id: 'appendCommand',
    summary: 'Appends the events of a command, once for its id',
    parameters: COMMAND,
    body: { required: true, content: NEW_EVENTS },
    answers: RECEIPTS,
    problems: {
      409: 'A version or condition does not hold, or the store is read-only.',
      507: 'The disk is full.',
    },
    answer: appendCommand,
  },
]
