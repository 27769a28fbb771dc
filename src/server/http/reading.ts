// Reads whose parameters are all in the URL: events, and lists of names.

import { positionOf } from '../../core/codec/checkpoint.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { stringifyJson } from '../../core/loop/platform.js'
import { contentBytes } from '../../core/read/event.js'
import { checkWindow } from '../../core/read/window.js'
import { oneOf } from '../../core/validate/options.js'
import { traceLineage } from '../../lineage/lineage.js'
import { contextOf, type Store } from '../../store.js'
import { writeCloudEvent } from '../../transfer/cloud-events.js'
import { bytesOf, framed, lineOf, type Piece } from '../../transfer/lines.js'
import type { Checkpoint, Reading, ReadOptions, RecordedEvent } from '../../types/index.js'
import { HttpError, httpErrorOf } from '../core/problem-details.js'
import { binaryOf, CLOUD_EVENT, CLOUD_EVENTS } from './cloud-events.js'
import { JSON_TYPE } from './describing.js'
import { etagOf, isNotModified } from './entity-tags.js'
import type { HttpExchange } from './exchange.js'
import { filterOf, timeOf } from './filters.js'
import { countOf, flagOf, numberOrText, prefers } from './parameters.js'
import { type PumpSource, pump } from './pump.js'
import type { HttpCall } from './route.js'

export const NDJSON = 'application/x-ndjson'
export const EVENT_STREAM = 'text/event-stream'

export type ResumePoint = number | Checkpoint

export function wantsStream({ headers }: HttpExchange): boolean {
  return headers.accept?.toLowerCase().includes(EVENT_STREAM) ?? false
}

/** Returns the quality value that `Accept` gives to a media type, or -1 if it does not name that type. */
function weightOf(accept: string, type: string): number {
  const entry = accept.split(',').find((one) => one.split(';')[0]?.trim() === type)
  return entry === undefined ? -1 : Number(/;\s*q=([\d.]+)/.exec(entry)?.[1] ?? 1)
}

/** Returns the type that the caller prefers, or else the first. */
function preferred({ headers }: HttpExchange, types: readonly string[]): string {
  const weight = (type: string): number => weightOf(headers.accept?.toLowerCase() ?? '', type)
  return types.reduce((best, type) => (weight(type) > Math.max(weight(best), 0) ? type : best))
}

export const FORMATS = ['cloudevents'] as const

export function formatOf(parameters: URLSearchParams): string | undefined {
  return parameters.has('format') ? oneOf(parameters.get('format'), 'format', FORMATS) : undefined
}

/** Whether the caller can tell an error on the last line from an item. Any other caller must see its response aborted. */
const takesProblemLine = ({ headers }: HttpExchange): boolean => prefers(headers, 'problem-line')

/** Answers with all items of a source: one on each line, or in a JSON list. */
async function sendItems<T>(
  exchange: HttpExchange,
  items: PumpSource<T>,
  type: string,
  more?: object,
): Promise<void> {
  const isList = type !== NDJSON
  let count = 0
  const textOf = (item: T): Piece =>
    isList
      ? framed(count++ === 0 ? '[\n' : ',\n', items.textOf(item), '')
      : framed('', items.textOf(item), '\n')
  const headers = { 'content-type': type, vary: 'accept', ...more }
  try {
    await pump(exchange, { ...items, textOf }, () => exchange.begin(200, headers))
  } catch (error) {
    if (isList || !exchange.hasBegun || exchange.isAbandoned || !takesProblemLine(exchange))
      throw error
    return exchange.end(`{"problem":${httpErrorOf(error, 'GET').body.trimEnd()}}\n`)
  }
  exchange.end(isList ? `${count === 0 ? '[' : '\n'}]\n` : '')
}

export function resumePointOf(
  text: string | null,
  argument: string,
): ResumePoint | 'now' | undefined {
  if (text === null) return undefined
  return text === 'now' ? text : checkWindow.after(numberOrText(text), argument)
}

export const seenAt = (point: ResumePoint | 'now' | undefined): number =>
  point === undefined || point === 'now' || point === '' ? -1 : positionOf(point)

/** Like `store.head()`, but without a trip to the thread pool, which takes longer than a short read. */
export function headOf(store: Store): number | Promise<number> {
  const { native, catchesUpToRead } = contextOf(store, 'head').session
  return !catchesUpToRead && native.catchUpNow() ? native.newest() : store.head()
}

