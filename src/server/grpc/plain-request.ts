// Requests that have only a name and numbers. A field that is missing is 0 or empty; of two, the last counts.
import { Reader } from './protobuf.js'

/** `name` is that of a stream, or of a service. */
export interface PlainRequest {
  name: string
  from: number
  count: number
}

/** Reads a request whose fields are these, numbered from 1. */
export function plainRequest(bytes: Buffer, ...fields: (keyof PlainRequest)[]): PlainRequest {
  const request = { name: '', from: 0, count: 0 }
  const reader = new Reader(bytes)
  while (reader.next()) {
    const field = fields[reader.field - 1]
    if (field === undefined) reader.skip()
    else if (field === 'name') request.name = reader.string()
    else request[field] = reader.uint64()
  }
  return request
}
