// Where a copy stands in its journal: what its files say, and what its node says if that runs.

import { connect } from 'node:net'
import { writerSilent } from '../../base/error-data.js'
import { clearInterval, setInterval } from '../../base/platform.js'
import { type Place, placeIn } from '../../cluster/chain.js'
import { Members } from '../../cluster/members.js'
import { CLUSTER_STATS } from '../../log/calls.js'
import type { Writer } from '../../log/writer.js'
import { linkedWriter } from '../../open/remote.js'
import { addressOf, identityOf, readLinkFile } from '../../open/shared/discovery-file.js'
import { Channel, LOCAL_MAX_BYTES, overSocket } from '../../rpc/channel.js'
import { Link } from '../../rpc/client.js'
import { singleConnection } from '../../rpc/dialer.js'
import { greet } from '../../rpc/handshake.js'
import type { Store } from '../../store.js'
import { partsOf } from '../../store.js'
import type { ClusterStats, NodeInfo } from '../../types/index.js'

const PATIENCE_MS = 5000

/** Gives the place that was saved last, or undefined if the store is no node. The log may have come further. */
export async function placeOf(store: Store): Promise<Place | undefined> {
  const value = await partsOf(store, 'stats').state.get('node', 'place')
  return value && placeIn(value)
}

/** Whether a node can go on from its saved place. It cannot if damage has taken values or events that other nodes have. */
export async function isComplete(store: Store): Promise<boolean> {
  return (await partsOf(store, 'stats').state.get('node', 'complete')) !== undefined
}

/** Gives the nodes as this copy has last heard of them. */
export async function reportedNodes(store: Store): Promise<NodeInfo[]> {
  const members = new Members(partsOf(store, 'stats').state, '', undefined)
  await members.load()
  return members.list()
}

/** Gives the figures of the node that a store is connected to, or reads beside; undefined if none answers. */
export async function runningNode(store: Store): Promise<ClusterStats | undefined> {
  const { session, path } = partsOf(store, 'stats')
  if (session.isRemote) return (await store.stats()).cluster
  return askWriter(path as string, (writer) => writer.call(CLUSTER_STATS, undefined))
}

/**
 * Calls the process that writes a directory. Gives undefined if there is none that answers this user. Unlike a shared opening,
 * this never tries for the lock, which would be in the way of a node that starts.
 */
export async function askWriter<T>(
  directory: string,
  ask: (writer: Writer) => Promise<T>,
): Promise<T | undefined> {
  // A connection keeps no process alive.
  const alive = setInterval(() => {}, PATIENCE_MS)
  try {
    const found = await readLinkFile(directory)
    if (found === undefined || found.isOpening) return undefined
    const greeting = { secret: found.secret, directory: await identityOf(directory) }
    const reached = await addressOf(directory, found)
    const channel = new Channel(overSocket(connect(reached.address)), LOCAL_MAX_BYTES)
    try {
      const greeted = await greet(channel, greeting, AbortSignal.timeout(PATIENCE_MS))
      if (greeted?.welcome.proof !== found.proof) return undefined
      const silence = () => writerSilent(directory, found.pid)
      const dialer = singleConnection({ timeoutMs: PATIENCE_MS, isNetwork: false, silence })
      const writer = linkedWriter(new Link(dialer, greeted))
      return await ask(writer).finally(() => writer.close())
    } finally {
      channel.destroy()
      await reached.close()
    }
  } catch {
    return undefined
  } finally {
    clearInterval(alive)
  }
}
