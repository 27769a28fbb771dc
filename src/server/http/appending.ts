// Appends over HTTP. Nothing is kept for an Idempotency-Key but the ids of its events, which are derived from it. So a
// repetition is known at any age and in any process, and is compared with the stored events.

import { invalidArgument } from '../../base/errors.js'
import { demand } from '../../base/permissions.js'
import { stringifyJson } from '../../base/platform.js'
import { appendOnce } from '../../log/append/idempotency.js'
import { APPENDING_RESERVED, isReserved } from '../../log/append/reserved.js'
import type { Store } from '../../store.js'
import { contextOf } from '../../store.js'
import type { AppendOptions, NewEvent, Receipt } from '../../types/index.js'
import { HttpError } from '../core/problem.js'
import { indexOfUnsetId, isRepetition } from '../core/repetition.js'
import { readPosted } from './bodies.js'
import { refuseCostlyConditions } from './conditions.js'
import { numberOrText } from './parameters.js'
import type { Call } from './route.js'

const KEY = 'Idempotency-Key'
export const MAX_KEY_LENGTH = 255

export async function appendEvents({
  store,
  exchange,
  parameters,
  metrics,
  right,
}: Call): Promise<void> {
  const key = keyOf(exchange.headers['idempotency-key'])
  const { events, expect, unless } = await readPosted(await exchange.body())
  if (events.some((event) => isReserved(event?.entity))) demand(right, 'admin', APPENDING_RESERVED)
  const inQuery = parameters.get('expect')
  if (inQuery !== null && expect !== undefined) {
    throw invalidArgument('expect', 'is given in the address and in the body: leave one out')
  }
  if (unless !== undefined) await refuseCostlyConditions(store, unless)
  const options = { expect: inQuery === null ? expect : numberOrText(inQuery), unless }
  const receipt = await (key === undefined
    ? store.append(events, options as AppendOptions)
    : appendWithKey(store, key, events, options))
  exchange.session?.saw(receipt.lastPosition)
  if (receipt.duplicate && key === undefined) await refuseUnsetId(store, events, receipt)
  if (receipt.duplicate || receipt.count === 0) return exchange.json(200, receipt)
  metrics.appended += receipt.count
  // Relative, so that it holds where a proxy serves the store below a path.
  exchange.json(201, receipt, { location: `events/${receipt.position}` })
}

function keyOf(header: string | string[] | undefined): string | undefined {
  if (header === undefined) return undefined
  const key = String(header).replace(/^"(.*)"$/, '$1')
  if (key.length > 0 && key.length <= MAX_KEY_LENGTH) return key
  throw invalidArgument(KEY, `must have 1 to ${MAX_KEY_LENGTH} characters, like a UUID`)
}

async function refuseUnsetId(
  store: Store,
  events: readonly NewEvent[],
  duplicate: Receipt,
): Promise<void> {
  const index = await indexOfUnsetId(store, events, duplicate)
  if (index < 0) return
  const argument = `events[${index}].id`
  const detail = `${argument} is zero, like that of another event of its entity: give each event its own id, or none.`
  throw new HttpError(409, 'ERR_ID_CONFLICT', detail, { argument, index })
}

async function appendWithKey(
  store: Store,
  key: string,
  events: readonly NewEvent[],
  options: object,
): Promise<Receipt> {
  const index = events.findIndex(({ id }) => id !== undefined)
  if (index >= 0) {
    const problem = `does not go with an ${KEY}, of which the ids are made: leave one of them out`
    throw invalidArgument(`events[${index}].id`, problem)
  }
  const idempotencyKey = Buffer.from(stringifyJson(['request', key]))
  const receipt = await appendOnce(contextOf(store, 'append'), idempotencyKey, events, options)
  if (!receipt.duplicate || (await isRepetition(store, events, receipt))) return receipt
  const { position } = receipt
  const detail = `This ${KEY} was used for other events, which are at position ${position}: use a new key for each append.`
  throw new HttpError(422, 'ERR_KEY_REUSED', detail, { position })
}
