// Lists the problems of a served store, for its route and its metrics.
import { listProblems } from '../../problems/problems.js'
import { contextOf } from '../../store.js'
import type { Problem } from '../../types/index.js'
import { askProblems } from '../program/vault-port.js'
import type { HttpCall } from './route.js'

/** The vault stays in the program's thread, and is no business of a limited token. */
export function storeProblems({ store, vaultPort }: HttpCall): Promise<Problem[]> {
  const context = contextOf(store, 'problems')
  const mayAskVault = vaultPort !== undefined && !context.access.isLimited
  return listProblems(context, mayAskVault ? () => askProblems(vaultPort) : undefined)
}
