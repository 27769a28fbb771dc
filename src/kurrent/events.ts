// Converts between KurrentDB's events and the store's. Data and metadata keep their bytes.

import { PAYLOAD_KIND } from '../core/addon/layouts.js'
import { JsonText } from '../core/codec/json.js'
import { BYTES_TYPE, DECLARED_JSON, JSON_TYPE, kindOf } from '../core/codec/payload.js'
import { hasJson, knownAsJson } from '../core/codec/unreadable.js'
import { uuidFrom } from '../core/codec/uuid.js'
import { bareEvent, storedBytes } from '../core/read/event.js'
import { nsOfClock } from '../core/validate/clock.js'
import { NO_BYTES } from '../server/grpc/protobuf.js'
import { GrpcError } from '../server/grpc/status.js'
import { renamedPayload } from '../transfer/served-payload.js'
import type { NewEvent, RecordedEvent } from '../types/index.js'
import type { ProposedEvent } from './messages/proposed-event.js'
import { commitOf, END, type EventRecord, propertyOf, textOf, uuidOf } from './messages/shared.js'
import { baseOf, isMetastream, LINK_TYPE, TOMBSTONE_TYPE } from './names.js'

export const NS_PER_TICK = 100n

export const asBuffer = (bytes: Uint8Array): Buffer =>
  Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)

/** Data may be labelled as JSON although it is not. The Python client uses that label by default. */
export function contentTypeOf(data: Uint8Array, isCalledJson: boolean): string {
  if (!isCalledJson) return BYTES_TYPE
  if (!hasJson(data)) return DECLARED_JSON
  knownAsJson(data)
  return JSON_TYPE
}

export function newEventOf(entity: string, proposed: ProposedEvent): NewEvent {
  const fact = propertyOf(proposed, 'type')
  const contentType = propertyOf(proposed, 'content-type')
  if (fact === undefined || contentType === undefined) {
    throw new GrpcError('INVALID_ARGUMENT', "An event lacks 'type' or 'content-type': set both.", {
      exception: 'missing-required-metadata-property',
      'required-metadata-properties': 'type,content-type',
    })
  }
  const { id, data = NO_BYTES, metadata = NO_BYTES } = proposed
  const event = {
    entity,
    fact,
    id: textOf(id),
    payload: data,
    contentType: contentTypeOf(data, contentType === JSON_TYPE),
  }
  // A key without a value would make the store check for unknown keys.
  if (metadata.length === 0) return event
  return Object.assign(event, {
    metadata: hasJson(metadata) ? new JsonText(asBuffer(metadata).toString()) : metadata,
  })
}

export const isTombstone = (event: Pick<RecordedEvent, 'entity' | 'fact'>): boolean =>
  event.fact === TOMBSTONE_TYPE && isMetastream(event.entity)

/** A tombstone is stored in the metastream, and shown as the last event of its stream. */
export const streamOf = (event: RecordedEvent): string =>
  isTombstone(event) ? baseOf(event.entity) : event.entity

/** The time that clients see as `created`, in nanoseconds since 1970. */
export function createdNs(event: RecordedEvent): bigint {
  const bytes = event.clock
  return bytes.length === 8 ? nsOfClock(bytes) : BigInt(event.recordedAtUs) * 1000n
}

const propertiesOf = (
  event: RecordedEvent,
  type: string,
  isCalledJson: boolean,
): EventRecord['properties'] => [
  { key: 'type', value: type },
  { key: 'content-type', value: isCalledJson ? JSON_TYPE : BYTES_TYPE },
  { key: 'created', value: String(createdNs(event) / NS_PER_TICK) },
]

export function recordOf(given: RecordedEvent, hasStructuredIds: boolean): EventRecord {
  const event = bareEvent(given)
  const { payload, metadata } = storedBytes(event)
  const { contentType, entity, fact } = event
  const isLast = isTombstone({ entity, fact })
  const isCalledJson =
    contentType === DECLARED_JSON ||
    (payload.length > 0 && kindOf(contentType) === PAYLOAD_KIND.json)
  const commit = commitOf(event.position)
  return {
    id: uuidOf(event.id, hasStructuredIds),
    stream: isLast ? streamOf(event) : entity,
    revision: isLast ? END : event.version,
    prepare: commit,
    commit,
    properties: propertiesOf(event, fact, isCalledJson),
    metadata,
    data: renamedPayload(event) ?? payload,
  }
}

/** The record that a computed stream shows in place of an event, such as a link. */
export interface Entry {
  readonly type: string
  readonly data: Uint8Array
}

export const linkTo = (revision: number, stream: string): Entry => ({
  type: LINK_TYPE,
  data: Buffer.from(`${revision}@${stream}`),
})

/** Builds the record that a computed stream shows at a revision. `cause` is the stored event that it is derived from. */
export function computedRecordOf(
  cause: RecordedEvent,
  { type, data }: Entry,
  stream: string,
  revision: number,
  hasStructuredIds: boolean,
): EventRecord {
  const { id, position } = cause
  const commit = commitOf(position)
  return {
    // Acks name the link's id, so it must be unique even if events of two streams share an id.
    id: uuidOf(uuidFrom(`${id}@${position}`), hasStructuredIds),
    stream,
    revision,
    prepare: commit,
    commit,
    properties: propertiesOf(cause, type, false),
    metadata: Buffer.from(`{"$causedBy":"${id}"}`),
    data,
  }
}
