// Adapts deletions and redactions to facts that are declared as personal. The calling process does this, because the
// writer has no keys.

import { JSON_ENVELOPE_TYPE } from '../core/codec/envelope-type.js'
import { isRecord } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import type { CheckedFilter } from '../core/read/checked-filter.js'
import { LogQuery } from '../core/read/query.js'
import type { Session } from '../core/read/session.js'
import type { Window } from '../core/read/window.js'
import { ENVELOPE_MEMBER } from '../personal/codec/envelope.js'
import { isIndexTag } from '../personal/codec/index-tags.js'
import { dataKeys, personalData } from '../personal/hook.js'
import { type DeclaredFact, namesOf } from '../personal/read/declarations.js'
import { hasClearField } from '../personal/read/subjects.js'
import type { RecordedEvent } from '../types/index.js'
import type { Removal } from './calls.js'
import { fieldsOf } from './members.js'

/**
 * Replaces searches of the blind index with the ids of the events that they find. If the writer ran the searches, it
 * would also match the events of erased subjects.
 */
export async function withoutSearches(
  session: Session,
  filters: readonly CheckedFilter[],
  window: Pick<Window, 'asOf' | 'signal'>,
): Promise<readonly CheckedFilter[]> {
  const personal = personalData(session)
  const searches = filters.filter((filter) => personal?.hasSearch([filter]))
  if (searches.length === 0) return filters
  const found = new LogQuery(session, searches, { ...window, decrypt: false }, true)
  const idsByEntity = new Map<string, string[]>()
  for await (const { entity, id } of found)
    if (idsByEntity.get(entity)?.push(id) === undefined) idsByEntity.set(entity, [id])
  return [
    ...filters.filter((filter) => !searches.includes(filter)),
    ...Array.from(idsByEntity, ([exact, id]) => ({ entity: [{ exact }], id })),
  ]
}

/**
 * Refuses to redact an encrypted field, which would silently remain in the ciphertext. Also refuses to redact the blind
 * index entries of a value that remains, because every later search of its fact would be refused.
 */
export async function checkRedaction(
  session: Session,
  filters: readonly CheckedFilter[],
  { members: paths, tags, content }: Pick<Removal, 'members' | 'tags' | 'content'>,
  window: Pick<Window, 'from' | 'asOf' | 'signal'>,
): Promise<void> {
  const personal = personalData(session)
  if (personal === undefined || paths === null || content || paths.includes(ENVELOPE_MEMBER)) return
  const members = fieldsOf(paths)
  if (members.length === 0 && tags !== true && !tags?.some(isIndexTag)) return
  const isLost = (tag: string) => isIndexTag(tag) && (tags === true || tags?.includes(tag))
  for await (const event of new LogQuery(session, filters, window, true)) {
    const { position, subject, erased, fact } = event
    const declared = personal.facts.get(fact)
    if (declared?.formerly !== undefined) refuseOtherNames(event, declared, members)
    if (subject === undefined || erased) continue
    // Without keys, an erased event looks like any other.
    const lacksKeys = dataKeys(session) === undefined && !personal.own.has(fact)
    if (declared !== undefined && !lacksKeys && event.tags.some(isLost)) {
      const problem = `would remove the tags by which the event at position ${position} is searched: list the other tags, or erase its subject first`
      throw invalidArgument('options.tags', problem)
    }
    const clear = event.contentType === JSON_ENVELOPE_TYPE ? event.json<object>() : {}
    const unseen = members.filter(
      (name) => !Object.hasOwn(clear, name) && !declared?.except.includes(name),
    )
    const has = (name: string) => isRecord(event.payload) && Object.hasOwn(event.payload, name)
    const hidden = lacksKeys
      ? unseen[0]
      : [...unseen, ...paths.filter((path) => path.includes('.'))].find(has)
    if (hidden === undefined) continue
    const problem = `has '${hidden}', which ${lacksKeys ? 'may be' : 'is'} encrypted in the event at position ${position}, and would stay: erase its subject, redact the whole payload, or match only older events`
    throw invalidArgument('options.members', problem)
  }
}

/**
 * Refuses a redaction if an event stores a listed member under another of its declared names. The other names are not
 * added automatically, because other facts may use them for different fields.
 */
function refuseOtherNames(
  event: RecordedEvent,
  declared: DeclaredFact,
  members: readonly string[],
): void {
  for (const member of members) {
    const other = namesOf(declared, member).find(
      (name) => !members.includes(name) && hasClearField(event, name),
    )
    if (other === undefined) continue
    const problem = `has '${member}', which is named '${other}' in the event at position ${event.position}, and would stay: list both names`
    throw invalidArgument('options.members', problem)
  }
}
