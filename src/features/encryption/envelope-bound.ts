import type { StoreContext } from '../../log/context.js'
export async function newestEnvelopeBound(_c: StoreContext): Promise<number | undefined> {
  return undefined
}
