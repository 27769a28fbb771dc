// Detects appends to the entities that the store reserves for itself. Their events change how the store behaves, so a
// server requires the `admin` permission for them.

import { APPEND, EVENT, RETRY_HEADER } from '../addon/layouts.js'
import { RESERVED_PREFIX } from '../system-events.js'
import { endsOf, viewOf } from './packed.js'

/** The start of the error message for a caller that lacks the permission. */
export const APPENDING_RESERVED = `Appending to an entity that begins with '${RESERVED_PREFIX}'`

const PREFIX_BYTES = Buffer.from(RESERVED_PREFIX)
/** The header fields that hold the lengths of the texts before the tags of a packed event. */
export const BEFORE_TAGS = [
  EVENT.entityLength,
  EVENT.factLength,
  EVENT.scopeLength,
  EVENT.clockLength,
  EVENT.contentTypeLength,
]

export const isReserved = (entity: unknown): boolean =>
  typeof entity === 'string' && entity.startsWith(RESERVED_PREFIX)

/**
 * Whether a submission with retry headers has an event for a reserved entity. Usually the prefix occurs nowhere in the
 * bytes. An occurrence counts as an entity if the bytes before it parse as an event header, and whole events lead from
 * there exactly to the retry header.
 */
export function hasReserved(submission: Uint8Array): boolean {
  const bytes = Buffer.from(submission.buffer, submission.byteOffset, submission.length)
  let found = bytes.indexOf(PREFIX_BYTES)
  if (found < 0) return false
  const view = viewOf(submission)
  // Bounds the work. A submission that needs more steps than it has bytes was crafted to be slow, and counts as
  // reserved.
  let steps = submission.length
  const leadsTo = (end: number, first: number): boolean => {
    let at = first
    while (at + EVENT.bytes <= end && --steps > 0) {
      const header = at
      const length = (field: number): number => view.getUint32(header + field, true)
      at += BEFORE_TAGS.reduce((sum, field) => sum + length(field), EVENT.bytes as number)
      for (let tags = length(EVENT.tagCount); tags > 0 && at <= end && --steps > 0; tags--)
        at += 4 + view.getUint32(at, true)
      at += length(EVENT.metadataLength) + length(EVENT.payloadLength)
    }
    return at === end || steps <= 0
  }
  let start = 0
  for (const end of endsOf(submission)) {
    for (; found >= 0 && found < end; found = bytes.indexOf(PREFIX_BYTES, found + 1)) {
      const header = found - EVENT.bytes
      if (header >= start + APPEND.bytes && leadsTo(end - RETRY_HEADER.bytes, header)) return true
    }
    start = end
  }
  return false
}