interface Bounds {
  readonly head: number
  /** The position up to which the log is read. */
  readonly asOf: number
  readonly etag?: string
}

/** Waits until a read may begin, and fixes its end. `seen` is a position that the caller knows. */
async function boundsOf(
  { store, exchange, parameters }: HttpCall,
  seen: number,
  entity?: string,
): Promise<Bounds> {
  const before = countOf(parameters, 'before') ?? Number.POSITIVE_INFINITY
  const time = /^-?\d+$/.test(parameters.get('asOf') ?? '') ? undefined : timeOf(parameters, 'asOf')
  const end = time === undefined ? countOf(parameters, 'asOf') : undefined
  await exchange.session?.beforeRead(Math.max(end ?? -1, seen))
  const isPresent = !parameters.has('asOf') && !parameters.has('before')
  const tagged = entity !== undefined && isPresent ? await etagOf(store, entity) : undefined
  const head = await (time === undefined ? headOf(store) : store.positionAt(time))
  return { head, asOf: Math.min(end ?? head, before - 1), ...tagged }
}

/** `read` begins after the last event that was sent, if there is one. */
async function sendEvents(
  { exchange, parameters }: HttpCall,
  { asOf, etag }: Bounds,
  read: (
    last: Pick<RecordedEvent, 'position' | 'version'> | undefined,
    options: ReadOptions,
  ) => Reading<RecordedEvent>,
): Promise<void> {
  const type = formatOf(parameters)
    ? CLOUD_EVENTS
    : preferred(exchange, [NDJSON, JSON_TYPE, CLOUD_EVENTS])
  const write = type === CLOUD_EVENTS ? writeCloudEvent : lineOf
  const backwards = flagOf(parameters, 'backwards')
  let limit = countOf(parameters, 'limit')
  const headers = { 'tetralog-head': asOf, ...(etag && { etag }) }
  if (isNotModified(exchange.headers, etag))
    return exchange.send(304, '', { ...headers, vary: 'accept' })
  // Keep only these fields, because the event itself would keep its whole batch in memory while the client stalls.
  let last: Parameters<typeof read>[0]
  const source: PumpSource<RecordedEvent> = {
    read: () => read(last, { asOf, limit, backwards, signal: exchange.signal }).batches(),
    bytesOf: contentBytes,
    textOf(event) {
      last = { position: event.position, version: event.version }
      if (limit !== undefined) limit--
      return write(event)
    },
  }
  await sendItems(exchange, source, type, headers)
}

export async function readEvents(call: HttpCall): Promise<void> {
  const { store, parameters } = call
  const filter = filterOf(parameters)
  const start = resumePointOf(parameters.get('after'), 'after')
  const [entity, second] = parameters.getAll('entity')
  const isOfOne = second === undefined && !entity?.endsWith('*') && !parameters.has('entityGlob')
  // Backwards, `after` is a bound, which callers set beyond the log to mean its end.
  const seen = flagOf(parameters, 'backwards') ? -1 : seenAt(start)
  const bounds = await boundsOf(call, seen, isOfOne ? entity : undefined)
  const after = start === 'now' ? bounds.head : start
  await sendEvents(call, bounds, (last, options) =>
    store.query(filter, { ...options, after: last?.position ?? after }),
  )
}

export async function readEntity(call: HttpCall): Promise<void> {
  const { store, parameters } = call
  const entity = parameters.get('entity') as string
  if (entity.endsWith('*'))
    throw invalidArgument('entity', 'must be a name: GET /events takes patterns')
  const from = countOf(parameters, 'from')
  await sendEvents(call, await boundsOf(call, -1, entity), (last, options) =>
    store.stream(entity, { ...options, ...(last ? { after: last.version } : { from }) }),
  )
}

export async function countEvents(call: HttpCall): Promise<void> {
  const { store, exchange, parameters } = call
  const filter = filterOf(parameters)
  const start = resumePointOf(parameters.get('after'), 'after')
  const { head, asOf } = await boundsOf(call, seenAt(start))
  const window = { after: start === 'now' ? head : start, asOf, signal: exchange.signal }
  exchange.json(
    200,
    { count: await store.query(filter, window).count() },
    { 'tetralog-head': asOf },
  )
}

