// Limits on what callers may cost the server.
import { LIMITS as SERVER } from '../core/limits.js'

const KIB = 1024
const MIB = 1024 * KIB

/** The most bytes in one write. */
export const PIECE_BYTES = 64 * KIB

export const LIMITS = {
  requestBytes: 4 * MIB,
  /** For calls that need no permission. */
  openRequestBytes: 4 * KIB,
  /** Clients take 4 MiB unless configured otherwise, and say so themselves. */
  answerBytes: 64 * MIB,
  /** Of a streamed request, beyond the message that its method takes next. */
  readAheadBytes: MIB,
  windowBytes: SERVER.streamWindowBytes,
  sendMs: 60_000,
  sendBytes: SERVER.sendBytes,
  /** The time for each piece of an answer to be taken. */
  stallMs: SERVER.stallMs,
  /** The time for an answer to be taken when the server stops. */
  stoppingMs: 2000,
  /** The time after which a subscriber that takes nothing keeps only its position. */
  stalledMs: 250,
  /** A subscription ends when its node has not followed the journal for this long. */
  cutOffMs: SERVER.heartbeatMs,
}

export type Limits = Readonly<typeof LIMITS>
