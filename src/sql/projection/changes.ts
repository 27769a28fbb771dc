// Finds the entities of a projection whose events have changed: by deletions, from the notes that the writer has left,
// and by erasures, from the events themselves.

import type { WriterContext } from '../../core/context.js'
import { fromNative } from '../../core/errors/errors.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { countMissed } from '../../core/read/missed.js'
import { admitsFact } from '../../core/read/patterns.js'
import { LogQuery } from '../../core/read/query.js'
import { newestPosition, type Session } from '../../core/read/session.js'
import type { Window } from '../../core/read/window.js'
import { decodeRecord } from '../../core/state/records.js'
import { personalData } from '../../personal/hook.js'
import { allSubjectPaths } from '../../personal/read/subjects.js'
import type { TableChanges, TablesAt } from './calls.js'
import { markOf } from './marks.js'
import { digestOfMatch } from './options.js'
import { type DeletionNote, noteName, ofEntities } from './records.js'

const NOTES_AT_ONCE = 256

type Filters = readonly CheckedFilter[]

/** A deletion that was undone counts too, because the tables may have passed its events while they were hidden. */
export const mayHaveChanged = (
  session: Session,
  filters: Filters,
  window: Window,
  epoch: number,
): Promise<boolean> =>
  session.native
    .isChangedSince(session.specOf(filters, window), epoch, undefined, true)
    .catch((error: unknown) => Promise.reject(fromNative(error)))

/** The writer's side of `READ_CHANGES`. */
export async function readChanges(context: WriterContext, tables: TablesAt): Promise<TableChanges> {
  const { session, state, addon } = context
  const { name, filters, position, deletions: since } = tables
  // The tables may have been written through a node that is ahead of this one.
  if (since.at > addon.deletionEpoch || position > addon.newest()) await newestPosition(session)
  const markAt = (epoch: number) => markOf(epoch, addon.epochHash(epoch) ?? '')
  const deletions = markAt(addon.deletionEpoch)
  const isDiverged =
    since.at > deletions.at || (since.at > 0 && markAt(since.at).digest !== since.digest)
  const none = { deletions, isDiverged, hasUnnamed: false, entities: [], accepted: [] }
  const isChangedSince = (epoch: number) =>
    mayHaveChanged(session, filters, { asOf: position }, epoch)
  if (position < 0) return none
  if (isDiverged) return { ...none, hasUnnamed: true }
  if (!(await isChangedSince(since.at))) return none

  const match = digestOfMatch(filters)
  const [entities, accepted] = [new Set<string>(), new Set<string>()]
  let [hasUnnamed, hasGap] = [false, false]
  for (let before = since.at; before < deletions.at; before += NOTES_AT_ONCE) {
    const length = Math.min(NOTES_AT_ONCE, deletions.at - before)
    const names = Array.from({ length }, (_, nth) => noteName(name, before + nth + 1))
    for (const [nth, value] of (await state.getMany('node', names)).entries()) {
      const note = value && (decodeRecord(value) as DeletionNote)
      if (note?.match !== match) {
        hasUnnamed ||= !hasGap && (await isChangedSince(before + nth))
        hasGap = true
        continue
      }
      hasUnnamed ||= note.hasUnnamed === true
      for (const entity of note.entities) {
        entities.add(entity)
        if (note.isAccepted) accepted.add(entity)
      }
      if (note.restored) await addRestored(session, tables, note.restored, before + nth, entities)
    }
  }
  return { ...none, hasUnnamed, entities: [...entities], accepted: [...accepted] }
}

async function addRestored(
  session: Session,
  { filters, position }: TablesAt,
  [from, last]: readonly [number, number],
  epoch: number,
  found: Set<string>,
): Promise<void> {
  if (from > position) return
  const query = new LogQuery(session, filters, {
    from,
    asOf: Math.min(last, position),
    decrypt: false,
  })
  for await (const events of query.batches()) {
    const window = { from: events[0]?.position ?? from, asOf: events.at(-1)?.position }
    if (!(await mayHaveChanged(session, filters, window, epoch))) continue
    for (const entity of new Set(events.map((event) => event.entity)))
      if (
        !found.has(entity) &&
        (await mayHaveChanged(session, ofEntities(filters, [entity]), window, epoch))
      )
        found.add(entity)
  }
}

/**
 * Returns the entities that have matching events of some subjects, up to a position. It reads all of those events,
 * because subjects have no index, and an append can encrypt any event for any subject.
 */
export async function entitiesOfSubjects(
  session: Session,
  filters: Filters,
  subjects: ReadonlySet<string>,
  asOf: number,
): Promise<Pick<TableChanges, 'entities' | 'hasUnnamed'>> {
  if (subjects.size === 0) return { entities: [], hasUnnamed: false }
  const entities = new Set<string>()
  for await (const events of new LogQuery(session, filters, { asOf, decrypt: false }).batches())
    for (const event of events)
      if (subjects.has(event.subject as string)) entities.add(event.entity)

  // The subject of an expired event is known only if its declaration says that it is the entity.
  const { native } = session
  const personal = personalData(session)
  const [byEntity, byField]: [CheckedFilter[], CheckedFilter[]] = [[], []]
  for (const fact of personal && native.hasExpired ? personal.facts.keys() : []) {
    const isByEntity =
      personal && allSubjectPaths(personal, fact).every(([part]) => part === 'entity')
    const list = isByEntity ? byEntity : byField
    for (const filter of filters)
      if (admitsFact(filter, fact)) list.push({ ...filter, fact: [fact] })
  }
  for (const subject of subjects)
    if ((await countMissed(session, ofEntities(byEntity, [subject]), { asOf })) > 0)
      entities.add(subject)
  const hasUnnamed = (await countMissed(session, byField, { asOf })) > 0
  return { entities: [...entities], hasUnnamed }
}
