// Appends over HTTP. An Idempotency-Key needs no storage of its own, because the ids of the events are derived from it. A retry
// is therefore recognised after any time and by any server, and is compared with the stored events.

import { appendOnce } from '../../core/append/idempotency.js'
import { APPENDING_RESERVED, isReserved } from '../../core/append/reserved.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { stringifyJson } from '../../core/loop/platform.js'
import { demand } from '../../core/permissions.js'
import { readAppended } from '../../core/read/by-position.js'
import { SMALL_CALL_BYTES } from '../../remote/rpc/memory-budget.js'
import type { Store } from '../../store.js'
import { contextOf } from '../../store.js'
import type { AppendOptions, NewEvent, Receipt } from '../../types/index.js'
import { HttpError } from '../core/problem-details.js'
import { isRepetition } from '../core/repetition.js'
import { type AppendBody, readPosted } from './bodies.js'
import { appendBySource, hasCloudEvents, readCloudEvents } from './cloud-events.js'
import { admittedConditions } from './conditions.js'
import { asFailedPrecondition, etagAfter, expectedByHeaders } from './entity-tags.js'
import { lineWriterOf } from './event-lines.js'
import { gathered } from './gathering.js'
import { guardedAppender } from './guards.js'
import { numberOrText, prefers } from './parameters.js'
import type { HttpCall } from './route.js'

const KEY = 'Idempotency-Key'
export const MAX_KEY_LENGTH = 255
const MAX_LINES = 64

export async function appendEvents(call: HttpCall): Promise<void> {
  const { store, exchange, parameters } = call
  const key = keyOf(exchange.headers['idempotency-key'])
  const incoming = hasCloudEvents(exchange) ? await readCloudEvents(exchange) : undefined
  const body: AppendBody = incoming
    ? { events: incoming.map(({ event }) => event) }
    : await readPosted(exchange)
  const { events, unless } = await admitAppend(call, body)
  const inQuery = parameters.get('expect')
  const inHeaders = expectedByHeaders(exchange.headers, events)
  const [expect, second] = [
    body.expect,
    inHeaders,
    inQuery === null ? undefined : numberOrText(inQuery),
  ].filter((one) => one !== undefined)
  if (second !== undefined)
    throw invalidArgument(
      'expect',
      'is set twice: set it in only one of the URL, the body and a header',
    )
  const options = { expect, unless, durability: body.durability } as AppendOptions
  try {
    const append = () =>
      key === undefined
        ? (guardedAppender(call)?.queue.append(events, options) ?? store.append(events, options))
        : appendWithKey(store, key, events, options)
    const receipt = await (incoming ? appendBySource(store, incoming, options, append) : append())
    await sendReceipt(call, receipt, '')
  } catch (error) {
    throw inHeaders === undefined ? error : asFailedPrecondition(error)
  }
}

/** Prepares an append for the store. Refuses what the store would accept but this caller may not do. */
export async function admitAppend(call: HttpCall, body: AppendBody): Promise<AppendBody> {
  const { events, expect, unless } = body
  if (events.some((event) => isReserved(event?.entity)))
    demand(call.right, 'admin', APPENDING_RESERVED)
  const { queue } = contextOf(call.store, 'append')
  // A repeated append without events returns the first receipt before its options are validated.
  if (events.length === 0) await queue.pack([], { expect, unless })
  const admitted =
    unless === undefined ? body : { ...body, unless: await admittedConditions(call, unless) }
  await gathered(queue)
  return admitted
}

/**
 * `root` is the relative path from the route to the root, so that Location stays valid behind a proxy that adds a path prefix.
 */
export async function sendReceipt(call: HttpCall, receipt: Receipt, root: string): Promise<void> {
  const { exchange, metrics } = call
  exchange.session?.saw(receipt.lastPosition)
  if (receipt.duplicate || receipt.count === 0)
    return exchange.json(200, receipt, etagAfter(receipt))
  metrics.appended += receipt.count
  const lines = prefers(exchange.headers, 'lines') ? await linesOf(call, receipt) : undefined
  exchange.json(201, lines ? { ...receipt, lines } : receipt, {
    location: `${root}events/${receipt.position}`,
    ...etagAfter(receipt),
  })
}

/** Reads the events of a short append back, which saves its caller a request. Returns undefined unless it has them all. */
async function linesOf(
  { store, exchange }: HttpCall,
  receipt: Receipt,
): Promise<string[] | undefined> {
  // This bounds the size of the events, before they are read.
  const isShort = exchange.bodyBytes <= SMALL_CALL_BYTES && receipt.count <= MAX_LINES
  if (!isShort) return undefined
  try {
    const events = await readAppended(contextOf(store, 'append').session, receipt, false)
    return events.every((event) => event !== undefined)
      ? events.map(lineWriterOf(exchange))
      : undefined
  } catch {
    // The append has succeeded, so its caller must get the receipt. A read of its own reports this error.
    return undefined
  }
}

function keyOf(header: string | string[] | undefined): string | undefined {
  if (header === undefined) return undefined
  const key = String(header).replace(/^"(.*)"$/, '$1')
  if (key.length > 0 && key.length <= MAX_KEY_LENGTH) return key
  throw invalidArgument(KEY, `must have 1 to ${MAX_KEY_LENGTH} characters, like a UUID`)
}

async function appendWithKey(
  store: Store,
  key: string,
  events: readonly NewEvent[],
  options: object,
): Promise<Receipt> {
  const index = events.findIndex(({ id }) => id !== undefined)
  if (index >= 0) {
    const problem = `cannot be combined with an ${KEY}, from which the ids are derived: leave one of them out`
    throw invalidArgument(`events[${index}].id`, problem)
  }
  const idempotencyKey = Buffer.from(stringifyJson(['request', key]))
  const receipt = await appendOnce(contextOf(store, 'append'), idempotencyKey, events, options)
  if (!receipt.duplicate || (await isRepetition(store, events, receipt))) return receipt
  const { position } = receipt
  const detail = `This ${KEY} was used for other events, which are at position ${position}: use a new key for each append.`
  throw new HttpError(422, 'ERR_KEY_REUSED', detail, { position })
}
