// Watches one connection of a client: pings it, and counts how long it has been silent.
import { Liveness } from '../base/loop/liveness.js'
import type { Channel } from './channel.js'
import { encode, KIND } from './messages.js'

/** What waits on a connection. */
export type Load = 'calls' | 'followers' | 'nothing'

/** The time between pings. Calls do not wait for a tick to find a dead connection. */
const PING_MS: Readonly<Record<Load, number>> = { calls: 0, followers: 2000, nothing: 10_000 }

export class Heartbeat {
  /** How long a ping has been without any bytes in reply. */
  silentMs = 0
  readonly #channel: Channel
  readonly #liveness = new Liveness()
  #sincePingMs = 0
  #awaitsReply = false

  constructor(channel: Channel) {
    this.#channel = channel
  }

  /** Returns whether bytes have come since the last tick. A server acknowledges uploads, so these count too. */
  tick(tickMs: number, load: Load): boolean {
    const received = this.#channel.receivedBytes
    const hasProgressed = this.#liveness.tick({ received, sent: 0 }, tickMs)
    if (hasProgressed) this.#awaitsReply = false
    this.silentMs = this.#awaitsReply ? this.silentMs + tickMs : 0
    this.#sincePingMs += tickMs
    // Also while bytes come, so that the server gets pings from a client in a long download.
    if (this.#sincePingMs >= PING_MS[load]) {
      this.#channel.send(encode(KIND.ping, 0, null))
      this.#sincePingMs = 0
      this.#awaitsReply = true
    }
    return hasProgressed
  }
}
