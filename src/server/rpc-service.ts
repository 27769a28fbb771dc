// The WebSocket endpoint through which `Store.connect()` makes its RPC calls.

import type { IncomingMessage } from 'node:http'
import type { Socket } from 'node:net'
import { WebSocketServer } from 'ws'
import { closed } from '../base/errors.js'
import type { AcceptGate } from '../base/loop/accept-gate.js'
import type { MemoryBudget } from '../base/loop/memory-budget.js'
import type { Permission } from '../base/permissions.js'
import type { PayloadSchemas } from '../log/append/payload-schemas.js'
import { readInTurns } from '../log/read/read-turns.js'
import type { Session } from '../log/read/session.js'
import { WRITER_CALLS } from '../open/handlers.js'
import { Channel, NETWORK_MAX_BYTES, type Transport } from '../rpc/channel.js'
import { type ConnectionOptions, Connections, HANDSHAKE_BYTES } from '../rpc/connection.js'
import type { Share } from '../rpc/share.js'
import { FRAME_BYTES, overWebSocket, SUBPROTOCOL } from '../rpc/web-socket.js'
import type { Store } from '../store.js'
import { contextOf } from '../store.js'
import { clientSettingsOf } from './core/restricted-store.js'
import { admittingWriter } from './rpc-admission.js'
import { FOLD_CALLS } from './rpc-histories.js'
import { ServedSockets } from './rpc-sockets.js'

export class RpcService {
  readonly #options: Omit<ConnectionOptions, 'context' | 'right'>
  readonly #gate: AcceptGate
  readonly #schemas: PayloadSchemas | undefined
  readonly #whole: Session
  readonly #sockets: ServedSockets
  readonly #connections = new Connections()
  readonly #server = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    maxPayload: FRAME_BYTES,
    handleProtocols: (offered) => offered.has(SUBPROTOCOL) && SUBPROTOCOL,
  })

  constructor(store: Store, gate: AcceptGate, memory: MemoryBudget, schemas?: PayloadSchemas) {
    this.#whole = contextOf(store, 'serve').session
    this.#schemas = schemas
    this.#gate = gate
    this.#sockets = new ServedSockets(memory)
    const settings = clientSettingsOf(contextOf(store, 'serve'))
    this.#options = {
      calls: WRITER_CALLS,
      moreReads: FOLD_CALLS,
      settings,
      memory,
      maxBytes: NETWORK_MAX_BYTES,
    }
  }

  /** `store` is the store as this client sees it. */
  accept(
    request: IncomingMessage,
    socket: Socket,
    head: Buffer,
    store: Store,
    { right, share }: { readonly right: Permission; readonly share: Share },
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
      const ended = new AbortController()
      const { signal } = ended
      readInTurns(signal, share.turns)
      socket.once('close', () => ended.abort(closed()))
      const writer = admittingWriter(this.#whole, this.#schemas, { context, signal, channel })
      const clientContext = Object.create(context, { writer: { value: writer } })
      const connection = this.#connections.add(channel, {
        ...this.#options,
        context: clientContext,
        right,
        share,
        onForbidden,
      })
      this.#sockets.add(client, socket, channel, connection, share)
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
