// The table of all routes, with the permission that each needs. Routing, the OpenAPI document, docs/reference/routes.md and
// the permission test are derived from it. RPC and gRPC authorise each of their calls again.

import { removalsOf } from '../../core/addon/engine.js'
import { describe } from '../../core/errors/describe.js'
import { within } from '../../core/loop/time.js'
import { suggest } from '../../core/validate/suggestion.js'
import { contextOf } from '../../store.js'
import { HttpError, stopping } from '../core/problem-details.js'
import { troubleOf } from '../core/readiness.js'
import { consoleFile } from './console.js'
import { CONSUMER_ROUTES } from './consumer-routes.js'
import { sendCopy } from './copying.js'
import { DELETION_ROUTES } from './deletions.js'
import { JSON_TYPE, json, query, required, text } from './describing.js'
import { EVENT_ROUTES, LIMIT } from './event-routes.js'
import { INDEX_ROUTES } from './indexes.js'
import { METRICS_TYPE } from './metrics.js'
import { openApiOf } from './openapi.js'
import { sendConsistencyProof, sendEventProof, sendSignedHead } from './proofs.js'
import { QUERY_ROUTES } from './query-routes.js'
import { NAMES, NDJSON, readNames } from './reading.js'
import type { HttpCall, Parameter, Route } from './route.js'
import { COUNT, listOf, objectOf, onlyOf, ref, TEXT } from './schemas.js'
import { beginSession, endSession, showSession } from './session.js'
import { storeProblems } from './store-problems.js'
import { VAULT_ROUTES } from './vault-routes.js'

const STATS_WAIT_MS = 2000

const requiredCount = (name: string, description: string): Parameter =>
  required(query(name, COUNT, description))

const HEALTHY = json('The server is running.', objectOf({ status: TEXT }))

export const LINK: Route = {
  method: 'GET',
  path: '/link',
  right: 'read',
  allowsLimited: true,
  summary: 'Opens the WebSocket that Store.connect() uses',
  answer({ exchange }) {
    const detail =
      'This is the WebSocket of Store.connect(): a proxy has to pass on Upgrade and Connection, over HTTP/1.1.'
    const refusal = new HttpError(426, 'ERR_INVALID_ARGUMENT', detail, { argument: 'Upgrade' })
    if (!exchange.isHttp2) refusal.headers.upgrade = 'websocket'
    throw refusal
  },
}

