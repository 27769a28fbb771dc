// The limits of a server. docs/reference/server.md has the same figures.
const KIB = 1024
const MIB = 1024 * KIB

export const LIMITS = {
  connections: 10_000,
  /** Connections beyond the limit that are accepted only to send them an error. */
  refusedConnections: 256,
  /** Requests in progress, not counting streams. */
  requests: 2048,
  /** Subscriptions, RPC connections and gRPC calls. */
  streams: 8192,
  /**
   * Public and unauthenticated calls. They have their own limit, so that they cannot use up the slots of authenticated callers.
   */
  anonymous: 1024,
  /** How long the code of the sign-in link is valid. */
  signInCodeMs: 3_600_000,
  headerBytes: 16 * KIB,
  /** Room for a payload of 16 MiB in base64. */
  bodyBytes: 32 * MIB,
  /** The total memory for large requests of all protocols and for large responses. */
  allBodyBytes: 256 * MIB,
  /** What a caller may send over HTTP/2 in one round trip, on a stream and on its connection. */
  streamWindowBytes: 4 * MIB,
  connectionWindowBytes: 16 * MIB,
  /** How long a new connection may take to send its first request. */
  firstRequestMs: 10_000,
  /** Longer than the minute for which proxies keep an idle connection, so that the proxy closes it first. */
  idleMs: 65_000,
  /** While a request is arriving, its connection must deliver at least `sendBytes` in every `sendMs`. */
  sendMs: 20_000,
  sendBytes: 16 * KIB,
  /** How long a client may go without reading any of its response. */
  stallMs: 60_000,
  heartbeatMs: 15_000,
  /** How long a shutdown waits for calls in progress. Docker kills the process after 10 seconds. */
  stopMs: 8000,
  /** How often the token and certificate files are checked for changes. */
  pollMs: 500,
  /** The keys of an identity provider are fetched at least this often, and at most once per cooldown. */
  keySetMaxAgeMs: 60_000,
  keySetCooldownMs: 1000,
  keySetTimeoutMs: 5000,
}

export type Limits = Readonly<typeof LIMITS>
