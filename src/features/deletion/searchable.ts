// What deletions and redactions have to do about the blind index. The caller does it, because the writer has no keys.
import { invalidArgument } from '../../base/errors.js'
import { ENVELOPE_MEMBER } from '../../log/codec/envelope.js'
import type { CheckedFilter } from '../../log/read/filter.js'
import { isIndexTag } from '../../log/read/personal.js'
import { LogQuery } from '../../log/read/query.js'
import type { Session } from '../../log/read/session.js'
import type { Window } from '../../log/read/window.js'
import type { Removal } from './calls.js'

/** Replaces searches of the blind index by the ids of what they find. The writer would take the events of erased subjects too. */
export async function withoutSearches(
  session: Session,
  filters: readonly CheckedFilter[],
  window: Pick<Window, 'asOf' | 'signal'>,
): Promise<readonly CheckedFilter[]> {
  const { personal } = session
  const searches = filters.filter((filter) => personal?.hasSearch([filter]))
  if (searches.length === 0) return filters
  const found = new LogQuery(session, searches, { ...window, decrypt: false }, personal)
  const idsByEntity = new Map<string, string[]>()
  for await (const { entity, id } of found)
    if (idsByEntity.get(entity)?.push(id) === undefined) idsByEntity.set(entity, [id])
  return [
    ...filters.filter((filter) => !searches.includes(filter)),
    ...Array.from(idsByEntity, ([exact, id]) => ({ entity: [{ exact }], id })),
  ]
}

/** Refuses to redact the entries of a value that stays. Every search of its fact would be refused from then on. */
export async function refuseLosingEntries(
  session: Session,
  filters: readonly CheckedFilter[],
  { members, tags }: Pick<Removal, 'members' | 'tags'>,
  window: Pick<Window, 'asOf' | 'signal'>,
): Promise<void> {
  const { personal } = session
  const mayBeEntries = tags === true || tags?.some(isIndexTag)
  if (personal === undefined || !mayBeEntries || members?.includes(ENVELOPE_MEMBER)) return
  const isLost = (tag: string) => isIndexTag(tag) && (tags === true || tags?.includes(tag))
  for await (const event of new LogQuery(session, filters, window, personal)) {
    if (event.subject === undefined || event.erased || !event.tags.some(isLost)) continue
    const problem = `would remove the tags by which the event at position ${event.position} is searched: list the other tags, or erase its subject first`
    throw invalidArgument('options.tags', problem)
  }
}
