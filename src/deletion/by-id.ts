// Resolves the ids in a deletion's filters, so that each identifies one event although ids are unique only within an
// entity.

import { describe } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import type { CheckedFilter } from '../core/read/checked-filter.js'
import { eventRequest } from '../core/read/event-request.js'
import { LogQuery } from '../core/read/query.js'
import { PlainReading } from '../core/read/reading.js'
import type { Session } from '../core/read/session.js'
import { querySpec } from '../core/read/spec.js'
import type { Window } from '../core/read/window.js'

function needsEntity({ id, entity }: CheckedFilter): boolean {
  if (id === undefined) return false
  const only = entity?.length === 1 ? entity[0] : undefined
  return typeof only === 'string' ? only.endsWith('*') : only === undefined || !('exact' in only)
}

/**
 * Rejects an id that matches in several entities. Otherwise adds the entities to the filters, so that the writer need
 * not search the log again.
 */
export async function withEntitiesOfIds(
  session: Session,
  filters: readonly CheckedFilter[],
  window: Pick<Window, 'asOf' | 'signal'>,
): Promise<readonly CheckedFilter[]> {
  const unresolved = filters.filter(needsEntity)
  if (unresolved.length === 0) return filters
  const spec = (limit: number | undefined): Uint8Array => querySpec(unresolved, window, limit)
  const events = new PlainReading(eventRequest(session, { ...window, decrypt: false }, spec))
  const entities = new Map<string, string>()
  for await (const { id, entity } of events) {
    const other = entities.get(id) ?? entity
    if (other !== entity) {
      const problem = `${id} is that of events of ${describe(other)} and ${describe(entity)}: name one entity beside it`
      throw invalidArgument('match.id', problem)
    }
    entities.set(id, entity)
  }
  return filters.map((filter) => {
    const names = new Set(filter.id?.map((id) => entities.get(id)))
    // An event that was not found may be hidden, and the deletion must cover it too, so the filter stays as it is.
    if (!needsEntity(filter) || names.has(undefined)) return filter
    // Another filter may have found the id in an entity that this filter's patterns exclude.
    if (filter.entity !== undefined && unresolved.length > 1) return filter
    return { ...filter, entity: [...names].map((name) => ({ exact: name as string })) }
  })
}

/** For each store, the position at which `positionOfOnly()` has last found an event. */
const lastFound = new WeakMap<Session, number>()

/**
 * If the filters name one entity and one id, and that event is visible, returns its position. Ids have no index, so the
 * search begins at the previous result. A loop that deletes many events, oldest first, thus reads their entity only
 * once.
 */
export async function positionOfOnly(
  session: Session,
  filters: readonly CheckedFilter[],
  window: Pick<Window, 'asOf' | 'signal'>,
): Promise<number | undefined> {
  const [filter] = filters
  if (filters.length !== 1 || filter?.id?.length !== 1 || needsEntity(filter)) return undefined
  const only = [{ entity: filter.entity, id: filter.id }] as CheckedFilter[]
  const find = (from: number) =>
    new LogQuery(session, only, { ...window, from, decrypt: false }).first()
  const from = lastFound.get(session) ?? 0
  // After a restore, the previous result may be beyond the end of the log.
  const event = (from > 0 && (await find(from).catch(() => undefined))) || (await find(0))
  if (event) lastFound.set(session, event.position)
  return event?.position
}