export const ROUTES: readonly Route[] = [
  ...EVENT_ROUTES,
  ...QUERY_ROUTES,
  ...DELETION_ROUTES,
  namesRoute('entities', 'Entity'),
  namesRoute('facts', 'Fact'),
  namesRoute('scopes', 'Scope'),
  namesRoute('tags', 'Tag'),
  ...INDEX_ROUTES,
  {
    method: 'GET',
    path: '/stats',
    right: 'read',
    id: 'stats',
    summary: 'Returns the statistics of the store',
    answers: {
      200: json(
        'The result of store.stats(), with id, readOnly, damage and tombstones.',
        ref('Stats'),
      ),
    },
    async answer({ store, exchange }) {
      // The statistics explain why a node is behind, so a node that is behind must still return them.
      await within(
        STATS_WAIT_MS,
        exchange.session?.beforeRead().catch(() => {}),
        undefined,
      )
      const stats = await store.stats()
      const tombstones = removalsOf(contextOf(store, 'stats').session.native)
      const { id, readOnly, damage } = store
      exchange.json(200, { id, ...stats, readOnly, damage, tombstones })
    },
  },
  {
    method: 'GET',
    path: '/problems',
    right: 'read',
    allowsLimited: true,
    id: 'problems',
    summary: 'Lists what is wrong with the store',
    answers: {
      200: json(
        'The result of store.problems(). It is empty when all is well.',
        listOf(objectOf({ code: TEXT, message: TEXT, 'name?': TEXT })),
      ),
    },
    answer: async (call) => call.exchange.json(200, await storeProblems(call)),
  },
  {
    method: 'GET',
    path: '/signed-head',
    right: 'read',
    id: 'signedHead',
    summary: 'Signs the head of a protected store',
    answers: { 200: text('A checkpoint in a signed note: https://c2sp.org/tlog-checkpoint') },
    problems: { 409: 'The server has no signer, or not all events are protected.' },
    answer: sendSignedHead,
  },
  {
    method: 'GET',
    path: '/proofs/event',
    right: 'read',
    id: 'eventProof',
    summary: 'Proves that an event is in the log',
    parameters: [
      requiredCount('position', "The event's position in the log."),
      query('size', COUNT, 'The number of events that the head covers. Default: all.'),
    ],
    answers: { 200: text('The event, hashes and a signed head: https://c2sp.org/tlog-proof') },
    problems: {
      409: 'The log is shorter than requested, the server has no signer, or not all events are protected.',
    },
    answer: sendEventProof,
  },
  {
    method: 'GET',
    path: '/proofs/consistency',
    right: 'read',
    id: 'consistencyProof',
    summary: 'Proves that the log has only grown between two heads',
    parameters: [
      requiredCount('from', 'The size of the older head.'),
      requiredCount('to', 'The size of the newer head.'),
    ],
    answers: { 200: text('A hash in base64 on each line, as in RFC 6962. There may be none.') },
    problems: { 409: 'The log is shorter than requested, or not all events are protected.' },
    answer: sendConsistencyProof,
  },
  ...VAULT_ROUTES,
  ...CONSUMER_ROUTES,
  {
    method: 'GET',
    path: '/session',
    right: null,
    id: 'session',
    summary: 'Returns the permission of the caller',
    answers: {
      200: json("The caller's permission in `right`, or `null` if it has none.", ref('Session')),
    },
    answer: showSession,
  },
  {
    method: 'POST',
    path: '/session',
    right: null,
    id: 'beginSession',
    summary: 'Exchanges a token, or the code of the sign-in link, for a session cookie',
    body: {
      required: true,
      content: { [JSON_TYPE]: { oneOf: [onlyOf({ token: TEXT }), onlyOf({ code: TEXT })] } },
    },
    answers: {
      200: {
        ...json("The token's permission.", ref('Session')),
        headers: { 'Set-Cookie': 'The session cookie.' },
      },
    },
    problems: { 401: 'The token is not known, or the code has been used or has expired.' },
    answer: beginSession,
  },
  {
    method: 'DELETE',
    path: '/session',
    right: null,
    id: 'endSession',
    summary: 'Removes the session cookie',
    answers: { 204: { description: 'The browser deletes the cookie.' } },
    answer: endSession,
  },
  {
    method: 'GET',
    path: '/metrics',
    right: 'read',
    id: 'metrics',
    summary: 'Returns metrics for Prometheus',
    answers: { 200: text('The metrics, in the Prometheus text format.') },
    isProbe: true,
    async answer(call) {
      const text = await call.metrics.text(call.store, () => storeProblems(call))
      call.exchange.send(200, text, { 'content-type': METRICS_TYPE })
    },
  },
  {
    method: 'GET',
    path: '/health/live',
    right: null,
    id: 'live',
    summary: 'Liveness check: the server is running',
    answers: { 200: HEALTHY },
    isProbe: true,
    answer: ({ exchange }) => exchange.json(200, { status: 'live' }),
  },
  {
    method: 'GET',
    path: '/health/ready',
    right: null,
    id: 'ready',
    summary: 'Readiness check: the store responds, and its node is not stuck',
    answers: {
      200: json(
        'The server is ready for requests.',
        objectOf({ status: TEXT, 'problem?': { type: 'string', enum: ['away'] } }),
      ),
    },
    problems: {
      503: 'The server is stopping, the store does not answer, its bucket belongs to another writer or history, or its node is stuck.',
    },
    isProbe: true,
    async answer(call) {
      if (call.stopping.aborted) throw stopping()
      const { reason, isStuck, conflict } = await troubleOf(call.store).catch(({ code }) => {
        // The message may name files, and this caller has no permission.
        throw new HttpError(503, code, 'The store does not answer: GET /stats says why.')
      })
      if (conflict !== undefined) {
        const detail = 'The bucket belongs to another writer or history: GET /stats says more.'
        throw new HttpError(503, 'ERR_BUCKET', detail, { reason: conflict, retryable: false })
      }
      if (isStuck) {
        const detail = 'The node does not follow its journal: GET /stats says why.'
        throw new HttpError(503, 'ERR_JOURNAL', detail, { reason, retryable: false })
      }
      call.exchange.json(200, { status: 'ready', problem: reason })
    },
  },
  {
    method: 'GET',
    path: '/openapi.json',
    right: null,
    id: 'openApi',
    summary: 'Describes this API in OpenAPI 3.1',
    answers: { 200: json('The OpenAPI document.', { type: 'object' }) },
    answer: ({ exchange }) => exchange.json(200, openApiOf(ROUTES)),
  },
  LINK,
  {
    method: 'GET',
    path: '/copy',
    right: 'admin',
    summary: "Streams a node's files to 'tetralog clone', in a format that may change",
    isStream: () => true,
    answer: sendCopy,
  },
  { method: 'GET', path: '/', right: null, summary: 'Serves the console', answer: sendConsole },
  {
    method: 'GET',
    path: '/console/*',
    right: null,
    summary: "Serves the console's files",
    answer: sendConsole,
  },
]

