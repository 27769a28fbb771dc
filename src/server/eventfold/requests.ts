// The request of the Append call, as docs/eventfold.proto defines it.
import { NO_BYTES } from '../grpc/protobuf.js'
import { bytes, flag, message, oneof, string, uint } from '../grpc/schema.js'

/** The store's own limit. It is checked while decoding, because 4 MiB have room for two million empty events. */
const MAX_EVENTS = 65_536

const Request = message({
  stream: [1, string],
  expected: [2, oneof({ any: [1, flag], none: [2, flag], exact: [3, uint] })],
  events: [
    3,
    message({ id: [1, string], type: [2, string], metadata: [3, bytes], payload: [4, bytes] }),
    MAX_EVENTS,
  ],
})

export type EventfoldExpectation = 'any' | 'none' | number

export interface EventfoldEvent {
  id: string
  type: string
  metadata: Buffer
  payload: Buffer
}

export interface AppendRequest {
  stream: string
  expected: EventfoldExpectation | undefined
  readonly events: EventfoldEvent[]
}

/** Decodes a request. Missing strings and bytes are empty. */
export function appendRequest(request: Buffer): AppendRequest {
  const { stream = '', expected, events = [] } = Request.decode(request)
  return {
    stream,
    expected: expected && (expected.exact ?? (expected.any ? 'any' : 'none')),
    events: events.map(({ id = '', type = '', metadata = NO_BYTES, payload = NO_BYTES }) => ({
      id,
      type,
      // Decoded bytes are views of the request, so they are Buffers.
      metadata: metadata as Buffer,
      payload: payload as Buffer,
    })),
  }
}
