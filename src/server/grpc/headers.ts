// Reads the content type, compression and timeout from the headers of a call.
import type { IncomingHttpHeaders } from 'node:http2'
import { describe } from '../../core/errors/describe.js'
import { GrpcError } from './status.js'

const CONTENT_TYPE = /^application\/grpc(?:\+proto)?\s*(?:;|$)/i
const TIMEOUT = /^(\d{1,8})([HMSmun])$/
const UNIT_MS = { H: 3_600_000, M: 60_000, S: 1000, m: 1, u: 1e-3, n: 1e-6 }

/** Returns the HTTP status that rejects a request which is not gRPC with Protocol Buffers, such as gRPC-Web. */
export function httpRefusal(headers: IncomingHttpHeaders): number | undefined {
  if (headers[':method'] !== 'POST') return 405
  return CONTENT_TYPE.test(headers['content-type'] ?? '') ? undefined : 415
}

/**
 * Checks the header, not the messages. Clients do not compress small messages, so a program would otherwise fail only now and
 * then.
 */
export function refuseCompression(headers: IncomingHttpHeaders): void {
  const encoding = headers['grpc-encoding']
  if (encoding === undefined || encoding === 'identity') return
  const message = `The server does not accept messages that are compressed with ${describe(encoding)}: turn compression off.`
  throw new GrpcError('UNIMPLEMENTED', message)
}

/** Returns the caller's timeout in milliseconds. */
export function timeoutOf(headers: IncomingHttpHeaders): number {
  const timeout = headers['grpc-timeout']
  if (timeout === undefined) return Number.POSITIVE_INFINITY
  const parts = TIMEOUT.exec(String(timeout))
  if (parts !== null) return Number(parts[1]) * UNIT_MS[parts[2] as keyof typeof UNIT_MS]
  const message = `grpc-timeout must be up to 8 digits and a unit, like '500m', not ${describe(timeout)}.`
  throw new GrpcError('INTERNAL', message)
}
