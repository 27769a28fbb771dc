// The limits of gRPC calls.
import { LIMITS as SERVER } from '../core/limits.js'

const KIB = 1024
const MIB = 1024 * KIB

/** The most bytes in one write. */
export const PIECE_BYTES = 64 * KIB

export const LIMITS = {
  requestBytes: 4 * MIB,
  /** For calls that need no permission. */
  openRequestBytes: 4 * KIB,
  /** Clients accept only 4 MiB unless configured otherwise, and report that limit themselves. */
  answerBytes: 64 * MIB,
  /** How much of a streamed request is buffered beyond the next message. */
  readAheadBytes: MIB,
  windowBytes: SERVER.streamWindowBytes,
  sendMs: 60_000,
  sendBytes: SERVER.sendBytes,
  /** How long the caller may take to read each piece of a response. */
  stallMs: SERVER.stallMs,
  /** How long the caller has to read its response when the server stops. */
  stoppingMs: 2000,
  /** After a subscriber has read nothing for this long, the server keeps only its position. */
  stalledMs: 250,
  /** A subscription ends when its node has not followed the journal for this long. */
  cutOffMs: SERVER.heartbeatMs,
}

export type GrpcLimits = Readonly<typeof LIMITS>
