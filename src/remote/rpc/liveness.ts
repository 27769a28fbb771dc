// Detects dead connections for the RPC client and the journals. A connection is alive while bytes move in either
// direction.
//
// The connection's owner calls `tick()` from a timer while calls are pending. Silence is counted in ticks rather than
// clock time, so that a process that was busy or suspended does not blame its peer.

/** The slowest upload that is assumed, in bytes per millisecond. */
const SLOWEST_UPLOAD = 50
/** The most bytes that the kernel and proxies are assumed to buffer. */
const MAX_BUFFERED_BYTES = 8 << 20

/** Byte counts of a connection since it was opened. */
export interface Traffic {
  readonly received: number
  /** Bytes that have left this process. 0 if the peer acknowledges uploads as they arrive, which shows in `received`. */
  readonly sent: number
}

export class Liveness {
  #last: Traffic = { received: 0, sent: 0 }
  /** How much longer the bytes that were sent since the peer's last response may still be in flight. */
  #uploadMs = 0

  /** Returns whether the connection has made progress in the `tickMs` since the last call. */
  tick(traffic: Traffic, tickMs: number): boolean {
    const last = this.#last
    this.#last = traffic
    // A sender cannot observe an upload's progress, because buffers accept megabytes at once. So its duration is
    // estimated.
    const uploadMs = (traffic.sent - last.sent) / SLOWEST_UPLOAD
    const hasReceived = traffic.received !== last.received
    const leftMs = hasReceived ? 0 : Math.max(this.#uploadMs - tickMs, 0)
    this.#uploadMs = Math.min(leftMs + uploadMs, MAX_BUFFERED_BYTES / SLOWEST_UPLOAD)
    return hasReceived || this.#uploadMs >= tickMs
  }
}

/** The silence after which a connection is replaced, so that its calls can be sent again well before their timeout. */
export const silenceLimitOf = (timeoutMs: number): number =>
  Math.min(timeoutMs / 2, Math.max(4000, timeoutMs / 8))

/** The interval of the timer that calls `tick()`. */
export const tickOf = (timeoutMs: number): number => Math.max(Math.min(timeoutMs / 10, 500), 1)
