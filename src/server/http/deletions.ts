// The routes that delete, redact and purge events.
import { invalidArgument } from '../../core/errors/errors.js'
import type { Filter, RedactOptions } from '../../types/index.js'
import { inNameOf } from '../core/restricted-store.js'
import { LISTS_BODY_BYTES, readObject } from './bodies.js'
import { inPath, json, jsonBody, query } from './describing.js'
import { LIMIT } from './event-routes.js'
import { matchOf } from './filters.js'
import { countOf, flagOf } from './parameters.js'
import { sendList } from './pump.js'
import { eventOf } from './reading.js'
import type { HttpCall, Route, Schema } from './route.js'
import {
  about,
  COUNT,
  FLAG,
  listOf,
  objectOf,
  oneOrMore,
  onlyOf,
  ref,
  TEXT,
  UUID,
} from './schemas.js'

const DELETED = { 200: json('What has changed for readers.', ref('Deleted')) }
const WRITE_PROBLEMS = { 409: 'The store is read-only.', 507: 'The disk is full.' }
const NAMES = { ...listOf(TEXT), minItems: 1 }

/**
 * Builds the route for deletions or redactions. Null is not treated as a missing member here, because omitting one can hide
 * more events.
 */
function hidingRoute(
  method: 'delete' | 'redact',
  path: string,
  summary: string,
  own?: Record<string, Schema>,
): Route {
  const members = {
    match: about(
      { anyOf: [TEXT, oneOrMore(ref('Filter'))] },
      'The name of an entity, or filters. An id stands for one event.',
    ),
    'expect?': about(COUNT, 'The version that the named entity must have.'),
    'upTo?': about(COUNT, 'The last position to hide. Default: the head.'),
    'partial?': about(FLAG, 'Goes ahead although states or SQL tables then lack expired events.'),
    'dryRun?': about(FLAG, 'Only counts.'),
    ...own,
  }
  const names = Object.keys(members).map((name) => name.replace('?', ''))
  return {
    method: 'POST',
    path,
    right: 'admin',
    id: method,
    summary,
    body: jsonBody(onlyOf(members)),
    answers: DELETED,
    problems: {
      ...WRITE_PROBLEMS,
      409: 'The entity has another version, the log is shorter, SQL tables would lack expired events, or the store is read-only.',
    },
    async answer(call) {
      const { store, exchange } = call
      const { match, ...given } = await readObject(exchange, names, {
        limit: LISTS_BODY_BYTES,
        hasFilters: true,
      })
      if (match === undefined)
        throw invalidArgument(
          'body.match',
          'is missing: pass an entity, or a filter like {"id":"…"}',
        )
      await exchange.session?.beforeRead()
      const options = { ...given, signal: exchange.signal } as RedactOptions
      await sendResult(call, await inNameOf(store, call)[method](matchOf(match) as Filter, options))
    },
  }
}

async function sendResult({ store, exchange }: HttpCall, result: object): Promise<void> {
  // The session token has to cover the tombstone, which a reader of a shared directory counts at its next read.
  if (exchange.session !== undefined) await store.head().catch(() => {})
  exchange.json(200, result)
}

export const DELETION_ROUTES: readonly Route[] = [
  {
    method: 'DELETE',
    path: '/events/{position}',
    right: 'admin',
    id: 'deleteEvent',
    summary: 'Deletes one event',
    parameters: [inPath('position', COUNT, 'Its position in the log.')],
    answers: DELETED,
    problems: { ...WRITE_PROBLEMS, 404: 'There is no event, or it is deleted.' },
    async answer(call) {
      const { id, entity, position } = await eventOf(call)
      await sendResult(
        call,
        await inNameOf(call.store, call).delete(
          { id, entity: { exact: entity } },
          { upTo: position },
        ),
      )
    },
  },
  hidingRoute('delete', '/deletions', 'Deletes the events that match'),
  hidingRoute(
    'redact',
    '/redactions',
    'Hides payload and metadata of events, or some members or tags',
    {
      'members?': about(
        NAMES,
        "Members of payload and metadata, by name or by a path such as 'payment.card'.",
      ),
      'tags?': about({ anyOf: [NAMES, { const: true }] }, 'These tags, or all.'),
      'content?': about(FLAG, 'The whole payload and metadata, as well as the tags.'),
    },
  ),
  {
    method: 'GET',
    path: '/deletions',
    right: 'read',
    id: 'deletions',
    summary: 'Lists the deletions and redactions that are in force',
    parameters: [LIMIT],
    answers: { 200: json('The newest first.', listOf(ref('Deletion'))) },
    async answer({ store, exchange, parameters }) {
      let left = countOf(parameters, 'limit') ?? Number.POSITIVE_INFINITY
      async function* newest() {
        for await (const deletion of store.deletions()) {
          if (left-- === 0) return
          yield deletion
        }
      }
      await exchange.session?.beforeRead()
      await sendList(exchange, newest())
    },
  },
  {
    method: 'DELETE',
    path: '/deletions/{id}',
    right: 'admin',
    id: 'undelete',
    summary: 'Undoes a deletion or redaction',
    parameters: [
      inPath('id', UUID, 'Its id.'),
      query('partial', FLAG, 'Goes ahead although states then lack expired events.'),
      query('dryRun', FLAG, 'Only counts.'),
    ],
    answers: DELETED,
    problems: { ...WRITE_PROBLEMS, 400: 'It is not in force, or cannot be undone.' },
    answer: async (call) =>
      sendResult(
        call,
        await call.store.undelete(call.parameters.get('id') as string, {
          partial: flagOf(call.parameters, 'partial'),
          dryRun: flagOf(call.parameters, 'dryRun'),
        }),
      ),
  },
  {
    method: 'POST',
    path: '/compactions',
    right: 'admin',
    id: 'compact',
    summary: 'Purges deleted and redacted data from the files',
    body: jsonBody(
      onlyOf({
        'dryRun?': about(FLAG, 'Only counts.'),
        'purgeBucket?': about(
          FLAG,
          'Purges the bucket now too, which ends its earlier restore points.',
        ),
      }),
      false,
    ),
    answers: {
      200: json(
        'What was purged.',
        objectOf({
          events: COUNT,
          bytes: COUNT,
          segments: COUNT,
          'bucketUntil?': about(TEXT, 'The time until which restore points keep purged data.'),
          'journalUntil?': about(TEXT, 'The time until which the journal keeps purged data.'),
          'bucketKeepsVersions?': { type: 'boolean' },
          'filesLeft?': COUNT,
          'unreadableStates?': listOf(objectOf({ name: TEXT, 'entity?': TEXT, runtime: TEXT })),
          'keptFilters?': listOf(objectOf({ kind: TEXT, name: TEXT })),
        }),
      ),
    },
    problems: WRITE_PROBLEMS,
    async answer({ store, exchange }) {
      const { dryRun, purgeBucket } = await readObject(exchange, ['dryRun', 'purgeBucket'])
      exchange.json(
        200,
        await store.compact({
          dryRun: dryRun as boolean,
          purgeBucket: purgeBucket as boolean,
          signal: exchange.signal,
        }),
      )
    },
  },
]