/** Returns the event at the parameter `position`. */
export async function eventOf({ store, exchange, parameters }: HttpCall): Promise<RecordedEvent> {
  const position = countOf(parameters, 'position') as number
  await exchange.session?.beforeRead(position)
  const event = await store.event(position)
  if (event === undefined) {
    const detail = `There is no event at position ${position}: it was not appended yet, or is deleted.`
    throw new HttpError(404, 'ERR_NOT_FOUND', detail, { position })
  }
  return event
}

export async function readLineage(call: HttpCall): Promise<void> {
  const { store, exchange } = call
  const { session } = contextOf(store, 'lineage')
  const { signal } = exchange
  const positionOf = ({ position }: RecordedEvent): number => position
  const { kept, edges } = await traceLineage(session, await eventOf(call), positionOf, { signal })
  // Each event is read again just before it is sent, so a slow client holds no more memory than for any other list.
  const sent = new Set<number>()
  let next = 0
  const source: PumpSource<RecordedEvent> = {
    async *read() {
      for (; next < kept.length && !exchange.isAbandoned; next++) {
        const position = kept[next] as number
        const event = sent.has(position) ? undefined : await store.event(position)
        if (event !== undefined) yield [event]
      }
    },
    bytesOf: contentBytes,
    textOf(event) {
      sent.add(event.position)
      return framed(sent.size > 1 ? ',\n' : '\n', lineOf(event), '')
    },
  }
  await pump(exchange, source, () => {
    exchange.begin(200, { 'content-type': JSON_TYPE })
    if (exchange.method !== 'HEAD') void exchange.write('{"events":[')
  })
  // An event may have been deleted meanwhile.
  const left = edges.filter((ends) => ends.every((position) => sent.has(position)))
  if (exchange.method !== 'HEAD') await exchange.write(`],"edges":${stringifyJson(left)}}\n`)
  exchange.end()
}

/** Sends the event at the parameter `position`, as soon as the server has the memory for it. */
async function sendEvent(
  call: HttpCall,
  answerOf: (event: RecordedEvent) => { headers: Record<string, string>; body: Buffer },
): Promise<void> {
  const { exchange } = call
  const begin = async (): Promise<{ needed: number } | { written: Promise<void> | undefined }> => {
    const event = await eventOf(call)
    const needed = contentBytes(event)
    if (exchange.isAbandoned || !exchange.hasRoomFor(needed)) return { needed }
    const { headers, body } = answerOf(event)
    const hasContent = 'content-type' in headers
    exchange.begin(hasContent ? 200 : 204, {
      ...headers,
      ...(hasContent && { 'content-length': body.length }),
    })
    // Written in parts, so that a large event does not time out while the client keeps reading.
    return { written: exchange.method === 'HEAD' ? undefined : exchange.write(body) }
  }
  while (!exchange.isAbandoned) {
    const step = await begin()
    if ('needed' in step) await exchange.untilRoomFor(step.needed)
    else {
      await step.written
      return exchange.end()
    }
  }
}

export async function readEvent(call: HttpCall): Promise<void> {
  const { exchange, parameters } = call
  const type = formatOf(parameters) ? CLOUD_EVENT : preferred(exchange, [JSON_TYPE, CLOUD_EVENT])
  const write = type === CLOUD_EVENT ? writeCloudEvent : lineOf
  const headers = { 'content-type': type, vary: 'accept' }
  await sendEvent(call, (event) => ({ headers, body: bytesOf([write(event), '\n']) }))
}

export const readPayload = (call: HttpCall): Promise<void> => sendEvent(call, binaryOf)

export const NAMES = { entities: 'entity', facts: 'fact', scopes: 'scope', tags: 'tag' } as const

export async function readNames(list: keyof typeof NAMES, call: HttpCall): Promise<void> {
  const { store, exchange, parameters } = call
  const prefix = parameters.get('prefix') ?? undefined
  let after = parameters.get('after') ?? undefined
  let limit = countOf(parameters, 'limit')
  await exchange.session?.beforeRead()
  const source: PumpSource<object> = {
    read: () => store[list]({ prefix, after, limit, signal: exchange.signal }).batches(),
    textOf(row) {
      after = (row as Record<string, string>)[NAMES[list]]
      if (limit !== undefined) limit--
      return stringifyJson(row)
    },
  }
  await sendItems(exchange, source, preferred(exchange, [NDJSON, JSON_TYPE]))
}
