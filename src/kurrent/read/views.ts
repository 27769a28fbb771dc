// A name in KurrentDB's protocol can mean a stored stream, $all with an optional filter, or a stream of links such as
// `$ce-order`, which Tetralog computes from a query. A view gives all three one interface: a filter for the engine, and a
// further selection in JavaScript. Reads, subscriptions and groups all go through a view.

import { now, pause } from '../../core/loop/platform.js'
import { resultBudget } from '../../core/loop/turn-budget.js'
import { storedBytes } from '../../core/read/event.js'
import { turnsOf } from '../../core/read/read-turns.js'
import { literalFact } from '../../core/validate/no-pattern.js'
import { NO_BYTES } from '../../server/grpc/protobuf.js'
import type { Store } from '../../store.js'
import type { Filter, RecordedEvent } from '../../types/index.js'
import type { KurrentCall } from '../call.js'
import { invalid } from '../errors.js'
import { asBuffer, computedRecordOf, type Entry, linkTo, recordOf, streamOf } from '../events.js'
import {
  commitOf,
  END,
  type EventRecord,
  type FilterOptions,
  type ResolvedEvent,
} from '../messages/shared.js'
import {
  ALL,
  isMetastream,
  isStreamName,
  LINK_TYPE,
  metastreamOf,
  STREAM_REFERENCE_TYPE,
  streamName,
} from '../names.js'
import { oldestOf, visibleOf } from '../stream-state.js'
import { type NameTest, testOf } from './expressions.js'

export type RecordedEvents = readonly RecordedEvent[]

/** The owner of an abort signal. The owner is passed instead of the signal, because it creates that lazily. */
interface Cancellable {
  readonly signal: AbortSignal
}

export interface StreamView {
  readonly name: string
  /** A stream counts by versions, the others by commit positions. */
  readonly kind: 'stream' | 'links' | 'all'
  /** Matches at least the view's events. */
  readonly filter: Filter
  /**
   * Keeps the events that belong to the view. A stream's metadata, such as `$maxCount`, does not hide events after `joinedAt`,
   * so that a connected subscriber gets every new event.
   */
  select(
    events: RecordedEvents,
    reader: Cancellable,
    joinedAt?: number,
  ): RecordedEvents | Promise<RecordedEvents>
  /** Returns the record that a computed stream shows for an event. Undefined means a link to the event itself. */
  entryOf?(event: RecordedEvent): Entry | undefined
}

/** How a caller wants its events. */
export interface EventFormat {
  readonly resolveLinks: boolean
  readonly hasStructuredIds: boolean
}

/**
 * If matching one name takes this long, the filter pauses for `REST_FACTOR` times as long, to leave most of the thread to other
 * calls.
 */
const SLOW_NAME_MS = 20
const REST_FACTOR = 4
const MAX_LINK_BYTES = 1100

export const revisionIn = ({ kind }: StreamView, event: RecordedEvent): number =>
  kind === 'stream' ? event.version : commitOf(event.position)

export async function viewOf(whole: Store, name = '', filter?: FilterOptions): Promise<StreamView> {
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

type Selection = Pick<StreamView, 'filter' | 'select' | 'entryOf'>

/** Computes the streams of KurrentDB's system projections. */
function queryOf(whole: Store, name: string): Selection | undefined {
  const [, by, key = ''] = /^\$(ce-|et-|category-|streams$)(.*)/s.exec(name) ?? []
  if (by === undefined) return undefined
  const ofUsers = (events: RecordedEvents): RecordedEvents =>
    events.filter(({ entity }) => !entity.startsWith('$'))
  const visible: StreamView['select'] = (events, _, joinedAt) =>
    visibleOf(whole, ofUsers(events), joinedAt)
  const oldest: StreamView['select'] = (events, _, joinedAt) =>
    oldestOf(whole, ofUsers(events), joinedAt)
  // A category ends at the first dash.
  const category = { entity: key.includes('-') ? [] : { prefix: `${key}-` } }
  switch (by) {
    case 'streams':
      return { filter: {}, select: oldest, entryOf: ({ entity }) => linkTo(0, entity) }
    case 'category-':
      return { filter: category, select: oldest, entryOf: referenceTo }
    case 'et-':
      return { filter: { fact: key === LINK_TYPE ? [] : literalFact(key) }, select: visible }
    default:
      return { filter: category, select: visible, entryOf: copyIfLink }
  }
}

const referenceTo = ({ entity }: RecordedEvent): Entry => ({
  type: STREAM_REFERENCE_TYPE,
  data: Buffer.from(entity),
})

/** A link to a link would not be followed to its end. So a category shows a copy of a stored link, not a link to it. */
const copyIfLink = (event: RecordedEvent): Entry | undefined =>
  event.fact === LINK_TYPE ? { type: LINK_TYPE, data: storedBytes(event).payload } : undefined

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
    throw invalid('The indexes are $idx-ce-CATEGORY and $idx-et-TYPE: pass one as the only prefix.')
  }
  const test: NameTest = (name) => prefixes.some((prefix) => name.startsWith(prefix))
  // Include the metastreams, because the tombstones are stored there.
  const entity = [...prefixes, ...prefixes.map(metastreamOf)].map((prefix) => ({ prefix }))
  return {
    filter: isByStream ? { entity } : {},
    select: (events, reader) => matching(events, nameOf, test, reader),
  }
}

