// The messages that several of KurrentDB's services use. Fields that Tetralog neither reads nor writes are left out.

import { readUuid, writeUuid } from '../../core/codec/uuid.js'
import type { ProtoWriter } from '../../server/grpc/protobuf.js'
import {
  bytes,
  entryOf,
  flag,
  int,
  int64,
  mapped,
  message,
  string,
  type Type,
  uint,
  type ValueOf,
} from '../../server/grpc/schema.js'

/** The store's limit for one append. */
export const MAX_EVENTS = 65_536
/** For lists that only the server writes. */
export const ANY_NUMBER = Number.POSITIVE_INFINITY

/** Represents 2^63 − 1 and above: the end of a stream, and the revision of a tombstone. */
export const END = Number.MAX_SAFE_INTEGER
export const INT64_MAX = 2n ** 63n - 1n

const Revision: Type<number> = {
  read: uint.read,
  write: (writer, field, value) =>
    value === END ? writer.int64(field, INT64_MAX) : writer.uint64(field, value),
}

export const StructuredUuid = message({ high: [1, int64], low: [2, int64] })
export const Uuid = message({ structured: [1, StructuredUuid], text: [2, string] })
export type Uuid = ValueOf<typeof Uuid>

export const UuidOption = message({ structured: [1, flag], text: [2, flag] })

const halves = Buffer.alloc(16)

/** Returns an id as text, which is empty if there is none. It is not validated. */
export function textOf({ structured, text = '' }: Uuid = {}): string {
  if (structured === undefined) return text.toLowerCase()
  halves.writeBigInt64BE(structured.high ?? 0n, 0)
  halves.writeBigInt64BE(structured.low ?? 0n, 8)
  return readUuid(halves, 0)
}

export function uuidOf(text: string, isStructured: boolean): Uuid {
  if (!isStructured) return { text }
  writeUuid(halves, 0, text, 'id')
  return { structured: { high: halves.readBigInt64BE(0), low: halves.readBigInt64BE(8) } }
}

export const StreamName = mapped(
  message({ name: [3, string] }),
  ({ name = '' }) => name,
  (name) => ({ name }),
)

export const Position = message({ commit: [1, uint], prepare: [2, uint] })
export type Position = ValueOf<typeof Position>

/** Clients see the store's position plus 1, so that 0 is before every event. */
export const commitOf = (position: number): number => position + 1
export const positionOf = (position: number): Position => ({
  commit: commitOf(position),
  prepare: commitOf(position),
})

/** A timestamp or a duration, in milliseconds. */
export const Milliseconds = mapped(
  message({ seconds: [1, int], nanos: [2, int] }),
  ({ seconds = 0, nanos = 0 }) => seconds * 1000 + nanos / 1e6,
  (ms) => ({ seconds: Math.floor(ms / 1000), nanos: Math.floor((ms % 1000) * 1e6) }),
)

/** google.rpc.Status, with one detail. */
export const StatusMessage = message({
  code: [1, uint],
  message: [2, string],
  detail: [3, message({ typeUrl: [1, string], value: [2, bytes] })],
})
export type StatusMessage = ValueOf<typeof StatusMessage>

/** An entry of an event's system metadata: its type, content type or time. */
export const Property = entryOf(string)
export const MAX_PROPERTIES = 64

/** Returns the value of a property. If the name occurs more than once, the last value wins. */
export function propertyOf(
  { properties = [] }: Pick<EventRecord, 'properties'>,
  name: string,
): string | undefined {
  let found: string | undefined
  for (const { key, value } of properties) if (key === name) found = value
  return found
}

const EventRecord = message({
  id: [1, Uuid],
  stream: [2, StreamName],
  revision: [3, Revision],
  prepare: [4, uint],
  commit: [5, uint],
  properties: [6, Property, MAX_PROPERTIES],
  metadata: [7, bytes],
  data: [8, bytes],
})
export type EventRecord = ValueOf<typeof EventRecord>

/** The usual length of a message with an event. */
export const EVENT_BYTES = 400

/** `retryCount` is only for groups. */
const ResolvedFields = message({
  event: [1, EventRecord],
  link: [2, EventRecord],
  commit: [3, uint],
  retryCount: [5, uint],
})
export type ResolvedEvent = ValueOf<typeof ResolvedFields>

/** A hand-written encoder for the same fields. It is faster than the table, and reads consist mostly of these messages. */
export const ResolvedEvent: Type<ResolvedEvent> = {
  read: ResolvedFields.read,
  write(writer, field, { event, link, commit, retryCount }) {
    const start = writer.beginField(field, EVENT_BYTES)
    if (event !== undefined) writeRecord(writer, 1, event)
    if (link !== undefined) writeRecord(writer, 2, link)
    if (commit !== undefined) writer.uint64(3, commit)
    if (retryCount !== undefined) writer.uint64(5, retryCount)
    writer.endField(start, EVENT_BYTES)
  },
}

function writeRecord(writer: ProtoWriter, field: number, record: EventRecord): void {
  const start = writer.beginField(field, EVENT_BYTES)
  if (record.id?.text === undefined) Uuid.write(writer, 1, record.id ?? {})
  else writeWrapped(writer, 1, 2, record.id.text)
  writeWrapped(writer, 2, 3, record.stream ?? '')
  Revision.write(writer, 3, record.revision ?? 0)
  writer.uint64(4, record.prepare ?? 0)
  writer.uint64(5, record.commit ?? 0)
  for (const { key = '', value = '' } of record.properties ?? []) {
    const entry = writer.beginField(6)
    writer.text(1, key)
    writer.text(2, value)
    writer.endField(entry)
  }
  if (record.metadata?.length) writer.bytes(7, record.metadata)
  if (record.data?.length) writer.bytes(8, record.data)
  writer.endField(start, EVENT_BYTES)
}

/** Writes a message whose only field is a string. */
function writeWrapped(writer: ProtoWriter, field: number, inner: number, text: string): void {
  const start = writer.beginField(field)
  writer.text(inner, text)
  writer.endField(start)
}

const Expression = message({ regex: [1, string], prefixes: [2, string, 1024] })

export const FilterOptions = message({
  stream: [1, Expression],
  type: [2, Expression],
  window: [3, uint],
  checkpointMultiplier: [5, uint],
})
export type FilterOptions = ValueOf<typeof FilterOptions>

export const InStream = message({
  name: [1, StreamName],
  revision: [2, uint],
  start: [3, flag],
  end: [4, flag],
})

/** `filter` is only for groups. */
export const InAll = message({
  position: [1, Position],
  start: [2, flag],
  end: [3, flag],
  filter: [4, FilterOptions],
})
