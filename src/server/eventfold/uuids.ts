// UUIDs, which name streams and events.
import { describe } from '../../base/describe.js'
import { GrpcError } from '../grpc/status.js'

export const UUID_LENGTH = 36

const USUAL = /^[\da-f]{8}-[\da-f]{4}-[\da-f]{4}-[\da-f]{4}-[\da-f]{12}$/
const WITHOUT_HYPHENS = /^(.{8})(.{4})(.{4})(.{4})(.{12})$/
const WRAPPED = /^(?:\{(.{36})\}|urn:uuid:(.{36}))$/
const LONGEST = 45

/** Whether an entity is a stream for these clients. One in another spelling could not be asked for. */
export function isStream(entity: string): boolean {
  return USUAL.test(entity)
}

/** Returns a UUID in lower case with hyphens. It may come in upper case, without hyphens, in braces or as a URN. */
export function usualUuid(text: string, field: string): string {
  if (USUAL.test(text)) return text
  if (text.length <= LONGEST) {
    const usual = text
      .toLowerCase()
      .replace(WRAPPED, '$1$2')
      .replace(WITHOUT_HYPHENS, '$1-$2-$3-$4-$5')
    if (USUAL.test(usual)) return usual
  }
  throw new GrpcError(
    'INVALID_ARGUMENT',
    `${field} must be a UUID like '0190163d-8694-739b-aea5-966c26f8ad91', not ${describe(text)}.`,
  )
}
