// Store.connect(): opens a remote store.

import { AppendQueue } from '../core/append/append-queue.js'
import type { StoreContext } from '../core/context.js'
import { perStore } from '../core/context.js'
import { invalidArgument } from '../core/errors/errors.js'
import { queueMicrotask } from '../core/loop/platform.js'
import { Session } from '../core/read/session.js'
import { RpcClient } from '../remote/rpc/client.js'
import { discoverNodes } from '../remote/rpc/discovery.js'
import { NetworkDialer } from '../remote/rpc/network-dialer.js'
import { RemoteWakeUps, remoteEngine } from '../remote/rpc/remote-engine.js'
import type { Connection } from '../types/index.js'
import type { CheckedConnectOptions } from './connect-options.js'
import { DEFAULT_IN_FLIGHT_BYTES, remoteContext, remoteWriter, watchProblems } from './remote.js'

export async function connectTo(to: CheckedConnectOptions): Promise<StoreContext> {
  const dialer = new NetworkDialer(to)
  const rpc = new RpcClient(dialer, await dialer.tryEach(to.signal))
  if (to.discover) {
    await discoverNodes(rpc, dialer.endpoints, to.signal).catch(async (error: unknown) => {
      await rpc.close()
      throw error
    })
  }
  const session = new Session(remoteEngine(rpc), to.upcast, undefined, new RemoteWakeUps(rpc))
  const context = remoteContext(
    'connected',
    session,
    new AppendQueue(Number.NaN, undefined, to.schemas),
    remoteWriter(rpc),
    {
      rpc,
      settings: { maxPayloadBytes: 0, durability: 0 },
      maxInFlightBytes: DEFAULT_IN_FLIGHT_BYTES,
      appendSync() {
        throw invalidArgument(
          'appendSync()',
          'would block the program until the network answers: use await append()',
        )
      },
    },
  )
  const connection = (): Connection =>
    Object.freeze({ state: rpc.state, url: dialer.url.href, problem: rpc.problem })
  let { state } = rpc
  rpc.watch(() => {
    if (rpc.state === state) return
    state = rpc.state
    const changed = connection()
    // Deferred, so that an error in the listener is not mistaken for a failure of the connection.
    queueMicrotask(() => to.onConnectionChange?.(changed))
  })
  watchProblems(context, rpc, dialer.timeoutMs)
  connectionStatus.set(context, connection)
  return context
}

/** Returns the status of the connection. It is set for a store on a server. */
export const connectionStatus = perStore<() => Connection>()
