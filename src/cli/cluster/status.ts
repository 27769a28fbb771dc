// Replication status of a node: from its files, and from the node itself if it is running.

import { connect } from 'node:net'
import type { AppliedIndex } from '../../cluster/chain.js'
import { CLUSTER_STATS } from '../../cluster/interface/calls.js'
import { isTemporaryCopy } from '../../cluster/interface/node-settings.js'
import { Members } from '../../cluster/members.js'
import { canResume, savedIndexIn } from '../../cluster/saved-index.js'
import type { Writer } from '../../core/calls/writer.js'
import { writerUnresponsive } from '../../core/errors/error-data.js'
import { clearInterval, setInterval, timeoutSignal } from '../../core/loop/platform.js'
import { protection } from '../../integrity/options.js'
import { remoteWriter } from '../../open/remote.js'
import { Channel, LOCAL_MAX_BYTES, overSocket } from '../../remote/rpc/channel.js'
import { RpcClient } from '../../remote/rpc/client.js'
import { singleConnection } from '../../remote/rpc/dialer.js'
import { localHandshake } from '../../remote/rpc/handshake.js'
import { addressOf, identityOf, readDiscoveryFile } from '../../remote/shared/discovery-file.js'
import type { Store } from '../../store.js'
import { contextOf } from '../../store.js'
import type { ClusterStats, NodeInfo } from '../../types/index.js'

const TIMEOUT_MS = 5000

export const savedIndexOf = (store: Store): Promise<AppliedIndex | undefined> =>
  savedIndexIn(contextOf(store, 'stats').state)

export const isComplete = (store: Store): Promise<boolean> =>
  canResume(contextOf(store, 'stats').state)

/** Lists the cluster's nodes from their latest reports in this store's state log. */
export async function reportedNodes(store: Store): Promise<NodeInfo[]> {
  const members = new Members(contextOf(store, 'stats').state, '', undefined)
  await members.load()
  return members.list()
}

/** Returns the statistics of the node that runs at the store's URL or in its directory, or undefined if none answers. */
export async function runningNode(store: Store): Promise<ClusterStats | undefined> {
  if (contextOf(store, 'stats').access.mode === 'connected') return (await store.stats()).cluster
  return askWriter(store, (writer) => writer.call(CLUSTER_STATS, undefined))
}

/**
 * Calls the process that writes the store's directory. Returns undefined if there is none, or it does not answer this user.
 * Unlike opening with `shared`, this never takes the lock, which could block a node that is starting.
 */
export async function askWriter<T>(
  store: Store,
  ask: (writer: Writer) => Promise<T>,
): Promise<T | undefined> {
  const { path, writer: own } = contextOf(store, 'stats')
  const integrity = protection(contextOf(store, 'stats'))
  if (isTemporaryCopy(contextOf(store, 'stats'))) return ask(own)
  const directory = path as string
  // RPC connections are unreferenced, so this timer keeps the process alive.
  const alive = setInterval(() => {}, TIMEOUT_MS)
  try {
    const discovery = await readDiscoveryFile(directory)
    if (discovery === undefined || discovery.isOpening) return undefined
    const handshakeRequest = { secret: discovery.secret, directory: await identityOf(directory) }
    const endpoint = await addressOf(directory, discovery)
    const channel = new Channel(overSocket(connect(endpoint.address)), LOCAL_MAX_BYTES)
    try {
      const established = await localHandshake(
        channel,
        handshakeRequest,
        integrity?.keys,
        timeoutSignal(TIMEOUT_MS),
      )
      if (established?.peer.proof !== discovery.proof) return undefined
      const silence = () => writerUnresponsive(directory, discovery.pid)
      const dialer = singleConnection({ timeoutMs: TIMEOUT_MS, isNetwork: false, silence })
      const writer = remoteWriter(new RpcClient(dialer, established))
      return await ask(writer).finally(() => writer.close())
    } finally {
      channel.destroy()
      await endpoint.close()
    }
  } catch {
    return undefined
  } finally {
    clearInterval(alive)
  }
}
