// Encodes stored events as EventfoldDB's RecordedEvent message.
import { bareEvent, storedBytes } from '../../core/read/event.js'
import { renamedPayload } from '../../transfer/served-payload.js'
import type { RecordedEvent } from '../../types/index.js'
import { delimitedSize, type ProtoWriter, uint64Size } from '../grpc/protobuf.js'
import { UUID_LENGTH } from './uuids.js'

/** Writes an event of a stream as field 1, where all responses have it. */
export function writeEvent(writer: ProtoWriter, given: RecordedEvent): void {
  const event = bareEvent(given)
  const { payload: stored, metadata } = storedBytes(event)
  const payload = renamedPayload(event) ?? stored
  const { fact, version, position } = event
  const factLength = Buffer.byteLength(fact)
  const recordedAt = Math.floor(event.recordedAtUs / 1000)
  const length =
    2 * delimitedSize(UUID_LENGTH) +
    uint64Size(version) +
    uint64Size(position) +
    delimitedSize(factLength) +
    delimitedSize(metadata.length) +
    delimitedSize(payload.length) +
    uint64Size(recordedAt)
  writer.reserve(delimitedSize(length))
  writer.delimited(1, length)
  writer.text(1, event.id)
  writer.text(2, event.entity)
  writer.uint64(3, version)
  writer.uint64(4, position)
  writer.text(5, fact)
  writer.bytes(6, metadata)
  writer.bytes(7, payload)
  writer.uint64(8, recordedAt)
}
