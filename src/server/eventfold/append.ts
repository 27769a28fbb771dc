// EventfoldDB's Append call.

import { JsonText } from '../../core/codec/json.js'
import { hasJson, knownAsJson } from '../../core/codec/unreadable.js'
import { TetralogError } from '../../core/errors/errors.js'
import type { Store } from '../../store.js'
import type { NewEvent, Receipt } from '../../types/index.js'
import { appendByIds, indexOfUnsetId } from '../core/repetition.js'
import type { GrpcExchange } from '../grpc/exchange.js'
import { ProtoWriter } from '../grpc/protobuf.js'
import { GrpcError } from '../grpc/status.js'
import { appendRequest, type EventfoldEvent, type EventfoldExpectation } from './requests.js'
import { canonicalUuid } from './uuids.js'

const MAX_TYPE_BYTES = 256
/**
 * The limit for type, metadata and payload together. The store allows more, but a program should behave the same on both
 * servers.
 */
const MAX_EVENT_BYTES = 65_462

const invalid = (message: string): GrpcError => new GrpcError('INVALID_ARGUMENT', message)

/** The checks run in EventfoldDB's order, which decides the status of a request with two faults. */
export async function append(store: Store, request: Buffer, exchange: GrpcExchange): Promise<void> {
  const { stream, expected, events } = appendRequest(request)
  const entity = canonicalUuid(stream, 'stream_id')
  if (expected === undefined) {
    throw invalid('expected_version is missing: set any, no_stream or exact.')
  }
  if (events.length === 0) throw invalid('events is empty: send at least one.')
  for (const [index, event] of events.entries()) {
    event.id = canonicalUuid(event.id, `events[${index}].event_id`)
  }
  refuseSameIds(events)
  const fault = faultOf(events)
  const receipt = await (fault === undefined
    ? appendEvents(
        store,
        events.map((event) => newEvent(entity, event)),
        // These clients read an expired stream as empty, and have no other way to say so.
        expected === 'none' ? -1 : expected,
      )
    : earlierReceipt(store, entity, expected, events, fault))

  exchange.session?.saw(receipt.lastPosition)
  const writer = new ProtoWriter()
  const start = writer.beginMessage()
  writer.uint64(1, receipt.version)
  writer.uint64(2, receipt.lastVersion)
  writer.uint64(3, receipt.position)
  writer.uint64(4, receipt.lastPosition)
  writer.endMessage(start)
  await exchange.answer(writer.take())
}

async function appendEvents(
  store: Store,
  events: NewEvent[],
  expect: EventfoldExpectation,
): Promise<Receipt> {
  const receipt = await appendByIds(store, events, { expect })
  const unset = receipt.duplicate ? await indexOfUnsetId(store, events, receipt) : -1
  if (unset < 0) return receipt
  throw invalid(
    `events[${unset}].event_id is the nil UUID, like that of another event of the stream: give each its own.`,
  )
}

function refuseSameIds(events: readonly EventfoldEvent[]): void {
  const seen = new Set<string>()
  for (const [index, { id }] of events.entries()) {
    if (seen.has(id)) {
      throw invalid(`events[${index}].event_id is that of an earlier event: give each its own.`)
    }
    seen.add(id)
  }
}

function faultOf(events: readonly EventfoldEvent[]): GrpcError | undefined {
  for (const [index, { type, metadata, payload }] of events.entries()) {
    const typeBytes = Buffer.byteLength(type)
    if (typeBytes === 0 || typeBytes > MAX_TYPE_BYTES || type.includes('\0')) {
      return invalid(
        `events[${index}].event_type must have 1 to ${MAX_TYPE_BYTES} bytes, and no NUL.`,
      )
    }
    const bytes = typeBytes + metadata.length + payload.length
    if (bytes > MAX_EVENT_BYTES) {
      return invalid(
        `events[${index}] has ${bytes} bytes in type, metadata and payload, over the limit of ${MAX_EVENT_BYTES}: store it in parts, or elsewhere.`,
      )
    }
  }
  return undefined
}

/**
 * Handles an append that contains an invalid event. EventfoldDB reports a duplicate or a wrong version before such a fault. To
 * detect those without writing anything, this appends the same ids with an expected version that no stream can reach. Unlike
 * the flag `refused`, that also reports the stream's version, as of the same moment.
 */
async function earlierReceipt(
  store: Store,
  entity: string,
  expected: EventfoldExpectation,
  events: readonly EventfoldEvent[],
  fault: GrpcError,
): Promise<Receipt> {
  try {
    const sameIds = events.map(({ id }) => ({ entity, id, fact: 'refused' }))
    return await appendByIds(store, sameIds, { expect: Number.MAX_SAFE_INTEGER })
  } catch (error) {
    if (!(error instanceof TetralogError) || error.code !== 'ERR_WRONG_EXPECTED_VERSION')
      throw fault
    const { actual } = error
    if (expected === 'any' || actual === (expected === 'none' ? -1 : expected)) throw fault
    const found = actual < 0 ? 'has no events' : `is at version ${actual}`
    const message = `ERR_WRONG_EXPECTED_VERSION: The stream ${entity} ${found}: read it, and decide again.`
    throw new GrpcError('FAILED_PRECONDITION', message)
  }
}

/** Payload and metadata keep their exact bytes. Valid JSON is marked as JSON, so that filters and other readers can use it. */
function newEvent(entity: string, { id, type, metadata, payload }: EventfoldEvent): NewEvent {
  const isJson = hasJson(payload)
  return {
    entity,
    id,
    fact: type,
    payload: isJson ? knownAsJson(payload) : unlessEmpty(payload),
    contentType: isJson ? 'application/json' : undefined,
    metadata: hasJson(metadata) ? new JsonText(metadata.toString()) : unlessEmpty(metadata),
  }
}

const unlessEmpty = (bytes: Buffer): Buffer | undefined => (bytes.length > 0 ? bytes : undefined)
