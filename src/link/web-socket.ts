// The link over the network: a WebSocket, which proxies pass on. This is the server's side, and what both sides share.
import type { IncomingMessage } from 'node:http'
import type { Duplex } from 'node:stream'
import { type WebSocket, WebSocketServer } from 'ws'
import { partsOf } from '../event-log.js'
import { clearInterval, setInterval } from '../platform.js'
import type { Right } from '../server/rights.js'
import type { Store } from '../store.js'
import { Channel, NETWORK_MAX_BYTES, type Transport } from './channel.js'
import { Connections, GREETING_BYTES, type Terms } from './connection.js'
import { encode, KIND } from './messages.js'
import { appendSettingsOf } from './shared.js'

export const SUBPROTOCOL = 'tetralog.1'
/** The most bytes of a frame. Longer messages go in several, so that a stranger cannot make a server wait for a large one. */
export const FRAME_BYTES = 2 << 20
const PING_MS = 20_000
/** Pings in a row without any sign of life after which a client counts as gone. */
const MOST_SILENT = 2

export function overWebSocket(socket: WebSocket): Transport {
  return {
    write(bytes, done) {
      for (let at = 0; at < bytes.length; at += FRAME_BYTES) {
        socket.send(
          bytes.subarray(at, at + FRAME_BYTES),
          at + FRAME_BYTES < bytes.length ? undefined : done,
        )
      }
    },
    listen(onBytes, onEnd) {
      socket.on('message', onBytes).on('error', onEnd).on('close', onEnd)
    },
    pause: (isPaused) => (isPaused ? socket.pause() : socket.resume()),
    end: () => socket.close(1001),
    destroy: () => socket.terminate(),
  }
}

/** Takes the clients of `Store.connect()`. */
export class LinkService {
  readonly #terms: Omit<Terms, 'right'>
  readonly #connections = new Connections()
  readonly #server = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    maxPayload: FRAME_BYTES,
    handleProtocols: (offered) => offered.has(SUBPROTOCOL) && SUBPROTOCOL,
  })

  constructor(store: Store) {
    const open = partsOf(store, 'serve')
    const settings =
      open.shared === undefined
        ? { maxPayloadBytes: 0, durability: 0 }
        : appendSettingsOf(open.shared)
    this.#terms = { open, settings, maxBytes: NETWORK_MAX_BYTES }
  }

  accept(request: IncomingMessage, socket: Duplex, head: Buffer, right: Right): void {
    this.#server.handleUpgrade(request, socket, head, (client) => {
      const channel = new Channel(overWebSocket(client), GREETING_BYTES)
      if (client.protocol !== SUBPROTOCOL)
        return client.close(1002, `the subprotocol is ${SUBPROTOCOL}`)
      endWhenSilent(client, channel)
      this.#connections.add(channel, { ...this.#terms, right })
    })
  }

  close(): Promise<void> {
    this.#server.close()
    return this.#connections.close()
  }
}

/** Ends the connection of a client that has vanished. The pings also keep proxies from ending one that is idle. */
function endWhenSilent(client: WebSocket, channel: Channel): void {
  let silent = 0
  const timer = setInterval(() => {
    silent = channel.hasHeard ? 0 : silent + 1
    channel.hasHeard = false
    if (silent > MOST_SILENT) return channel.destroy()
    client.ping()
    // The status goes with it, so that the appends of an idle client name a recent position.
    if (channel.maxBytes > GREETING_BYTES) channel.send(encode(KIND.pong, 0, null))
  }, PING_MS).unref()
  client.on('pong', () => {
    channel.hasHeard = true
  })
  client.on('close', () => clearInterval(timer))
}
