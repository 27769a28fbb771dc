// Decodes requests that have only a name and numbers. A missing field is 0 or empty. If a field occurs twice, the last value
// wins.
import { ProtoReader } from './protobuf.js'

/** `name` is that of a stream, or of a service. */
export interface PlainRequest {
  name: string
  from: number
  count: number
}

/** Reads a request whose fields are these, numbered from 1. */
export function plainRequest(bytes: Buffer, ...fields: (keyof PlainRequest)[]): PlainRequest {
  const request = { name: '', from: 0, count: 0 }
  const reader = new ProtoReader(bytes)
  while (reader.next()) {
    const field = fields[reader.field - 1]
    if (field === undefined) reader.skip()
    else if (field === 'name') request.name = reader.string()
    else request[field] = reader.uint64()
  }
  return request
}
