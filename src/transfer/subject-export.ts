// Exports one person's data, as for a request under Article 15 of the GDPR.

import { kindOf } from '../core/codec/payload.js'
import { plaintextOf, type StoredFields, storedFields } from '../core/read/event.js'
import type { DataKeys } from '../personal/codec/envelope.js'
import { isIndexTag } from '../personal/codec/index-tags.js'
import { attachKeys } from '../personal/read/event-keys.js'
import type { PersonalData } from '../personal/read/personal-data.js'
import { allSubjectPaths, namedSubject } from '../personal/read/subjects.js'
import type { Bytes, RecordedEvent } from '../types/index.js'

/**
 * Returns the events of a subject, with their data key attached. It includes events that were stored before their fact
 * was declared as personal, and those of the subject's own entity that are about nobody else.
 */
export async function eventsOfSubject(
  events: readonly RecordedEvent[],
  subject: string,
  keys: DataKeys,
  personal: PersonalData | undefined,
): Promise<RecordedEvent[]> {
  const own = events.filter(
    (event) => (event.subject ?? declaredSubjectOf(event, personal) ?? event.entity) === subject,
  )
  await attachKeys(keys, own)
  return own
}

const declaredSubjectOf = (event: RecordedEvent, personal: PersonalData | undefined): unknown =>
  personal && namedSubject(event, allSubjectPaths(personal, event.fact))

/** Returns an event with its plaintext in place of the envelope, and without the entries of the blind index. */
export function decryptedFields(event: RecordedEvent): StoredFields {
  const stored = storedFields(event)
  const tags = stored.fields.tags.filter((tag) => !isIndexTag(tag))
  if (event.subject === undefined) return { ...stored, fields: { ...stored.fields, tags } }
  const { contentType, payload } = plaintextOf(event)
  const fields = { ...stored.fields, tags, contentType }
  return { ...stored, fields, kind: kindOf(contentType), payload: payload as Bytes }
}
