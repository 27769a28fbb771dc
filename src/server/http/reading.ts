// Reads over HTTP: events, the stream of them, and lists of names.

import { invalidArgument } from '../../base/errors.js'
import { answering } from '../../base/loop/turn-budget.js'
import { clearInterval, setInterval, stringifyJson } from '../../base/platform.js'
import { lineageOf } from '../../features/lineage/lineage.js'
import { writeLine } from '../../features/transfer/ndjson.js'
import { positionOf } from '../../log/codec/checkpoint.js'
import { checkWindow } from '../../log/read/window.js'
import { contextOf } from '../../store.js'
import type { Checkpoint, RecordedEvent } from '../../types/index.js'
import { HttpError, httpErrorOf, stopping } from '../core/problem.js'
import { JSON_TYPE } from './describing.js'
import type { Exchange } from './exchange.js'
import { filterOf, timeOf } from './filters.js'
import { countOf, flagOf, numberOrText } from './parameters.js'
import { pump, type Source } from './pump.js'
import type { Call } from './route.js'

export const NDJSON = 'application/x-ndjson'
export const EVENT_STREAM = 'text/event-stream'

type ResumePoint = number | Checkpoint

export function wantsStream({ headers }: Exchange): boolean {
  return headers.accept?.toLowerCase().includes(EVENT_STREAM) ?? false
}

/** Returns the weight that `Accept` has for a type by its name: -1 if it is not named. */
function weightOf(accept: string, type: string): number {
  const entry = accept.split(',').find((one) => one.split(';')[0]?.trim() === type)
  return entry === undefined ? -1 : Number(/;\s*q=([\d.]+)/.exec(entry)?.[1] ?? 1)
}

/** Answers with all items of a source: one on each line, or in a JSON list for a caller that prefers that. */
async function sendItems<T>(exchange: Exchange, items: Source<T>, more?: object): Promise<void> {
  const accept = exchange.headers.accept?.toLowerCase() ?? ''
  const isList = weightOf(accept, JSON_TYPE) > Math.max(weightOf(accept, NDJSON), 0)
  let count = 0
  const textOf = (item: T): string =>
    isList ? `${count++ === 0 ? '[' : ','}\n${items.textOf(item)}` : `${items.textOf(item)}\n`
  const headers = { 'content-type': isList ? JSON_TYPE : NDJSON, vary: 'accept', ...more }
  await pump(exchange, { read: items.read, textOf }, () => exchange.begin(200, headers))
  exchange.end(isList ? `${count === 0 ? '[' : '\n'}]\n` : '')
}

function resumePointOf(text: string | null, argument: string): ResumePoint | 'now' | undefined {
  if (text === null) return undefined
  return text === 'now' ? text : checkWindow.after(numberOrText(text), argument)
}

const seenAt = (point: ResumePoint | 'now' | undefined): number =>
  point === undefined || point === 'now' || point === '' ? -1 : positionOf(point)

export async function readEvents({ store, exchange, parameters }: Call): Promise<void> {
  const filter = filterOf(parameters)
  const start = resumePointOf(parameters.get('after'), 'after')
  const before = countOf(parameters, 'before') ?? Number.POSITIVE_INFINITY
  const backwards = flagOf(parameters, 'backwards')
  let limit = countOf(parameters, 'limit')
  const time = /^-?\d+$/.test(parameters.get('asOf') ?? '') ? undefined : timeOf(parameters, 'asOf')
  const end = time === undefined ? countOf(parameters, 'asOf') : undefined
  // Backwards, `after` is a bound, which callers set beyond the log to mean its end.
  await exchange.session?.beforeRead(Math.max(end ?? -1, backwards ? -1 : seenAt(start)))
  const head = await (time === undefined ? store.head() : store.positionAt(time))
  const asOf = Math.min(end ?? head, before - 1)
  let after = start === 'now' ? head : start
  const { signal } = exchange
  const source: Source<RecordedEvent> = {
    read: () => store.query(filter, { after, asOf, limit, backwards, signal }).batches(),
    textOf(event) {
      after = event.position
      if (limit !== undefined) limit--
      return writeLine(event)
    },
  }
  await sendItems(exchange, source, { 'tetralog-head': asOf })
}

