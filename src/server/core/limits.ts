// The limits of a server. docs/server.md has the same figures.
const KIB = 1024
const MIB = 1024 * KIB

export const LIMITS = {
  connections: 10_000,
  /** Further connections that are held only to be notified of the limit. */
  refusedConnections: 256,
  /** Requests under way, without streams. */
  requests: 2048,
  /** Followers of the log, RPC connections, and calls of gRPC. */
  streams: 8192,
  /** Calls that need no permission or have none. They have their own limit, so that strangers cannot use up the others. */
  anonymous: 1024,
  headerBytes: 16 * KIB,
  /** Room for a payload of 16 MiB in base64. */
  bodyBytes: 32 * MIB,
  /** Large requests of all protocols, and large answers of gRPC, together. */
  allBodyBytes: 256 * MIB,
  /** What a caller may send over HTTP/2 in one round trip, on a stream and on its connection. */
  streamWindowBytes: 4 * MIB,
  connectionWindowBytes: 16 * MIB,
  /** Time for a new connection to bring its first request. */
  firstRequestMs: 10_000,
  /** Longer than the minute for which proxies keep a connection, so that they are the ones who close it. */
  idleMs: 65_000,
  /** While a request arrives, its connection has to bring `sendBytes` within each `sendMs`. */
  sendMs: 20_000,
  sendBytes: 16 * KIB,
  /** Time for which a reader may take nothing. */
  stallMs: 60_000,
  heartbeatMs: 15_000,
  /** Time that a stop allows for calls under way. Docker kills after 10 seconds. */
  stopMs: 8000,
  /** Time between two checks of the files of tokens and certificates. */
  pollMs: 500,
  /** The keys of an identity provider are fetched at least this often, and at most once per cooldown. */
  keySetMaxAgeMs: 60_000,
  keySetCooldownMs: 1000,
  keySetTimeoutMs: 5000,
}

export type Limits = Readonly<typeof LIMITS>
