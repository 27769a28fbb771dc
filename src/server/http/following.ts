// Subscriptions over HTTP, as server-sent events.
import { invalidArgument } from '../../core/errors/errors.js'
import { clearInterval, setInterval, stringifyJson } from '../../core/loop/platform.js'
import { contentBytes } from '../../core/read/event.js'
import { MissedCheck } from '../../core/read/missed-check.js'
import { readInTurns } from '../../core/read/read-turns.js'
import { subscribeOptions } from '../../core/subscribe/options.js'
import { eventsMissed, missedIn, missedUpTo } from '../../core/subscribe/subscription.js'
import { writeCloudEvent } from '../../transfer/cloud-events.js'
import { framed, type Piece } from '../../transfer/lines.js'
import type { Filter, RecordedEvent, SubscribeOptions, Subscription } from '../../types/index.js'
import { httpErrorOf, stopping } from '../core/problem-details.js'
import { FILTERED_BODY, readObject } from './bodies.js'
import { lineFormOf } from './event-lines.js'
import { filterOf, matchOf } from './filters.js'
import { countOf, flagOf } from './parameters.js'
import { type PumpSource, pump } from './pump.js'
import { EVENT_STREAM, formatOf, resumePointOf, seenAt } from './reading.js'
import type { HttpCall } from './route.js'

/** How a subscription is written. */
interface Messages {
  /** Set if the messages cannot say that events were missed. */
  readonly missedCheck?: MissedCheck
  event(event: RecordedEvent, subscription: Subscription): Piece
  /** Follows a batch. `isEmpty` says that the position has moved without a match. */
  afterBatch(subscription: Subscription, isEmpty: boolean): string
}

/** `GET /events`, as `EventSource` reads it. */
export async function followEvents(call: HttpCall): Promise<void> {
  const { exchange, parameters, followers } = call
  for (const name of ['before', 'asOf', 'backwards']) {
    if (parameters.has(name))
      throw invalidArgument(name, 'cannot be used with a stream: leave it out')
  }
  const filter = filterOf(parameters)
  const format = formatOf(parameters)
  // A browser reconnects with the same URL, so Last-Event-ID must take precedence over `after`.
  const resumed = resumePointOf(
    String(exchange.headers['last-event-id'] ?? '') || null,
    'Last-Event-ID',
  )
  const after = resumed ?? resumePointOf(parameters.get('after'), 'after') ?? -1
  const isFromStart = after === -1 || after === ''
  const messages: Messages = {
    missedCheck: new MissedCheck(flagOf(parameters, 'partial'), isFromStart),
    event: (event) =>
      format === undefined
        ? followers.messageOf(event, call.isLimited)
        : `id: ${event.checkpoint}\ndata: ${writeCloudEvent(event)}\n\n`,
    // An id without data advances a browser's Last-Event-ID without firing an event. An empty id would clear it.
    afterBatch: (subscription, isEmpty) =>
      isEmpty ? `id: ${subscription.checkpoint || -1}\n\n` : '',
  }
  const start = after === 'now' ? { from: after } : { after }
  await follow(call, filter, start as SubscribeOptions, messages, countOf(parameters, 'limit'))
}

/** `POST /subscriptions`, which also says where batches end, whether it is live, and how many events it has missed. */
export async function followPosted(call: HttpCall): Promise<void> {
  const { match, ...start } = await readObject(
    call.exchange,
    ['match', 'from', 'after'],
    FILTERED_BODY,
  )
  subscribeOptions(start)
  const form = lineFormOf(call.exchange)
  const reported = new WeakMap<Subscription, number>()
  const newlyMissed = (subscription: Subscription, total: number): number => {
    const before = reported.get(subscription) ?? 0
    if (total > before) reported.set(subscription, total)
    return total - before
  }
  const progress = (data: object): string => `event: progress\ndata: ${stringifyJson(data)}\n\n`
  await follow(call, matchOf(match) as Filter, start as SubscribeOptions, {
    event(event, subscription) {
      const missed = newlyMissed(subscription, missedUpTo(subscription, event.position))
      const message = call.followers.messageOf(event, call.isLimited, form)
      return missed > 0 ? framed(progress({ missed }), message, '') : message
    },
    afterBatch(subscription) {
      const { checkpoint, live, missed } = subscription
      return progress({ missed: newlyMissed(subscription, missed), checkpoint, live })
    },
  })
}

async function follow(
  call: HttpCall,
  match: Filter | undefined,
  given: SubscribeOptions,
  messages: Messages,
  limit = Number.POSITIVE_INFINITY,
): Promise<void> {
  const { store, exchange, limits, followers } = call
  await exchange.session?.beforeRead(
    typeof given.from === 'number' ? given.from - 1 : seenAt(given.after),
  )
  if (call.stopping.aborted) throw stopping()
  if (exchange.isAbandoned) return

  const end = new AbortController()
  const { signal } = end
  readInTurns(signal, exchange.turns)
  exchange.signal.addEventListener('abort', () => end.abort(null))
  // When a client stalls, its subscription is dropped. A new one later resumes from `start`.
  let start = given
  let left = limit
  let subscription: Subscription
  let afterBatch = ''
  let isWaiting = false
  const source: PumpSource<RecordedEvent> = {
    async *read() {
      subscription = store.subscribe(match, { ...start, partial: true, signal })
      try {
        for await (const events of subscription.batches()) {
          if (messages.missedCheck?.refuses(missedIn(subscription), subscription.live))
            throw eventsMissed()
          isWaiting = false
          if (events.length > 0) yield events
          afterBatch = messages.afterBatch(subscription, events.length === 0)
          if (afterBatch !== '') {
            start = { after: subscription.checkpoint }
            yield []
          }
          isWaiting = true
        }
      } finally {
        isWaiting = false
      }
    },
    bytesOf: contentBytes,
    textOf(event) {
      start = { after: event.position }
      left--
      return messages.event(event, subscription)
    },
    textOfNone: () => afterBatch,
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
