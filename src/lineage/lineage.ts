// Implements `store.lineage()`, which shows what led to an event and what followed from it.
//
// By convention, an event's metadata names the event that caused it, and a correlation id that the whole chain shares.
// This file finds the events of one correlation, and links each to its cause. Programs write those ids in many forms,
// and members.ts knows the names that they use.

import { isJsonNumber } from '../core/codec/exact-numbers.js'
import { isUuid, uuidFrom, uuidOf } from '../core/codec/uuid.js'
import { describe } from '../core/errors/describe.js'
import { invalidArgument, limitExceeded } from '../core/errors/errors.js'
import { printableInQuotes } from '../core/errors/printable.js'
import type { CheckedFilter } from '../core/read/checked-filter.js'
import { beforeRead } from '../core/read/current.js'
import { checkFilters } from '../core/read/filter.js'
import { LogQuery } from '../core/read/query.js'
import type { Session } from '../core/read/session.js'
import type { EventType, Lineage, RecordedEvent } from '../types/index.js'
import {
  CLOUD_EVENT_ID,
  CORRELATION_MEMBERS,
  causeOf,
  cloudEventIdOf,
  correlationOf,
  correlationsOf,
  type Identified,
} from './members.js'

const MAX_EVENTS = 10_000

interface Options {
  readonly signal?: AbortSignal
}

/** The fields needed of a related event. Holding the event itself would keep its whole batch in memory. */
interface RelatedEvent<T> {
  readonly position: number
  readonly entity: string
  readonly id: string
  readonly cloudEventId: string | undefined
  readonly cause: string | undefined
  readonly kept: T
}

/**
 * Returns the UUID under which an id is stored. HTTP and imports accept any text as an id, and store `uuidFrom()` of
 * it.
 */
const storedIdOf = (given: string): string => uuidOf(given) ?? uuidFrom(given)

export async function lineageOf<E extends EventType>(
  session: Session,
  event: unknown,
): Promise<Lineage<E>> {
  if (!isUuid((event as Partial<Identified> | undefined)?.id)) {
    throw invalidArgument(
      'event',
      `must be an event that was read from the store, not ${describe(event)}`,
    )
  }
  if (session.catchesUpToRead) await beforeRead(session)
  const keep = (one: RecordedEvent) => one as RecordedEvent<E>
  const { kept: events, edges } = await traceLineage(session, event as Identified, keep, {})
  return { events, edges, toDot: () => dotOf(events, edges) }
}

/** Returns the edges of an event's lineage, and the result of `keep` for each of its events. */
export async function traceLineage<T>(
  session: Session,
  event: Identified,
  keep: (event: RecordedEvent) => T,
  options: Options,
): Promise<{ readonly kept: T[]; readonly edges: Lineage['edges'] }> {
  // An event without a correlation id starts a correlation of its own.
  const correlation = correlationOf(event) ?? event.id
  let related = await findRelated(session, [correlation], keep, options)
  // Some events may refer to the first one by its original text id, and others by the UUID derived from that.
  const stored = storedIdOf(correlation)
  const first = related.find((one) => one.id === stored || one.cloudEventId === correlation)
  const otherName =
    first?.cloudEventId === correlation
      ? first.id
      : first && uuidOf(correlation) && (await originalIdOf(session, first, options))
  if (otherName) related = await findRelated(session, [correlation, otherName], keep, options)
  return { kept: related.map(({ kept }) => kept), edges: edgesOf(related) }
}

/** Returns the forms in which programs may write an id in metadata. */
function spellingsOf(given: string): unknown[] {
  const uuid = storedIdOf(given)
  const forms = [uuid, uuid.replaceAll('-', ''), `{${uuid}}`]
  const texts = [given, `urn:uuid:${uuid}`, ...forms, ...forms.map((one) => one.toUpperCase())]
  return [...new Set(texts), ...(isJsonNumber(given) ? [{ rawJSON: given }] : [])]
}

async function findRelated<T>(
  session: Session,
  names: readonly string[],
  keep: (event: RecordedEvent) => T,
  options: Options,
): Promise<RelatedEvent<T>[]> {
  const [spellings, ids] = [names.flatMap(spellingsOf), names.map(storedIdOf)]
  const texts = names.filter((name) => !isUuid(name))
  const filters = checkFilters(
    [
      ...CORRELATION_MEMBERS.map((member) => ({ metadata: { [member]: spellings } })),
      { id: ids },
      ...(texts.length > 0 ? [{ metadata: { [CLOUD_EVENT_ID]: texts } }] : []),
    ],
    'event',
  )
  const related: RelatedEvent<T>[] = []
  for await (const event of new LogQuery(session, filters, options)) {
    const { position, entity, id } = event
    const cloudEventId = cloudEventIdOf(event)
    // Skip events that matched only because they use the same metadata member for something else.
    const ownNames = [id, cloudEventId, ...correlationsOf(event)]
    if (!ownNames.some((name) => name !== undefined && ids.includes(storedIdOf(name)))) continue
    if (related.length === MAX_EVENTS) {
      const count = await new LogQuery(session, filters, options).count()
      throw limitExceeded('correlation', 'events', MAX_EVENTS, count)
    }
    const cause = causeOf(event)
    related.push({
      ...{ position, entity, id, cloudEventId, kept: keep(event) },
      cause: cause && storedIdOf(cause),
    })
  }
  return related
}

/**
 * Finds the text from which an event's id was derived. Only the events that name it as their correlation have that
 * text, and no filter can select them. So the search is limited to the next events of its entity and of the log.
 */
async function originalIdOf(
  session: Session,
  { id, cloudEventId, entity, position }: RelatedEvent<unknown>,
  options: Options,
): Promise<string | undefined> {
  const isDerived = id[14] === '5'
  if (cloudEventId !== undefined || !isDerived) return cloudEventId
  const window = { ...options, from: position, limit: MAX_EVENTS }
  for (const filter of [{ entity: [{ exact: entity }] }, {}] satisfies CheckedFilter[]) {
    for await (const event of new LogQuery(session, [filter], window)) {
      const text = correlationOf(event)
      if (text !== undefined && !isUuid(text) && uuidFrom(text) === id) return text
    }
  }
  return undefined
}

function edgesOf(related: readonly RelatedEvent<unknown>[]): Lineage['edges'] {
  // Several entities may use the same id, in which case the oldest event wins.
  const positions = new Map<string, number>()
  for (const { id, cloudEventId, position } of related.toReversed()) {
    positions.set(id, position)
    if (cloudEventId !== undefined) positions.set(storedIdOf(cloudEventId), position)
  }
  return related.flatMap(({ cause: id = '', position }) => {
    const cause = positions.get(id)
    // By a common convention, the first event names itself as its cause.
    return cause === undefined || cause === position ? [] : [[cause, position] as const]
  })
}

function dotOf(events: readonly RecordedEvent[], edges: Lineage['edges']): string {
  const nodes = events.map(
    ({ position, fact, entity }) =>
      `  ${position} [label="${printableInQuotes(fact)}\\n${printableInQuotes(entity)}"];\n`,
  )
  const arrows = edges.map(([cause, effect]) => `  ${cause} -> ${effect};\n`)
  return `digraph lineage {\n${nodes.join('')}${arrows.join('')}}\n`
}
