// ETags and conditional requests. An ETag is the version of an entity. A read adds the number of tombstones, if there are any,
// because a deletion or redaction changes a response without changing the version. That number would reveal the deletions of
// other tenants, so for a limited token it is replaced by a hash of the restriction and of what was removed from the stream.

import { hash } from 'node:crypto'
import type { IncomingHttpHeaders } from 'node:http'
import { removalsOf } from '../../core/addon/engine.js'
import { describe } from '../../core/errors/describe.js'
import { hasCode, invalidArgument } from '../../core/errors/errors.js'
import { contextOf, type Store } from '../../store.js'
import type { NewEvent, Receipt } from '../../types/index.js'
import { HttpError, httpErrorOf } from '../core/problem-details.js'
import { RestrictedSession } from '../core/restricted-session.js'

/** Proxies that compress make an ETag weak. Its version stays exact. */
const ETAG = /^(?:W\/)?"(-1|\d{1,16})(?:\.\d+)?"$/

/** Call it before reading the events: an ETag must not be newer than they are. */
export async function etagOf(store: Store, entity: string): Promise<{ etag?: string }> {
  try {
    const version = await store.version(entity)
    const { session } = contextOf(store, 'version')
    if (session instanceof RestrictedSession) {
      const seen = `${session.restriction.digest} ${await session.fingerprintOf(entity, version)}`
      return { etag: `"${version}.${hash('sha256', seen, 'buffer').readBigUInt64LE()}"` }
    }
    const tombstones = removalsOf(session.native)
    return { etag: tombstones === 0 ? `"${version}"` : `"${version}.${tombstones}"` }
  } catch (error) {
    // Leave these errors to the read itself, which may end before the damage and has its own rules for names.
    const codes = ['ERR_CORRUPT', 'ERR_INVALID_ARGUMENT', 'ERR_LIMIT_EXCEEDED'] as const
    if (codes.some((code) => hasCode(error, code))) return {}
    throw error
  }
}

export function etagAfter({ versions, lastVersion }: Receipt): { etag?: string } {
  return versions.size === 1 ? { etag: `"${lastVersion}"` } : {}
}

export function isNotModified(headers: IncomingHttpHeaders, etag: string | undefined): boolean {
  const known = headers['if-none-match']?.split(',') ?? []
  return known.some((one) => one.trim().replace(/^W\//, '') === etag)
}

/** Returns the expected version that the headers of an append specify. */
export function expectedByHeaders(
  { 'if-match': match, 'if-none-match': noneMatch }: IncomingHttpHeaders,
  events: readonly NewEvent[],
): number | 'none' | 'exists' | undefined {
  if (match === undefined && noneMatch === undefined) return undefined
  const name = noneMatch === undefined ? 'If-Match' : 'If-None-Match'
  if (new Set(events.map(({ entity }) => entity)).size !== 1)
    throw invalidArgument(
      name,
      'needs events of exactly one entity: set expect in the body instead',
    )
  if (noneMatch !== undefined) {
    if (noneMatch === '*' && match === undefined) return 'none'
    throw invalidArgument(name, 'must be * in an append, and cannot be combined with If-Match')
  }
  if (match === '*') return 'exists'
  const version = ETAG.exec(match as string)?.[1]
  if (version !== undefined) return Number(version)
  throw invalidArgument(
    name,
    `must be * or one ETag with its quotes, like "3", not ${describe(match)}`,
  )
}

export function asFailedPrecondition(error: unknown): unknown {
  if (!hasCode(error, 'ERR_WRONG_EXPECTED_VERSION')) return error
  const { code, message } = httpErrorOf(error, 'POST')
  return new HttpError(412, code, message, { ...(error as object) })
}
