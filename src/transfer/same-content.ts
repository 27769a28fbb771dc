// Decides whether an import would lose something if it skipped an event that is stored.

import { isDeepStrictEqual } from 'node:util'
import { METADATA_KIND } from '../core/addon/layouts.js'
import { schemaInputOf } from '../core/append/payload-checks.js'
import { isEnvelopeType } from '../core/codec/envelope-type.js'
import { parseExact } from '../core/codec/exact-numbers.js'
import { jsonEncoder } from '../core/codec/json.js'
import { isRecord } from '../core/errors/describe.js'
import { renamedFieldsOf, storedFields } from '../core/read/event.js'
import { underAllNames } from '../core/read/renames.js'
import { checksumOf } from '../core/read/shown-payload.js'
import { isUint8 } from '../core/validate/bytes.js'
import type { RecordedEvent } from '../types/index.js'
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

/** Whether an exported event still has the fact, payload and metadata of its original. Redacted data cannot be compared. */
export function hasContent(original: RecordedEvent, incoming: ImportedEvent): boolean {
  const { event, isRedacted, hasOwnMetadata } = incoming
  if (original.fact !== event.fact) return false
  if (original.redacted || isRedacted || isEnvelopeType(original.contentType)) return true
  const metadata = hasOwnMetadata ? event.metadata : undefined
  if (metadata !== undefined && !hasMetadata(original, metadata))
    if (!isSameJson(schemaInputOf(metadata, undefined), original.metadata)) return false
  const { payload } = storedFields(original)
  const given = event.payload ?? ''
  const text = typeof given === 'string' || isUint8(given) ? given : encode(given, 'payload')
  if (Buffer.from(text).equals(payload)) return true
  // JSON may have been reformatted, or served with all names of its fields.
  const [wanted, stored] = [
    schemaInputOf(given, event.contentType),
    schemaInputOf(payload, original.contentType),
  ].map((one) => underAllNames(one, renamedFieldsOf(original) ?? []))
  return wanted !== undefined && isSameJson(wanted, stored)
}

/** Compares numbers as `toJSON()` writes them. */
const isSameJson = (one: unknown, other: unknown): boolean => checksumOf(one) === checksumOf(other)