async function matching(
  events: RecordedEvents,
  nameOf: (event: RecordedEvent) => string,
  test: NameTest,
  reader: Cancellable,
): Promise<RecordedEvents> {
  const found: RecordedEvent[] = []
  for (const event of events) {
    const start = now()
    if (test(nameOf(event))) found.push(event)
    const ms = now() - start
    if (ms > SLOW_NAME_MS) await pause(ms * REST_FACTOR)
    else if (resultBudget.isSpent()) await resultBudget.nextTurn(turnsOf(reader.signal))
    reader.signal.throwIfAborted()
  }
  return found
}

/** Returns an event as a view shows it. Only a link to another event needs a read. */
export function present(
  call: KurrentCall,
  view: StreamView,
  event: RecordedEvent,
  format: EventFormat,
): ResolvedEvent | Promise<ResolvedEvent> {
  const { resolveLinks, hasStructuredIds } = format
  const commit = commitOf(event.position)
  const entry = view.kind === 'links' ? view.entryOf?.(event) : undefined
  if (view.kind === 'links' && entry === undefined)
    return presentLink(event, view.name, commit, format)
  const record = entry
    ? computedRecordOf(event, entry, view.name, commit, hasStructuredIds)
    : recordOf(event, hasStructuredIds)
  const named = resolveLinks && (entry?.type ?? event.fact) === LINK_TYPE && targetIn(record)
  // KurrentDB sends a malformed link as an ordinary event.
  if (!named) return { event: record, commit }
  return readTarget(call, named).then((target) => ({
    event: target && recordOf(target, hasStructuredIds),
    link: record,
    commit,
  }))
}

export function presentLink(
  target: RecordedEvent,
  stream: string,
  revision: number,
  { resolveLinks, hasStructuredIds }: EventFormat,
): ResolvedEvent {
  const entry = linkTo(target.version, target.entity)
  const link = computedRecordOf(target, entry, stream, revision, hasStructuredIds)
  const { commit } = link
  return resolveLinks
    ? { event: recordOf(target, hasStructuredIds), link, commit }
    : { event: link, commit }
}

interface Target {
  readonly stream: string
  readonly revision: number
}

function targetIn({ data = NO_BYTES }: Pick<EventRecord, 'data'>): Target | undefined {
  const text = asBuffer(data).toString('utf8', 0, MAX_LINK_BYTES)
  const [, digits, stream] = /^(\d+)@(.*)/s.exec(text) ?? []
  return stream === undefined ? undefined : { stream, revision: Math.min(Number(digits), END) }
}

/** Returns what an event links to, if it is a valid link. */
export const linkIn = (event: RecordedEvent): Target | undefined =>
  event.fact === LINK_TYPE ? targetIn({ data: storedBytes(event).payload }) : undefined

/** Reads the target of a link. A target that the caller may not read is treated as deleted. */
async function readTarget(
  { store, whole }: KurrentCall,
  { stream, revision: from }: Target,
): Promise<RecordedEvent | undefined> {
  if (!isStreamName(stream)) return undefined
  const target = await store.stream(stream, { from, limit: 1 }).first()
  if (target?.version !== from) return undefined
  return isMetastream(stream) ? target : (await visibleOf(whole, [target]))[0]
}
