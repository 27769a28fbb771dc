// The WebSocket endpoint through which `Store.connect()` makes its RPC calls.

import type { IncomingMessage } from 'node:http'
import type { Socket } from 'node:net'
import type { MessagePort } from 'node:worker_threads'
import { WebSocketServer } from 'ws'
import { closed } from '../core/errors/errors.js'
import type { Permission } from '../core/permissions.js'
import { readInTurns } from '../core/read/read-turns.js'
import type { Session } from '../core/read/session.js'
import { WRITER_CALLS } from '../open/parts.js'
import { Channel, NETWORK_MAX_BYTES, type Transport } from '../remote/rpc/channel.js'
import {
  type ConnectionOptions,
  Connections,
  HANDSHAKE_BYTES,
  type RpcConnection,
} from '../remote/rpc/connection.js'
import type { MemoryBudget } from '../remote/rpc/memory-budget.js'
import type { Share } from '../remote/rpc/share.js'
import { FRAME_BYTES, overWebSocket, SUBPROTOCOL } from '../remote/rpc/web-socket.js'
import type { PayloadSchemas } from '../schemas/payloads/payload-schemas.js'
import type { Store } from '../store.js'
import { contextOf } from '../store.js'
import type { AcceptGate } from './core/accept-gate.js'
import { clientSettingsOf } from './core/restricted-store.js'
import { admittingWriter } from './rpc-admission.js'
import { FOLD_CALLS } from './rpc-histories.js'
import { withVaultProblems } from './rpc-problems.js'
import { ServedSockets } from './rpc-sockets.js'

interface RpcCaller extends Pick<ConnectionOptions, 'onForbidden' | 'address'> {
  /** The store as this client sees it. */
  readonly store: Store
  readonly right: Permission
  readonly share: Share
}

export class RpcService {
  readonly #options: Omit<ConnectionOptions, 'context' | 'right'>
  readonly #gate: AcceptGate
  readonly #schemas: PayloadSchemas | undefined
  readonly #vaultPort: MessagePort | undefined
  readonly #whole: Session
  readonly #sockets: ServedSockets
  readonly #connections = new Connections()
  readonly #server = new WebSocketServer({
    noServer: true,
    clientTracking: false,
    maxPayload: FRAME_BYTES,
    handleProtocols: (offered) => offered.has(SUBPROTOCOL) && SUBPROTOCOL,
  })

  constructor(
    store: Store,
    gate: AcceptGate,
    memory: MemoryBudget,
    schemas?: PayloadSchemas,
    vaultPort?: MessagePort,
  ) {
    this.#whole = contextOf(store, 'serve').session
    this.#schemas = schemas
    this.#vaultPort = vaultPort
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

  /** Serves a client whose request asks for a WebSocket. */
  upgrade(request: IncomingMessage, socket: Socket, head: Buffer, client: RpcCaller): void {
    this.#server.handleUpgrade(request, socket, head, (webSocket) => {
      if (webSocket.protocol !== SUBPROTOCOL)
        return webSocket.on('error', () => {}).close(1002, `the subprotocol is ${SUBPROTOCOL}`)
      const ended = new AbortController()
      socket.once('close', () => ended.abort(closed()))
      const transport = overWebSocket(webSocket, socket)
      const { channel, connection } = this.accept(transport, client, ended.signal)
      this.#sockets.add(webSocket, socket, channel, connection, client.share)
    })
  }

  /** Serves a client over any transport. `signal` must be aborted when the transport has ended. */
  accept(
    transport: Transport,
    { store, ...terms }: RpcCaller,
    signal: AbortSignal,
  ): { channel: Channel; connection: RpcConnection } {
    const context = contextOf(store, 'serve')
    const channel = new Channel(behind(this.#gate, transport), HANDSHAKE_BYTES)
    readInTurns(signal, terms.share.turns)
    const admitting = admittingWriter(this.#whole, this.#schemas, { context, signal, channel })
    const writer = withVaultProblems(
      admitting,
      context.access.isLimited ? undefined : this.#vaultPort,
    )
    const connection = this.#connections.add(channel, {
      ...this.#options,
      ...terms,
      context: Object.create(context, { writer: { value: writer } }),
    })
    return { channel, connection }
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
