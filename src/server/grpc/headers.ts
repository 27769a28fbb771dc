// What the headers of a call say about its messages and its time.
import type { IncomingHttpHeaders } from 'node:http2'
import { describe } from '../../base/describe.js'
import { GrpcError } from './status.js'

const CONTENT_TYPE = /^application\/grpc(?:\+proto)?\s*(?:;|$)/i
const TIMEOUT = /^(\d{1,8})([HMSmun])$/
const UNIT_MS = { H: 3_600_000, M: 60_000, S: 1000, m: 1, u: 1e-3, n: 1e-6 }

/** Returns the status of HTTP for a request that is no gRPC with Protocol Buffers, such as one of gRPC-Web. */
export function httpRefusal(headers: IncomingHttpHeaders): number | undefined {
  if (headers[':method'] !== 'POST') return 405
  return CONTENT_TYPE.test(headers['content-type'] ?? '') ? undefined : 415
}

/** Refuses by the header, because clients leave small messages as they are: a program would fail only now and then. */
export function refuseCompression(headers: IncomingHttpHeaders): void {
  const encoding = headers['grpc-encoding']
  if (encoding === undefined || encoding === 'identity') return
  const message = `The server takes no messages that are compressed with ${describe(encoding)}: turn compression off.`
  throw new GrpcError('UNIMPLEMENTED', message)
}

/** Returns the milliseconds that the caller waits. */
export function timeoutOf(headers: IncomingHttpHeaders): number {
  const timeout = headers['grpc-timeout']
  if (timeout === undefined) return Number.POSITIVE_INFINITY
  const parts = TIMEOUT.exec(String(timeout))
  if (parts !== null) return Number(parts[1]) * UNIT_MS[parts[2] as keyof typeof UNIT_MS]
  const message = `grpc-timeout must be up to 8 digits and a unit, like '500m', not ${describe(timeout)}.`
  throw new GrpcError('INTERNAL', message)
}