function sendConsole({ exchange, path }: HttpCall): void {
  const file = consoleFile(path)
  if (file === undefined) throw notFound(path)
  exchange.send(200, file.body, file.headers)
}

function namesRoute(list: keyof typeof NAMES, row: string): Route {
  return {
    method: 'GET',
    path: `/${list}`,
    right: 'read',
    allowsLimited: true,
    id: list,
    summary: `Lists the ${list}, with their event counts`,
    parameters: [
      query('prefix', TEXT, 'Only names with this prefix.'),
      query('after', TEXT, 'Only names after this one. Pass the last name of the previous page.'),
      LIMIT,
    ],
    answers: {
      200: {
        description: `One ${NAMES[list]} per line, or a list with Accept: application/json.`,
        content: { [JSON_TYPE]: listOf(ref(row)), [NDJSON]: listOf(ref(row)) },
      },
    },
    answer: (call) => readNames(list, call),
  }
}

const PATTERNS = ROUTES.map((route) => {
  const source = route.path
    .replaceAll('.', '\\.')
    .replace(/\*$/, '.*')
    .replaceAll(/\{(\w+)\}/g, '(?<$1>[^/]+)')
  return { route, pattern: new RegExp(`^${source}$`) }
})

interface RouteMatch {
  readonly route: Route
  readonly path: string
  /** The path parameters, still percent-encoded. */
  readonly inPath: Readonly<Record<string, string>>
  readonly search: string
}

/** Finds the route of a request, or throws a 404 or 405. HEAD uses the routes of GET. */
export function findRoute(method: string, url: string): RouteMatch {
  const mark = url.includes('?') ? url.indexOf('?') : url.length
  const path = url.slice(0, mark).replace(/^https?:\/\/[^/]*/, '')
  const allowed: string[] = []
  let first: string | undefined
  for (const { route, pattern } of PATTERNS) {
    const match = pattern.exec(path)
    if (match === null) continue
    // Only the first matching path counts, so `/events/count` must come before `/events/{position}` in the table.
    first ??= route.path
    if (route.path !== first) continue
    const methods = route.method === 'GET' ? ['GET', 'HEAD'] : [route.method]
    if (methods.includes(method)) {
      return { route, path, inPath: match.groups ?? {}, search: url.slice(mark + 1) }
    }
    allowed.push(...methods)
  }
  if (allowed.length === 0) throw notFound(path)
  const allow = allowed.join(', ')
  const detail = `${describe(path)} takes ${allow}, not ${describe(method)}.`
  const refusal = new HttpError(405, 'ERR_METHOD_NOT_ALLOWED', detail)
  refusal.headers.allow = allow
  throw refusal
}

function notFound(path: string): HttpError {
  const suggestion = suggest(path, [...new Set(ROUTES.map((route) => route.path))])
  const hint = suggestion === undefined ? '' : ` Did you mean '${suggestion}'?`
  const detail = `There is nothing at ${describe(path)}: /openapi.json lists what there is.${hint}`
  return new HttpError(404, 'ERR_NOT_FOUND', detail)
}
