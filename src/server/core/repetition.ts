// Checks whether an append that the store reports as a duplicate really has the same events. The store compares only
// their ids, facts and payloads, and under an idempotency key nothing.

import { jsonLine } from '../../core/addon/binding.js'
import { PAYLOAD_KIND } from '../../core/addon/layouts.js'
import { isSamePayload, runSteps, sentEventOf } from '../../core/append/repeated-payload.js'
import { comparerOf } from '../../core/append/repeats.js'
import { isEnvelopeType } from '../../core/codec/envelope-type.js'
import { JsonText } from '../../core/codec/json.js'
import { NIL_UUID, uuidFrom } from '../../core/codec/uuid.js'
import { TetralogError } from '../../core/errors/errors.js'
import { storedBytes, storedFields } from '../../core/read/event.js'
import { programSchemas } from '../../schemas/payloads/payload-schemas.js'
import { contextOf, type Store } from '../../store.js'
import { withoutSpaces } from '../../transfer/json-text.js'
import type { AppendOptions, Bytes, NewEvent, Receipt, RecordedEvent } from '../../types/index.js'
import { outputsOf } from './schema-outputs.js'

/** What typed languages send for an id that is not set: the nil UUID, or the number 0. */
const ZERO_IDS: readonly unknown[] = [NIL_UUID, uuidFrom('0')]

/** Appends as KurrentDB and EventfoldDB do, for which the ids alone make an append a duplicate. */
export async function appendByIds(
  store: Store,
  events: readonly NewEvent[],
  options: AppendOptions,
): Promise<Receipt> {
  try {
    return await store.append(events, options)
  } catch (error) {
    const first = firstReceiptIn(error)
    if (first === undefined) throw error
    const { durability } = contextOf(store, 'append').queue
    return durability?.appliesToAppend(options) ? durability.after(() => first) : first
  }
}

/** Returns the receipt of the earlier append, if an error says that it has the same ids but other content. */
export const firstReceiptIn = (error: unknown): Receipt | undefined =>
  error instanceof TetralogError && error.code === 'ERR_ID_CONFLICT' ? error.receipt : undefined

/**
 * Finds an event whose id was probably never set, and which made the store mistake a new append for a duplicate. Returns its
 * index, or -1.
 */
export async function indexOfUnsetId(
  store: Store,
  events: readonly NewEvent[],
  duplicate: Receipt,
): Promise<number> {
  const index = events.findIndex(({ id }) => ZERO_IDS.includes(id))
  return index < 0 || (await isRepetition(store, events, duplicate)) ? -1 : index
}

/**
 * Compares events with the stored ones that a receipt names. Deleted or redacted content cannot be compared, and counts as
 * equal.
 */
export async function isRepetition(
  store: Store,
  events: readonly NewEvent[],
  { position, lastPosition, count, versions, deleted }: Receipt,
): Promise<boolean> {
  if (count !== events.length) return false
  const entities = new Set(events.map(({ entity }) => entity))
  if (deleted && [...versions.keys()].some((entity) => !entities.has(entity))) return false
  const { queue, session } = contextOf(store, 'append')
  const schemas = programSchemas(queue)
  const outputs = schemas ? await outputsOf(schemas, events, session.turns) : undefined
  const comparer = comparerOf(session, schemas)
  const isRetry = (nth: number, stored: RecordedEvent) => {
    const given = events[nth] as NewEvent
    const isConverted = schemas !== undefined || Boolean(comparer.renames?.size)
    if (!isConverted || [given, stored].some(({ contentType }) => isEnvelopeType(contentType)))
      return false
    if ((given.contentType ?? stored.contentType) !== stored.contentType) return false
    const sent = sentEventOf(given, outputs ? outputs[nth] : given.payload)
    return runSteps(isSamePayload(sent, stored, comparer))
  }
  for await (const stored of store.all({ from: position, asOf: lastPosition })) {
    const nth = stored.position - position
    const given = events[nth] as NewEvent
    if (!hasSameFields(given, stored)) return false
    if (!stored.redacted && !hasSameBytes(given, stored) && !(await isRetry(nth, stored)))
      return false
  }
  return true
}

function hasSameBytes(given: NewEvent, stored: RecordedEvent): boolean {
  const { kind, payload } = storedFields(stored)
  return (
    (given.contentType === undefined
      ? kind === kindOfValue(given.payload)
      : given.contentType === stored.contentType) && isSameValue(given.payload, payload)
  )
}

/** Compares everything but the payload. */
function hasSameFields(given: NewEvent, stored: RecordedEvent): boolean {
  const tags = new Set(given.tags)
  return (
    given.entity === stored.entity &&
    given.fact === stored.fact &&
    (given.scope ?? '') === stored.scope &&
    (given.clock === undefined || isSameValue(given.clock, stored.clock)) &&
    (stored.redacted || tags.size === stored.tags.length) &&
    stored.tags.every((tag) => tags.has(tag)) &&
    (stored.redacted || isSameValue(given.metadata, storedBytes(stored).metadata))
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
  return line !== null && withoutSpaces(line) === withoutSpaces(given.rawJSON)
}
