// A server's side of the link over the network.
import type { IncomingMessage } from 'node:http'
import type { Socket } from 'node:net'
import { type WebSocket, WebSocketServer } from 'ws'
import { partsOf } from '../event-log.js'
import type { AcceptGate } from '../loop/accept-gate.js'
import { clearInterval, setInterval } from '../platform.js'
import type { Right } from '../server/rights.js'
import type { Store } from '../store.js'
import { Channel, NETWORK_MAX_BYTES, type Transport } from './channel.js'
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
  readonly #gate: AcceptGate
  readonly #connections = new Connections()
  readonly #server = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    maxPayload: FRAME_BYTES,
    handleProtocols: (offered) => offered.has(SUBPROTOCOL) && SUBPROTOCOL,
  })

  constructor(store: Store, gate: AcceptGate) {
    this.#gate = gate
    const open = partsOf(store, 'serve')
    const settings =
      open.shared === undefined
        ? { maxPayloadBytes: 0, durability: 0 }
        : appendSettingsOf(open.shared)
    this.#terms = { open, settings, maxBytes: NETWORK_MAX_BYTES }
  }

  accept(request: IncomingMessage, socket: Socket, head: Buffer, right: Right): void {
    this.#server.handleUpgrade(request, socket, head, (client) => {
      const channel = new Channel(behind(this.#gate, overWebSocket(client)), GREETING_BYTES)
      if (client.protocol !== SUBPROTOCOL)
        return client.close(1002, `the subprotocol is ${SUBPROTOCOL}`)
      endWhenSilent(client, socket, channel)
      this.#connections.add(channel, { ...this.#terms, right })
    })
  }

  close(): Promise<void> {
    this.#server.close()
    return this.#connections.close()
  }
}

function behind(gate: AcceptGate, transport: Transport): Transport {
  return {
    ...transport,
    listen: (onBytes, onEnd) =>
      transport.listen(
        (bytes) => gate.run(() => onBytes(bytes)),
        () => gate.run(onEnd),
      ),
  }
}

/** Ends the connection of a client that has vanished. The pings also keep proxies from ending one that is idle. */
function endWhenSilent(client: WebSocket, socket: Socket, channel: Channel): void {
  let silent = 0
  let bytesRead = socket.bytesRead
  const timer = setInterval(() => {
    // Bytes count, not messages: on a slow line a frame takes long.
    silent = socket.bytesRead > bytesRead ? 0 : silent + 1
    bytesRead = socket.bytesRead
    if (silent > MOST_SILENT) return channel.destroy()
    client.ping()
    // The status goes with it, so that the appends of an idle client name a recent position.
    if (channel.maxBytes > GREETING_BYTES) channel.send(encode(KIND.pong, 0, null))
  }, PING_MS).unref()
  client.on('close', () => clearInterval(timer))
}
