// What a name denotes: a stream, $all with its filter, or links that are computed from a query. Reads, subscriptions and
// groups all go through a view.
import { answering } from '../../../base/loop/turn-budget.js'
import { now, pause } from '../../../base/platform.js'
import { storedBytes } from '../../../log/read/event.js'
import type { Store } from '../../../store.js'
import type { Filter, RecordedEvent } from '../../../types/index.js'
import type { Call } from '../call.js'
import { invalid } from '../errors.js'
import { asBuffer, linkTo, recordOf, streamOf } from '../events.js'
import { commitOf, type FilterOptions, type ResolvedEvent } from '../messages/shared.js'
import { ALL, isMetastream, isStreamName, LINK_TYPE, metastreamOf, streamName } from '../names.js'
import { visibleOf } from '../stream-state.js'
import { type NameTest, testOf } from './expressions.js'

export type Events = readonly RecordedEvent[]

/** Its signal is made on demand, so it is passed whole. */
interface Cancellable {
  readonly signal: AbortSignal
}

export interface View {
  readonly name: string
  /** A stream counts by versions, the others by commit positions. */
  readonly kind: 'stream' | 'links' | 'all'
  /** Matches at least the view's events. */
  readonly filter: Filter
  /** Keeps those that it has. Metadata hides none after `joinedAt`, so a connected subscriber gets every new event. */
  select(events: Events, reader: Cancellable, joinedAt?: number): Events | Promise<Events>
}

/** How a caller wants its events. */
export interface Format {
  readonly resolveLinks: boolean
  readonly hasStructuredIds: boolean
}

/** After a name that took this long, a filter rests, so that it leaves most of the thread to other calls. */
const SLOW_NAME_MS = 20
const REST_FACTOR = 4
const MAX_LINK_BYTES = 1100

export const revisionIn = ({ kind }: View, event: RecordedEvent): number =>
  kind === 'stream' ? event.version : commitOf(event.position)

export async function viewOf(whole: Store, name = '', filter?: FilterOptions): Promise<View> {
  if (name === ALL) return { name, kind: 'all', ...(await filtered(whole, filter)) }
  if (filter !== undefined) throw invalid('Only $all takes a filter.')
  const query = queryOf(whole, streamName(name))
  if (query !== undefined) return { name, kind: 'links', ...query }
  return {
    name,
    kind: 'stream',
    filter: { entity: { exact: name } },
    select: (events, _, joinedAt) => visibleOf(whole, events, joinedAt),
  }
}

type Selection = Pick<View, 'filter' | 'select'>

function queryOf(whole: Store, name: string): Selection | undefined {
  const [, by, key = ''] = /^\$(ce-|et-|category-|streams$)(.*)/s.exec(name) ?? []
  if (by === undefined) return undefined
  const isOfFirstEvents = by === 'category-' || by === 'streams'
  const isLinked = ({ entity, version }: RecordedEvent): boolean =>
    !entity.startsWith('$') && (version === 0 || !isOfFirstEvents)
  const select: View['select'] = (events, _, joinedAt) =>
    visibleOf(whole, events.filter(isLinked), joinedAt)
  if (by === 'streams') return { filter: {}, select }
  if (by === 'et-') return { filter: { fact: key }, select }
  // A category ends at the first dash.
  return { filter: { entity: key.includes('-') ? [] : { prefix: `${key}-` } }, select }
}

async function filtered(whole: Store, options: FilterOptions | undefined): Promise<Selection> {
  const { regex, prefixes = [] } = options?.stream ?? options?.type ?? {}
  const isByStream = options?.stream !== undefined
  const nameOf = isByStream ? streamOf : ({ fact }: RecordedEvent) => fact
  if (regex) {
    await testOf(regex)
    return {
      filter: {},
      select: async (events, reader) => matching(events, nameOf, await testOf(regex), reader),
    }
  }
  if (prefixes.length === 0 || prefixes.includes(''))
    return { filter: {}, select: (events) => events }
  const index = isByStream ? prefixes.find((prefix) => prefix.startsWith('$idx-')) : undefined
  if (index !== undefined) {
    const query = queryOf(whole, streamName(index.replace('idx-', '')))
    if (query !== undefined && prefixes.length === 1) return query
    throw invalid('The indexes are $idx-ce-CATEGORY and $idx-et-TYPE: give one as the only prefix.')
  }
  const test: NameTest = (name) => prefixes.some((prefix) => name.startsWith(prefix))
  // The metastreams have the tombstones.
  const entity = [...prefixes, ...prefixes.map(metastreamOf)].map((prefix) => ({ prefix }))
  return {
    filter: isByStream ? { entity } : {},
    select: (events, reader) => matching(events, nameOf, test, reader),
  }
}

async function matching(
  events: Events,
  nameOf: (event: RecordedEvent) => string,
  test: NameTest,
  reader: Cancellable,
): Promise<Events> {
  const found: RecordedEvent[] = []
  for (const event of events) {
    const start = now()
    if (test(nameOf(event))) found.push(event)
    const ms = now() - start
    if (ms > SLOW_NAME_MS) await pause(ms * REST_FACTOR)
    else if (answering.isSpent()) await answering.nextTurn()
    reader.signal.throwIfAborted()
  }
  return found
}

/** Returns an event as a view shows it. Only a stored link that is resolved needs a read. */
export function present(
  call: Call,
  view: View,
  event: RecordedEvent,
  format: Format,
): ResolvedEvent | Promise<ResolvedEvent> {
  const commit = commitOf(event.position)
  if (view.kind === 'links') return presentLink(event, view.name, commit, format)
  const record = recordOf(event, format.hasStructuredIds)
  if (!format.resolveLinks || event.fact !== LINK_TYPE) return { event: record, commit }
  return targetOf(call, event).then((target) => ({
    event: target && recordOf(target, format.hasStructuredIds),
    link: record,
    commit,
  }))
}

export function presentLink(
  target: RecordedEvent,
  stream: string,
  revision: number,
  { resolveLinks, hasStructuredIds }: Format,
): ResolvedEvent {
  const link = linkTo(target, stream, revision, hasStructuredIds)
  const { commit } = link
  return resolveLinks
    ? { event: recordOf(target, hasStructuredIds), link, commit }
    : { event: link, commit }
}

/** Returns what an event links to, if it is a valid link. */
export function linkIn(event: RecordedEvent): { stream: string; revision: number } | undefined {
  if (event.fact !== LINK_TYPE) return undefined
  const text = asBuffer(storedBytes(event).payload).toString('utf8', 0, MAX_LINK_BYTES)
  const [, digits, stream = ''] = /^(\d{1,15})@(.*)/s.exec(text) ?? []
  return isStreamName(stream) ? { stream, revision: Number(digits) } : undefined
}

/** A target that the caller may not read is like one that is gone. */
async function targetOf(
  { store, whole }: Call,
  link: RecordedEvent,
): Promise<RecordedEvent | undefined> {
  const named = linkIn(link)
  if (named === undefined) return undefined
  const { stream, revision: from } = named
  const target = await store.stream(stream, { from, limit: 1 }).first()
  if (target?.version !== from) return undefined
  return isMetastream(stream) ? target : (await visibleOf(whole, [target]))[0]
}
