// Appends over HTTP. Nothing is kept for an Idempotency-Key but the ids of its events, which are derived from it. So a
// repetition is known at any age and in any process, and is compared with the stored events.
import { appendOnce } from '../../append/once.js'
import { invalidArgument } from '../../engine/errors.js'
import { PAYLOAD_KIND } from '../../engine/layouts.js'
import { partsOf } from '../../event-log.js'
import { stringifyJson } from '../../platform.js'
import { storedFields } from '../../read/event.js'
import type { Store } from '../../store.js'
import { jsonLine } from '../../transfer/format.js'
import { inOneLine } from '../../transfer/json-text.js'
import type { AppendOptions, Bytes, NewEvent, Receipt, RecordedEvent } from '../../types.js'
import { JsonText } from '../../values/json.js'
import { readPosted } from './bodies.js'
import { numberOrText } from './parameters.js'
import { Refusal } from './problem.js'
import type { Call } from './route.js'

const KEY = 'Idempotency-Key'
export const MAX_KEY_LENGTH = 255

export async function appendEvents({ store, exchange, parameters, metrics }: Call): Promise<void> {
  const key = keyOf(exchange.headers['idempotency-key'])
  const { events, expect, unless } = await readPosted(await exchange.body())
  const inQuery = parameters.get('expect')
  if (inQuery !== null && expect !== undefined) {
    throw invalidArgument('expect', 'is given in the address and in the body: leave one out')
  }
  const options = { expect: inQuery === null ? expect : numberOrText(inQuery), unless }
  const receipt = await (key === undefined
    ? store.append(events, options as AppendOptions)
    : appendWithKey(store, key, events, options))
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
  const purpose = Buffer.from(stringifyJson(['request', key]))
  const receipt = await appendOnce(partsOf(store, 'append'), purpose, events, options)
  if (!receipt.duplicate || (await isRepetition(store, events, receipt))) return receipt
  const { position } = receipt
  const detail = `This ${KEY} was used for other events, which stand at position ${position}: use a new key for each append.`
  throw new Refusal(422, 'ERR_KEY_REUSED', detail, { position })
}

/** What was deleted or redacted since cannot be compared, and counts as the same. */
async function isRepetition(
  store: Store,
  events: readonly NewEvent[],
  { position, lastPosition, count, versions, deleted }: Receipt,
): Promise<boolean> {
  if (count !== events.length) return false
  const entities = new Set(events.map(({ entity }) => entity))
  if (deleted && [...versions.keys()].some((entity) => !entities.has(entity))) return false
  for await (const stored of store.all({ from: position, asOf: lastPosition })) {
    if (!isSame(events[stored.position - position] as NewEvent, stored)) return false
  }
  return true
}

function isSame(given: NewEvent, stored: RecordedEvent): boolean {
  const tags = new Set(given.tags)
  const { kind, payload, metadata } = storedFields(stored)
  const isSameContent = (): boolean =>
    (given.contentType === undefined
      ? kind === kindOfValue(given.payload)
      : given.contentType === stored.contentType) &&
    isSameValue(given.payload, payload) &&
    isSameValue(given.metadata, metadata)
  return (
    given.entity === stored.entity &&
    given.fact === stored.fact &&
    (given.scope ?? '') === stored.scope &&
    (given.clock === undefined || isSameValue(given.clock, stored.clock)) &&
    tags.size === stored.tags.length &&
    stored.tags.every((tag) => tags.has(tag)) &&
    (stored.redacted || isSameContent())
  )
}

function kindOfValue(value: unknown): number {
  if (value === undefined) return PAYLOAD_KIND.none
  if (value instanceof JsonText) return PAYLOAD_KIND.json
  return typeof value === 'string' ? PAYLOAD_KIND.text : PAYLOAD_KIND.bytes
}

function isSameValue(given: unknown, stored: Bytes): boolean {
  const bytes = Buffer.from(stored.buffer, stored.byteOffset, stored.length)
  if (!(given instanceof JsonText)) return bytes.equals(Buffer.from((given ?? '') as string))
  const line = jsonLine(stored)
  return line !== undefined && withoutSpaces(line) === withoutSpaces(given.rawJSON)
}

const withoutSpaces = (json: string): string => inOneLine(`${json}\n`)
