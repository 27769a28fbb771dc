// store.lineage(): the causes and effects in the correlation of an event.
import { describe } from '../../base/describe.js'
import { invalidArgument, limitExceeded } from '../../base/errors.js'
import { isUuid } from '../../log/codec/uuid.js'
import type { CheckedFilter } from '../../log/read/filter.js'
import { LogQuery } from '../../log/read/query.js'
import type { Session } from '../../log/read/session.js'
import type { EventType, Lineage, RecordedEvent } from '../../types/index.js'
import { CORRELATION_MEMBERS, causeOf, correlationOf } from './members.js'

const MAX_EVENTS = 10_000

export async function lineageOf<E extends EventType>(
  session: Session,
  event: unknown,
  options: { readonly signal?: AbortSignal } = {},
): Promise<Lineage<E>> {
  const { id, metadata } = (event ?? {}) as Partial<RecordedEvent>
  if (!isUuid(id)) {
    throw invalidArgument(
      'event',
      `must be an event that was read from the store, not ${describe(event)}`,
    )
  }
  const correlation = correlationOf({ id, metadata })
  const spellings = isUuid(correlation)
    ? [...new Set([correlation, correlation.toLowerCase(), correlation.toUpperCase()])]
    : correlation
  const filters: CheckedFilter[] = CORRELATION_MEMBERS.map((name) => ({
    metadata: { [name]: spellings },
  }))
  if (isUuid(correlation)) filters.push({ id: [correlation] })
  const events = await new LogQuery<E>(session, filters, {
    limit: MAX_EVENTS + 1,
    ...options,
  }).toArray()
  if (events.length > MAX_EVENTS) {
    throw limitExceeded(
      'correlation',
      'events',
      MAX_EVENTS,
      await new LogQuery(session, filters, options).count(),
    )
  }
  const edges = edgesOf(events)
  return { events, edges, toDot: () => dotOf(events, edges) }
}

function edgesOf(events: readonly RecordedEvent[]): Lineage['edges'] {
  // Several entities may use one id. The oldest event with it counts.
  const positions = new Map(events.map(({ id, position }) => [id, position] as const).reverse())
  return events.flatMap((event) => {
    const cause = positions.get(causeOf(event) ?? '')
    // By a common convention, the first event names itself.
    return cause === undefined || cause === event.position ? [] : [[cause, event.position] as const]
  })
}

const escaped = (name: string): string => name.replace(/["\\]/g, '\\$&').replace(/\p{Cc}/gu, ' ')

function dotOf(events: readonly RecordedEvent[], edges: Lineage['edges']): string {
  const nodes = events.map(
    ({ position, fact, entity }) =>
      `  ${position} [label="${escaped(fact)}\\n${escaped(entity)}"];\n`,
  )
  const arrows = edges.map(([cause, effect]) => `  ${cause} -> ${effect};\n`)
  return `digraph lineage {\n${nodes.join('')}${arrows.join('')}}\n`
}
