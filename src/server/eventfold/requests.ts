// The requests of docs/eventfold.proto, from their bytes. A field that is missing is 0 or empty; of two, the last counts.
import { NO_BYTES, Reader } from '../grpc/protobuf.js'
import { GrpcError } from '../grpc/status.js'

/** The store's own limit. It is checked while reading, because 4 MiB have room for two million empty events. */
const MAX_EVENTS = 65_536

export type Expected = 'any' | 'none' | number

export interface ProposedEvent {
  id: string
  type: string
  metadata: Buffer
  payload: Buffer
}

export interface AppendRequest {
  stream: string
  expected: Expected | undefined
  readonly events: ProposedEvent[]
}

export function appendRequest(bytes: Buffer): AppendRequest {
  const request: AppendRequest = { stream: '', expected: undefined, events: [] }
  const reader = new Reader(bytes)
  while (reader.next()) {
    if (reader.field === 1) request.stream = reader.string()
    else if (reader.field === 2) request.expected = expected(reader.message()) ?? request.expected
    else if (reader.field !== 3) reader.skip()
    else if (request.events.push(proposedEvent(reader.message())) > MAX_EVENTS) {
      const message = `events has more than ${MAX_EVENTS}: append them in several parts.`
      throw new GrpcError('INVALID_ARGUMENT', message)
    }
  }
  return request
}

function expected(reader: Reader): Expected | undefined {
  let found: Expected | undefined
  while (reader.next()) {
    if (reader.field === 3) found = reader.uint64()
    else if (reader.field > 3) reader.skip()
    else {
      found = reader.field === 1 ? 'any' : 'none'
      reader.message().skipRest()
    }
  }
  return found
}

function proposedEvent(reader: Reader): ProposedEvent {
  const event = { id: '', type: '', metadata: NO_BYTES, payload: NO_BYTES }
  while (reader.next()) {
    if (reader.field === 1) event.id = reader.string()
    else if (reader.field === 2) event.type = reader.string()
    else if (reader.field === 3) event.metadata = reader.bytes()
    else if (reader.field === 4) event.payload = reader.bytes()
    else reader.skip()
  }
  return event
}
