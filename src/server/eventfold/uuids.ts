// UUIDs, which name streams and events.
import { describe } from '../../core/errors/describe.js'
import { GrpcError } from '../grpc/status.js'

export const UUID_LENGTH = 36

const CANONICAL = /^[\da-f]{8}-[\da-f]{4}-[\da-f]{4}-[\da-f]{4}-[\da-f]{12}$/
const WITHOUT_HYPHENS = /^(.{8})(.{4})(.{4})(.{4})(.{12})$/
const WRAPPED = /^(?:\{(.{36})\}|urn:uuid:(.{36}))$/
const LONGEST = 45

/**
 * Whether EventfoldDB's clients see an entity as a stream. They could not request a UUID that is stored in another spelling.
 */
export function isStream(entity: string): boolean {
  return CANONICAL.test(entity)
}

/** Returns a UUID in lower case with hyphens. It may come in upper case, without hyphens, in braces or as a URN. */
export function canonicalUuid(text: string, field: string): string {
  if (CANONICAL.test(text)) return text
  if (text.length <= LONGEST) {
    const canonical = text
      .toLowerCase()
      .replace(WRAPPED, '$1$2')
      .replace(WITHOUT_HYPHENS, '$1-$2-$3-$4-$5')
    if (CANONICAL.test(canonical)) return canonical
  }
  throw new GrpcError(
    'INVALID_ARGUMENT',
    `${field} must be a UUID like '0190163d-8694-739b-aea5-966c26f8ad91', not ${describe(text)}.`,
  )
}
