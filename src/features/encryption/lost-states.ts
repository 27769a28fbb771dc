import type { StoreContext } from '../../log/context.js'
export async function statesLostWith(_c: StoreContext, _s: readonly string[]): Promise<string[]> {
  return []
}
