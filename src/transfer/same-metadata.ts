// Decides whether an import would lose metadata if it skipped an event whose id is stored.

import { isDeepStrictEqual } from 'node:util'
import { METADATA_KIND } from '../core/addon/layouts.js'
import { parseExact } from '../core/codec/exact-numbers.js'
import { jsonEncoder } from '../core/codec/json.js'
import { isRecord } from '../core/errors/describe.js'
import { storedFields } from '../core/read/event.js'
import { isUint8 } from '../core/validate/bytes.js'
import type { RecordedEvent } from '../types/index.js'
import { textOf } from './format.js'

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
