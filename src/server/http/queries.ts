// Reads whose filters are sent in the request body, which can express every filter of the API. Each response finishes with an
// end line, because a proxy may forward a truncated response as if it were complete.
import { invalidArgument } from '../../core/errors/errors.js'
import { contentBytes } from '../../core/read/event.js'
import { eventRequest } from '../../core/read/event-request.js'
import { PlainReading } from '../../core/read/reading.js'
import { latestSpec } from '../../core/read/spec.js'
import { checkWindow, queryWindow, type Window } from '../../core/read/window.js'
import { entityNames } from '../../core/validate/entity-name.js'
import type { Fields } from '../../core/validate/options.js'
import { contextOf } from '../../store.js'
import { framed, lineOf, type Piece } from '../../transfer/lines.js'
import type { Filter, Query, QueryOptions, Reading, RecordedEvent } from '../../types/index.js'
import { FILTERED_BODY, readObject } from './bodies.js'
import { lineFormOf } from './event-lines.js'
import type { HttpExchange } from './exchange.js'
import { dateOf, matchOf, withHexClocks } from './filters.js'
import { pump } from './pump.js'
import { headOf, NDJSON, seenAt } from './reading.js'
import type { HttpCall } from './route.js'

const MEMBERS = [
  'match',
  'entity',
  'from',
  'after',
  'asOf',
  'limit',
  'backwards',
  'orderBy',
] as const

export type LastSent = Pick<RecordedEvent, 'position' | 'version' | 'entity'> & {
  readonly count: number
}

/** Sends events, one on each line, and then `{"end":…}`. `read` begins after the last event that was sent, if there is one. */
export async function sendLines(
  exchange: HttpExchange,
  read: (last: LastSent | undefined) => AsyncIterable<readonly RecordedEvent[]>,
  end: () => object | Promise<object>,
  headers?: object,
): Promise<void> {
  // Keep only these fields, because the event itself would keep its whole batch in memory while the client stalls.
  let last: LastSent | undefined
  const form = lineFormOf(exchange)
  const textOf = (event: RecordedEvent): Piece => {
    const { position, version, entity } = event
    last = { position, version, entity, count: (last?.count ?? 0) + 1 }
    return framed('', lineOf(event, form), '\n')
  }
  const begin = () => exchange.begin(200, { 'content-type': NDJSON, ...headers })
  await pump(exchange, { read: () => read(last), bytesOf: contentBytes, textOf }, begin)
  if (exchange.isAbandoned) return
  await exchange.write(`${withHexClocks({ end: await end() })}\n`)
  exchange.end()
}

export function refuseEntityWithMatch({ entity, match }: Fields<'entity' | 'match'>): void {
  if (entity !== undefined && match !== undefined)
    throw invalidArgument('entity', 'cannot be combined with match: leave one of them out')
}

/** Waits until a read may begin, and returns the position at which it ends. `seen` is a position that the caller knows. */
export async function endOfRead(
  { store, exchange }: HttpCall,
  asOf: unknown,
  seen: number,
): Promise<number> {
  const end =
    typeof asOf === 'string'
      ? dateOf(asOf, 'asOf')
      : asOf === undefined
        ? undefined
        : checkWindow.asOf(asOf, 'asOf')
  await exchange.session?.beforeRead(Math.max(typeof end === 'number' ? end : -1, seen))
  const head = await (typeof end === 'object' ? store.positionAt(end) : headOf(store))
  return typeof end === 'number' ? end : head
}

interface Selection {
  readonly head: number
  read(last?: LastSent): Reading<RecordedEvent>
}

async function selectionOf(
  call: HttpCall,
  members: readonly (typeof MEMBERS)[number][] = MEMBERS,
): Promise<Selection> {
  const { store, exchange } = call
  const { entity, match, asOf, ...rest } = await readObject(exchange, members, FILTERED_BODY)
  refuseEntityWithMatch({ entity, match })
  const filter = matchOf(match) as Filter | undefined
  const given = queryWindow(rest)
  // For a single stream, a numeric `after` is a version. In a backwards read it is an upper bound, which may lie beyond the
  // log.
  const isPosition = typeof given.after === 'string' || (entity === undefined && !given.backwards)
  const head = await endOfRead(call, asOf, isPosition ? seenAt(given.after) : -1)
  const windowAfter = (last: LastSent | undefined): Window => {
    if (last === undefined) return given
    const { from: _, limit, ...window } = given
    const after = entity === undefined ? last.position : last.version
    return { ...window, after, ...(limit !== undefined && { limit: limit - last.count }) }
  }
  return {
    head,
    read(last) {
      const options: QueryOptions = { ...windowAfter(last), asOf: head, signal: exchange.signal }
      return entity === undefined
        ? store.query(filter, options)
        : store.stream(entity as string, options)
    },
  }
}

export async function sendQuery(call: HttpCall): Promise<void> {
  const { head, read } = await selectionOf(call)
  await sendLines(
    call.exchange,
    (last) => read(last).batches(),
    () => ({ head }),
    { 'tetralog-head': head },
  )
}

export async function countQuery(call: HttpCall): Promise<void> {
  const { head, read } = await selectionOf(call)
  call.exchange.json(200, { count: await read().count() }, { 'tetralog-head': head })
}

export async function explainQuery(call: HttpCall): Promise<void> {
  const { read } = await selectionOf(
    call,
    MEMBERS.filter((name) => name !== 'entity'),
  )
  call.exchange.json(200, await (read() as Query).explain())
}

export async function sendLatest(call: HttpCall): Promise<void> {
  const { store, exchange } = call
  const { entities } = await readObject(exchange, ['entities'], FILTERED_BODY)
  if (!Array.isArray(entities)) throw invalidArgument('entities', 'must be a list of names')
  const names = [...new Set(entityNames(entities, 'latest'))]
  const head = await endOfRead(call, undefined, -1)
  const { session } = contextOf(store, 'latest')
  async function* read(last: LastSent | undefined) {
    const rest = last === undefined ? names : names.slice(names.indexOf(last.entity) + 1)
    const request = eventRequest(session, { signal: exchange.signal }, () => latestSpec(rest))
    if (rest.length > 0) yield* new PlainReading(request).batches()
  }
  await sendLines(exchange, read, () => ({}), { 'tetralog-head': head })
}
