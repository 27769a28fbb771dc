// Exports one person's data, as for a request under Article 15 of the GDPR.

import { isIndexTag } from '../../base/index-tags.js'
import { warn } from '../../base/warnings.js'
import { kindOf } from '../../log/codec/payload.js'
import type { DataKeys } from '../../log/personal/codec/envelope.js'
import { attachKeys } from '../../log/personal/read/event-keys.js'
import type { PersonalData } from '../../log/personal/read/personal-data.js'
import { allSubjectPaths, namedSubject } from '../../log/personal/read/subjects.js'
import { plaintextOf, type StoredFields, storedFields } from '../../log/read/event.js'
import type { Bytes, RecordedEvent } from '../../types/index.js'

const MAX_NAMED_FACTS = 20

/**
 * Returns the events of a subject, with their data key attached. It includes events that were stored before their fact
 * was declared as personal. `otherFacts` collects the facts of those events in the subject's own entity that have no subject.
 */
export async function eventsOfSubject(
  events: readonly RecordedEvent[],
  subject: string,
  keys: DataKeys,
  personal: PersonalData | undefined,
  otherFacts: Set<string>,
): Promise<RecordedEvent[]> {
  const own = events.filter((event) => {
    const owner = event.subject ?? declaredSubjectOf(event, personal)
    if (owner === undefined && event.entity === subject && otherFacts.size < MAX_NAMED_FACTS)
      otherFacts.add(event.fact)
    return owner === subject
  })
  await attachKeys(keys, own)
  return own
}

export function warnOfOtherFacts(facts: ReadonlySet<string>): void {
  if (facts.size === 0) return
  warn(
    'TETRALOG_EVENTS_LEFT_OUT',
    `The export of a subject leaves out events of the subject's own entity that are not encrypted, with facts such as '${[...facts].join("', '")}'. Export those without the option subject, and name the personal facts in this export's match.`,
  )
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
