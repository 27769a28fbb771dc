// Tells the writer of damage that a shared store's reader has found, so that the store refuses writes as an embedded one
// does. The writer reads the place itself, because a reader may still remember damage that has since been repaired.

import type { StoreContext } from '../../core/context.js'
import { onCorruption } from '../../core/errors/errors.js'
import { CHECK_DAMAGE } from '../../problems/calls.js'
import type { RpcClient } from '../rpc/client.js'

/** Returns a function that resolves once the writer has checked all damage that the reader knows. */
export function reportDamage({ info, session }: StoreContext, rpc: RpcClient): () => Promise<void> {
  let told: { peer: unknown; count: number; checked: Promise<void> } | undefined
  const tell = async (): Promise<void> => {
    const { damage, readOnly } = info
    if (damage.length === 0 || readOnly || session.closed) return
    if (told?.peer === rpc.peer && told.count === damage.length) return told.checked
    const message = `The store is damaged, and refuses writes: ${damage[0]?.reason}. Run 'tetralog verify'.`
    const refusal = { code: 'ERR_READ_ONLY', message, written: false } as const
    rpc.appendRefusal = refusal
    const checked = rpc
      .call(CHECK_DAMAGE, damage.at(-1)?.positions)
      .catch(() => {
        told = undefined
      })
      .finally(() => {
        if (rpc.appendRefusal === refusal) rpc.appendRefusal = undefined
      })
    told = { peer: rpc.peer, count: damage.length, checked }
    return checked
  }
  const listener = (): void => void tell()
  onCorruption.add(listener)
  rpc.watch(() => rpc.state === 'closed' && onCorruption.delete(listener))
  return tell
}
