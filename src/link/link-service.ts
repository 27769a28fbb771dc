// A server's side of the link over the network.
import type { IncomingMessage } from 'node:http'
import type { Duplex } from 'node:stream'
import { type WebSocket, WebSocketServer } from 'ws'
import { partsOf } from '../event-log.js'
import { clearInterval, setInterval } from '../platform.js'
import type { Right } from '../server/rights.js'
import type { Store } from '../store.js'
import { Channel, NETWORK_MAX_BYTES } from './channel.js'
import { Connections, GREETING_BYTES, type Terms } from './connection.js'
import { encode, KIND } from './messages.js'
import { appendSettingsOf } from './shared.js'
import { FRAME_BYTES, overWebSocket, SUBPROTOCOL } from './web-socket.js'

const PING_MS = 20_000
/** Pings in a row without any sign of life after which a client counts as gone. */
const MOST_SILENT = 2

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
