// A server's RPC endpoint on the network.

import type { IncomingMessage } from 'node:http'
import type { Socket } from 'node:net'
import { WebSocketServer } from 'ws'
import type { AcceptGate } from '../base/loop/accept-gate.js'
import type { MemoryBudget } from '../base/loop/memory-budget.js'
import type { Permission } from '../base/permissions.js'
import { WRITER_CALLS } from '../open/handlers.js'
import { Channel, NETWORK_MAX_BYTES, type Transport } from '../rpc/channel.js'
import { type ConnectionOptions, Connections, HANDSHAKE_BYTES } from '../rpc/connection.js'
import { FRAME_BYTES, overWebSocket, SUBPROTOCOL } from '../rpc/web-socket.js'
import type { Store } from '../store.js'
import { contextOf } from '../store.js'
import { clientSettingsOf } from './core/restricted-store.js'
import { validatingWriter } from './rpc-schemas.js'
import { ServedSockets } from './rpc-sockets.js'
import type { SchemaModule } from './schema-module.js'

/** Takes the clients of `Store.connect()`. */
export class RpcService {
  readonly #options: Omit<ConnectionOptions, 'open' | 'right'>
  readonly #gate: AcceptGate
  readonly #schemas: SchemaModule | undefined
  readonly #sockets: ServedSockets
  readonly #connections = new Connections()
  readonly #server = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    maxPayload: FRAME_BYTES,
    handleProtocols: (offered) => offered.has(SUBPROTOCOL) && SUBPROTOCOL,
  })

  constructor(store: Store, gate: AcceptGate, memory: MemoryBudget, schemas?: SchemaModule) {
    this.#schemas = schemas
    this.#gate = gate
    this.#sockets = new ServedSockets(memory)
    const settings = clientSettingsOf(contextOf(store, 'serve'))
    this.#options = { calls: WRITER_CALLS, settings, memory, maxBytes: NETWORK_MAX_BYTES }
  }

  /** `store` is the store as this client sees it. */
  accept(
    request: IncomingMessage,
    socket: Socket,
    head: Buffer,
    store: Store,
    right: Permission,
    onForbidden?: ConnectionOptions['onForbidden'],
  ): void {
    const context = contextOf(store, 'serve')
    this.#server.handleUpgrade(request, socket, head, (client) => {
      const channel = new Channel(
        behind(this.#gate, overWebSocket(client, socket)),
        HANDSHAKE_BYTES,
      )
      if (client.protocol !== SUBPROTOCOL)
        return client.close(1002, `the subprotocol is ${SUBPROTOCOL}`)
      const writer = this.#schemas && validatingWriter(context.writer, this.#schemas, channel)
      const open = writer ? Object.create(context, { writer: { value: writer } }) : context
      const connection = this.#connections.add(channel, {
        ...this.#options,
        open,
        right,
        onForbidden,
      })
      this.#sockets.add(client, socket, channel, connection)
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
