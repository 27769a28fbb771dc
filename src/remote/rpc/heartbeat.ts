// Pings a client's connection, and measures how long it has been silent.

import type { Channel } from './channel.js'
import { Liveness } from './liveness.js'
import { encode, KIND } from './messages.js'

/** What is waiting on a connection, which determines how often it is pinged. */
export type ConnectionUse = 'calls' | 'followers' | 'nothing'

/** The time between pings. While calls are waiting, every tick sends one, to detect a dead connection quickly. */
const PING_MS: Readonly<Record<ConnectionUse, number>> = {
  calls: 0,
  followers: 2000,
  nothing: 10_000,
}

export class Heartbeat {
  /** How long no bytes have arrived since a ping was sent. */
  silentMs = 0
  readonly #channel: Channel
  readonly #liveness = new Liveness()
  #sincePingMs = 0
  #awaitsReply = false

  constructor(channel: Channel) {
    this.#channel = channel
  }

  /** Returns whether bytes have arrived since the last tick. The server acknowledges uploads, so those count too. */
  tick(tickMs: number, load: ConnectionUse): boolean {
    const received = this.#channel.receivedBytes
    const hasProgressed = this.#liveness.tick({ received, sent: 0 }, tickMs)
    if (hasProgressed) this.#awaitsReply = false
    this.silentMs = this.#awaitsReply ? this.silentMs + tickMs : 0
    this.#sincePingMs += tickMs
    // Ping even while bytes are arriving, so that the server hears from the client during a long download.
    if (this.#sincePingMs >= PING_MS[load]) {
      this.#channel.send(encode(KIND.ping, 0, null))
      this.#sincePingMs = 0
      this.#awaitsReply = true
    }
    return hasProgressed
  }
}
