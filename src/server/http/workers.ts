// Pull consumers over HTTP: workers lease events, append their effects, and settle.

import { withFormerPaths } from '../../consumers/due.js'
import { EventDelivery } from '../../consumers/handler/delivery.js'
import { SETTLE } from '../../consumers/pull/calls.js'
import { type LeasedEvents, passOnEvents } from '../../consumers/pull/leased-events.js'
import { PULL_OPTIONS, SETTLEMENT_LISTS } from '../../consumers/pull/options.js'
import { generationOf } from '../../consumers/run/start.js'
import { readRecord } from '../../consumers/state/records.js'
import { hasCode } from '../../core/errors/errors.js'
import { offAbort, onAbort } from '../../core/loop/abort.js'
import { contentBytes } from '../../core/read/event.js'
import { SMALL_CALL_BYTES } from '../../remote/rpc/memory-budget.js'
import { contextOf } from '../../store.js'
import type { AppendOptions, Filter, Lease, PullOptions, Settlement } from '../../types/index.js'
import { stopping } from '../core/problem-details.js'
import { admitAppend, sendReceipt } from './appending.js'
import { LISTS_BODY_BYTES, readObject, readPosted } from './bodies.js'
import { consumerOf, noConsumer, sendInfo } from './consumers.js'
import { lineWriterOf } from './event-lines.js'
import type { HttpExchange } from './exchange.js'
import { matchOf } from './filters.js'
import { pump } from './pump.js'
import { eventOf } from './reading.js'
import type { HttpCall } from './route.js'

const BODY = { limit: LISTS_BODY_BYTES, allowsNull: true }

export async function createConsumer(call: HttpCall): Promise<void> {
  const { store, exchange, parameters } = call
  const { match, due, ...rest } = await readObject(exchange, ['match', ...PULL_OPTIONS], BODY)
  const name = parameters.get('name') as string
  const options = { ...rest, due: withFormerPaths(due) }
  await store.consumers.create(name, matchOf(match) as Filter, options as PullOptions)
  sendInfo(exchange, 200, await consumerOf(call))
}

/** Turns the error for an unknown consumer into a 404. Checking the name first would cost every call a round trip. */
async function refuse(call: HttpCall, error: unknown): Promise<never> {
  const name = call.parameters.get('name') as string
  if (
    hasCode(error, 'ERR_INVALID_ARGUMENT') &&
    (await call.store.consumers.get(name)) === undefined
  )
    throw noConsumer(name, 'create it first, with consumers.create() or PUT /consumers/{name}')
  throw error
}

export async function receiveEvents(call: HttpCall): Promise<void> {
  const { store, exchange, parameters } = call
  const name = parameters.get('name') as string
  const options = await readObject(exchange, ['limit', 'waitMs', 'worker'], { allowsNull: true })
  await untilOver(call, (signal) =>
    passOnEvents(contextOf(store, 'receive'), name, { ...options, signal }, (events) =>
      sendLeases(exchange, events),
    ),
  ).catch((error) => refuse(call, error))
  if (!exchange.hasBegun) exchange.json(200, [])
}

/** Sends leased events at the worker's pace. Returns false, and sends nothing, if they were all deleted. */
async function sendLeases(exchange: HttpExchange, events: LeasedEvents): Promise<boolean> {
  const { signal } = exchange
  const headers = { 'content-type': 'application/json' }
  exchange.session?.saw(Math.max(...events.left.keys()))
  const writeLine = lineWriterOf(exchange)
  let count = 0
  const textOf = (one: Lease): string => {
    const text = `{"event":${writeLine(one.event)},"attempt":${one.attempt},"lease":"${one.lease}"}`
    events.take(one)
    return (count++ === 0 ? '[' : ',') + text
  }
  const few = await events
    .first(SMALL_CALL_BYTES, signal)
    .then(({ leases, fits }) => fits && leases)
  if (exchange.isAbandoned) return true
  if (few) {
    if (few.length > 0) exchange.send(200, `${few.map(textOf).join('')}]\n`, headers)
    return few.length > 0
  }
  await pump(
    exchange,
    { read: () => events.read(signal), bytesOf: ({ event }) => contentBytes(event), textOf },
    () => exchange.begin(200, headers),
  )
  exchange.end(count === 0 ? '[]\n' : ']\n')
  return true
}

/** Runs a long poll, which ends when its client leaves or the server stops. */
async function untilOver<T>(call: HttpCall, poll: (signal: AbortSignal) => Promise<T>): Promise<T> {
  const signals = [call.exchange.signal, call.stopping]
  if (signals.some(({ aborted }) => aborted)) throw stopping()
  const over = new AbortController()
  const end = (): void => over.abort()
  for (const signal of signals) onAbort(signal, end)
  try {
    return await poll(over.signal)
  } catch (error) {
    throw over.signal.aborted ? stopping() : error
  } finally {
    for (const signal of signals) offAbort(signal, end)
  }
}

export async function settleEvents(call: HttpCall): Promise<void> {
  const { store, exchange, parameters } = call
  const settlement = await readObject(exchange, [...SETTLEMENT_LISTS, 'error', 'retryAt'], BODY)
  const result = await store.consumers
    .settle(parameters.get('name') as string, settlement as Settlement)
    .catch((error) => refuse(call, error))
  exchange.json(200, result)
}

/** Appends as a handler of `consume()` does, so an effect is stored once whichever kind of worker repeats the event. */
export async function appendEffects(call: HttpCall): Promise<void> {
  const { store, exchange, parameters } = call
  const body = await admitAppend(call, await readPosted(exchange))
  const cause = await eventOf(call)
  const name = parameters.get('name') as string
  const context = contextOf(store, 'append')
  const record = await readRecord(context.state, name)
  if (record === undefined) throw noConsumer(name)
  const generation = await generationOf(contextOf(store, 'consumers').session, name)
  const failedUpTo = async () =>
    record.pull === undefined
      ? -1
      : ((await context.writer.call(SETTLE, { name, entries: [], about: cause.position }))
          .failedUpTo ?? -1)
  const { append } = new EventDelivery(
    { context, name, generation, lineage: false },
    cause,
    1,
    failedUpTo,
  )
  const { events, ...options } = body
  const receipt = await append(events, {
    ...(options as AppendOptions),
    step: parameters.get('step') ?? '',
  })
  sendReceipt(call, receipt, '../../')
}
