// Lists the problems of a served store, for its route and its metrics.
import { listProblems } from '../../features/problems/problems.js'
import { askProblems } from '../../open/vault-port.js'
import { contextOf } from '../../store.js'
import type { Problem } from '../../types/index.js'
import type { HttpCall } from './route.js'

/** The vault stays in the program's thread, and is no business of a limited token. */
export function storeProblems({ store, vaultPort }: HttpCall): Promise<Problem[]> {
  const context = contextOf(store, 'problems')
  const mayAskVault = vaultPort !== undefined && !context.isLimited
  return listProblems(context, mayAskVault ? () => askProblems(vaultPort) : undefined)
}
