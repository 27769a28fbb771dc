// CORS for pages that send a bearer token. Credentials are never allowed, so the cookie stays with the server's own origin.
import type { IncomingHttpHeaders } from 'node:http'
import { HttpError } from '../core/problem-details.js'

type Headers = Readonly<Record<string, string | number>>

const PREFLIGHT: Headers = {
  'access-control-allow-methods': 'GET, POST, PUT, DELETE',
  'access-control-max-age': 600,
}

/** Returns the headers that let a page read a response, if its origin is allowed. */
export function corsHeaders(
  origins: readonly string[],
  { origin }: IncomingHttpHeaders,
): Headers | undefined {
  if (origin === undefined || !origins.includes(origin.toLowerCase())) return undefined
  return {
    'access-control-allow-origin': origin,
    'access-control-expose-headers':
      'etag, location, retry-after, tetralog-guard, tetralog-head, tetralog-session, tetralog-stale',
    vary: 'origin, accept',
  }
}

/** Returns the response headers for an OPTIONS request, or undefined if it is not a preflight. */
export function preflightHeaders(
  origins: readonly string[],
  headers: IncomingHttpHeaders,
): Headers | undefined {
  if (origins.length === 0 || !('access-control-request-method' in headers)) return undefined
  if (corsHeaders(origins, headers) !== undefined) {
    // Only the token grants access, so a page may send any other headers that its libraries add.
    const asked = headers['access-control-request-headers']
    return { ...PREFLIGHT, ...(asked && { 'access-control-allow-headers': asked }) }
  }
  const detail = 'The server does not allow this origin: add it with --allow-origin.'
  throw new HttpError(403, 'ERR_FORBIDDEN', detail, { needed: 'read' })
}
