// Keeps a client's list of cluster nodes up to date.

import { CLUSTER_STATS } from '../../cluster/interface/calls.js'
import { fromData, toData } from '../../core/errors/error-data.js'
import { unlessAborted } from '../../core/loop/abort.js'
import { clearInterval, setInterval } from '../../core/loop/platform.js'
import type { RpcClient } from './client.js'
import type { Endpoints } from './endpoints.js'

/** The time between refreshes, which matches how often nodes report. */
export const DISCOVER_MS = 10_000
const FORBIDDEN =
  "options.discover needs a token that may read the store's statistics, which a limited one may not: list the nodes' addresses instead, or use another token."

/**
 * Resolves after loading the list of nodes. Refreshes it periodically and after each reconnection, until the client
 * closes.
 */
export async function discoverNodes(
  rpc: RpcClient,
  endpoints: Endpoints,
  signal: AbortSignal | undefined,
): Promise<void> {
  const ask = async (stop?: AbortSignal): Promise<void> => {
    const stats = await rpc.call(CLUSTER_STATS, undefined, { signal: stop })
    if (stats !== undefined) endpoints.learn(stats)
  }
  const first = ask().catch((error: unknown) => {
    const data = toData(error)
    if (data.code === 'ERR_FORBIDDEN') throw fromData({ ...data, message: FORBIDDEN })
    throw error
  })
  await unlessAborted(first, signal)

  /** Aborted when the connection is lost, because a call that waits for a reconnection would keep the process alive. */
  let connection: AbortController | undefined = new AbortController()
  // If a refresh fails, keep the current list.
  const refresh = (): void => void (connection && ask(connection.signal).catch(() => {}))
  const timer = setInterval(refresh, DISCOVER_MS).unref()
  rpc.watch(() => {
    const { state } = rpc
    if (state === 'closed') clearInterval(timer)
    if (state !== 'connected' && state !== 'degraded') {
      connection?.abort()
      connection = undefined
    } else if (connection === undefined) {
      connection = new AbortController()
      refresh()
    }
  })
}