export async function followEvents(call: Call): Promise<void> {
  const { store, exchange, parameters, limits, followers } = call
  for (const name of ['before', 'asOf', 'backwards']) {
    if (parameters.has(name)) throw invalidArgument(name, 'does not go with a stream: leave it out')
  }
  const filter = filterOf(parameters)
  // A browser that comes back asks for the same address, so the header has to win.
  const resumed = resumePointOf(
    String(exchange.headers['last-event-id'] ?? '') || null,
    'Last-Event-ID',
  )
  let after = resumed ?? resumePointOf(parameters.get('after'), 'after') ?? -1
  let left = countOf(parameters, 'limit') ?? Number.POSITIVE_INFINITY
  await exchange.session?.beforeRead(seenAt(after))
  if (call.stopping.aborted) throw stopping()
  if (exchange.isAbandoned) return

  const end = new AbortController()
  const { signal } = end
  exchange.signal.addEventListener('abort', () => end.abort(null))
  let isWaiting = false
  const source: Source<RecordedEvent> = {
    async *read() {
      const start = after === 'now' ? { from: 'now' as const } : { after }
      const subscription = store.subscribe(filter, { ...start, signal })
      try {
        for await (const events of subscription.batches()) {
          // An empty id would remove the position that a browser has.
          if (events.length === 0) after = subscription.checkpoint || -1
          isWaiting = false
          yield events
          isWaiting = true
        }
      } finally {
        isWaiting = false
      }
    },
    textOf(event) {
      after = event.position
      left--
      return followers.messageOf(event, call.isLimited)
    },
    // An id without data moves the position of a browser, and is no event for it.
    textOfNone: () => `id: ${after}\n\n`,
    isDone: () => left === 0,
  }
  const heartbeat = setInterval(() => {
    if (isWaiting) void exchange.write(':\n\n')
  }, limits.heartbeatMs)
  followers.add(end)
  const done = new AbortController()
  exchange.session?.whenCutOff(limits.heartbeatMs, done.signal, () => end.abort())
  try {
    await pump(exchange, source, () => {
      const headers = { 'content-type': EVENT_STREAM, 'x-accel-buffering': 'no', vary: 'accept' }
      exchange.begin(200, { ...headers, 'cache-control': 'no-store, no-transform' })
      if (exchange.method !== 'HEAD') void exchange.write('retry: 1000\n\n')
    })
    exchange.end()
  } catch (error) {
    if (!exchange.hasBegun) throw signal.aborted ? stopping() : error
    exchange.end(signal.aborted ? '' : `event: problem\ndata: ${httpErrorOf(error, 'GET').body}\n`)
  } finally {
    followers.delete(end)
    done.abort()
    clearInterval(heartbeat)
  }
}

/** Returns the event that the path names. */
async function eventOf({ store, exchange, parameters }: Call): Promise<RecordedEvent> {
  const position = countOf(parameters, 'position') as number
  await exchange.session?.beforeRead(position)
  const event = await store.event(position)
  if (event === undefined) {
    const detail = `There is no event at position ${position}: it was not appended yet, or is deleted.`
    throw new HttpError(404, 'ERR_NOT_FOUND', detail, { position })
  }
  return event
}

export async function readLineage(call: Call): Promise<void> {
  const { store, exchange } = call
  const { session } = contextOf(store, 'lineage')
  const { events, edges } = await lineageOf(session, await eventOf(call), {
    signal: exchange.signal,
  })
  if (exchange.isAbandoned) return
  exchange.begin(200, { 'content-type': JSON_TYPE })
  if (exchange.method === 'HEAD') return exchange.end()
  await exchange.write(`{"edges":${stringifyJson(edges)},"events":[`)
  for (const [nth, event] of events.entries()) {
    await exchange.write(`${nth > 0 ? ',' : ''}\n${writeLine(event)}`)
    if (answering.isSpentSampled()) await answering.nextTurn()
  }
  exchange.end(']}\n')
}

export async function readEvent(call: Call): Promise<void> {
  const { exchange } = call
  const body = `${writeLine(await eventOf(call))}\n`
  const length = Buffer.byteLength(body)
  if (exchange.isAbandoned) return
  // In parts, so that a large event may take long while its reader goes on.
  exchange.begin(200, { 'content-type': JSON_TYPE, 'content-length': length })
  if (exchange.method !== 'HEAD') await exchange.write(body)
  exchange.end()
}

export const NAMES = { entities: 'entity', facts: 'fact', scopes: 'scope', tags: 'tag' } as const

export async function readNames(list: keyof typeof NAMES, call: Call): Promise<void> {
  const { store, exchange, parameters } = call
  const prefix = parameters.get('prefix') ?? undefined
  let after = parameters.get('after') ?? undefined
  let limit = countOf(parameters, 'limit')
  await exchange.session?.beforeRead()
  const source: Source<object> = {
    read: () => store[list]({ prefix, after, limit, signal: exchange.signal }).batches(),
    textOf(row) {
      after = (row as Record<string, string>)[NAMES[list]]
      if (limit !== undefined) limit--
      return stringifyJson(row)
    },
  }
  await sendItems(exchange, source)
}
