// Decides whether an import would lose something if it skipped an event that is stored.

import { isDeepStrictEqual } from 'node:util'
import { METADATA_KIND } from '../core/addon/layouts.js'
import { schemaInputOf } from '../core/append/payload-checks.js'
import { longNumbersIn, parseExact } from '../core/codec/exact-numbers.js'
import { jsonEncoder } from '../core/codec/json.js'
import { isRecord } from '../core/errors/describe.js'
import { renamedFieldsOf, storedFields } from '../core/read/event.js'
import { underAllNames } from '../core/read/renames.js'
import { checksumOf } from '../core/read/shown-payload.js'
import { REDACTED_TAG } from '../core/system-events.js'
import { isUint8 } from '../core/validate/bytes.js'
import { isIndexTag } from '../personal/codec/index-tags.js'
import type { Bytes, NewEvent, RecordedEvent } from '../types/index.js'
import { type ImportedEvent, textOf } from './format.js'

const encode = jsonEncoder()

/** JSON is compared by value, and a stored object may have further members. */
export function hasMetadata(event: RecordedEvent, given: unknown): boolean {
  const { metadataKind, metadata } = storedFields(event)
  if (isUint8(given)) return metadataKind !== METADATA_KIND.json && !Buffer.compare(given, metadata)
  if (metadataKind === METADATA_KIND.bytes) return false
  const wanted = parseExact(encode(given, 'metadata').toString())
  const stored = metadataKind === METADATA_KIND.json ? parseExact(textOf(metadata)) : undefined
  if (!isRecord(wanted)) return isDeepStrictEqual(wanted, stored ?? null)
  const members = new Map(isRecord(stored) ? Object.entries(stored) : [])
  return Object.entries(wanted).every(([name, one]) => isDeepStrictEqual(one, members.get(name)))
}

/** Names the coordinate or tags that an imported event has, and the stored one lacks. A redaction may have removed tags. */
export function otherCoordinates(
  stored: RecordedEvent,
  given: Partial<NewEvent>,
): string | undefined {
  const { clock, scope, tags } = given
  if (clock !== undefined && Buffer.compare(clock as Bytes, stored.clock) !== 0)
    return 'another time'
  if (scope !== undefined && scope !== stored.scope) return 'another scope'
  const isLost = (tag: string): boolean =>
    !stored.tags.includes(tag) && !isIndexTag(tag) && tag !== REDACTED_TAG
  return !stored.redacted && [tags ?? []].flat().some(isLost) ? 'other tags' : undefined
}

/** Whether an exported event still has the fact, payload and metadata of its original. Redacted data cannot be compared. */
export function hasContent(original: RecordedEvent, incoming: ImportedEvent): boolean {
  const { event, isRedacted, hasOwnMetadata } = incoming
  if (original.fact !== event.fact) return false
  if (original.redacted || isRedacted) return true
  const stored = storedFields(original)
  const metadata = hasOwnMetadata ? event.metadata : undefined
  if (metadata !== undefined && !hasMetadata(original, metadata)) {
    const isSame = isSameJson(schemaInputOf(metadata, undefined), original.metadata)
    if (!isSame || !hasSameDigits(bytesOf(metadata), stored.metadata)) return false
  }
  const given = event.payload ?? ''
  const payload = bytesOf(given)
  if (payload.equals(stored.payload)) return true
  // JSON may have been reformatted, or served with all names of its fields.
  const [one, other] = [
    schemaInputOf(given, event.contentType),
    schemaInputOf(stored.payload, original.contentType),
  ].map((value) => underAllNames(value, renamedFieldsOf(original) ?? []))
  return one !== undefined && isSameJson(one, other) && hasSameDigits(payload, stored.payload)
}

const bytesOf = (value: unknown): Buffer =>
  Buffer.from(typeof value === 'string' || isUint8(value) ? value : encode(value, 'payload'))

/** Compares numbers as `toJSON()` writes them. */
const isSameJson = (one: unknown, other: unknown): boolean => checksumOf(one) === checksumOf(other)

/** Whether each long number of a line has the stored digits, or those that `toJSON()` has rounded them to. */
function hasSameDigits(given: Buffer, stored: Bytes): boolean {
  const kept = new Set(longNumbersIn(textOf(stored)))
  return longNumbersIn(given.toString()).every(
    (one) => kept.has(one) || String(Number(one)) === one,
  )
}
