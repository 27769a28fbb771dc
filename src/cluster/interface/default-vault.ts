// The vault that a store opens for itself (`open/default-vault.ts`). The program cannot reach it, so it counts as a part of the node.

import { perStore, type StoreContext } from '../../core/context.js'
import type { ClusterStats, NodeProblem } from '../../types/index.js'
import { CLUSTER_STATS } from './calls.js'

/** The vault, if the store has opened one for itself. */
export const defaultVault = perStore<StoreContext>()

/** Asks for `nodeProblemOf()` the vault if another thread has opened it, as for the server of a shared directory. */
export const askDefaultVault = perStore<() => Promise<NodeProblem | undefined>>()

export async function nodeProblemOf({
  info,
  writer,
}: StoreContext): Promise<NodeProblem | undefined> {
  return info.isNode ? (await writer.call(CLUSTER_STATS, undefined))?.problem : undefined
}

/**
 * Adds a problem of the default vault that does not end by itself. A failover can lose entries of the vault's journal
 * alone, and a health check must then restart the node too.
 */
export async function withVaultProblem(
  store: StoreContext,
  stats: ClusterStats | undefined,
): Promise<ClusterStats | undefined> {
  if (stats === undefined || stats.problem !== undefined) return stats
  const vault = defaultVault(store)
  const problem = await (vault ? nodeProblemOf(vault) : askDefaultVault(store)?.())
  if (problem === undefined || problem.reason === 'away') return stats
  return { ...stats, problem: { ...problem, message: `In the vault: ${problem.message}` } }
}
