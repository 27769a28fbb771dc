// Lets the erasures that wait at the same time share one compaction of the vault, whose cost grows with the vault. They
// run as a round: each deletes its keys, the vault is compacted once, and then each checks what is left.

import type { StoreContext } from '../../core/context.js'
import { perStore } from '../../core/context.js'
import type { Erased } from '../../types/index.js'
import { VAULT_CALLS } from '../vault/gate.js'

/** An erasure whose keys are deleted, but still in the vault's files. */
export interface UnpurgedErasure {
  /** Compacts the vault. Any erasure of a round can do that for all. */
  purge(): Promise<void>
  finish(): Promise<Erased>
}

type Begin = () => Promise<UnpurgedErasure | Erased>

interface Waiting extends PromiseWithResolvers<Erased> {
  readonly begin: Begin
}

/** The erasures that no round has taken yet, and before which all writing calls have settled. */
const readyErasures = perStore(() => new Set<Waiting>())

/** An erasure may take long, so later calls do not wait for it. `close()` does. */
export async function eraseInRound(store: StoreContext, begin: Begin): Promise<Erased> {
  const ready = readyErasures(store)
  const own: Waiting = { ...Promise.withResolvers<Erased>(), begin }
  // Another call's round may reject it before it is awaited.
  own.promise.catch(() => {})
  const joining = store.order.run(async () => void ready.add(own))
  joining.catch(own.reject)
  try {
    await store.order.runBeside(VAULT_CALLS, async () => {
      const round = [...ready]
      ready.clear()
      await runRound(round)
    })
  } catch (error) {
    // If a round has taken it, the caller gets the real outcome.
    await joining
    if (ready.delete(own)) throw error
  }
  return await own.promise
}

/** Settles each erasure by itself, so that one mistake fails no other call. */
async function runRound(round: readonly Waiting[]): Promise<void> {
  const unpurged = new Map<Waiting, UnpurgedErasure>()
  for (const waiting of round) {
    await waiting.begin().then((begun) => {
      if ('purge' in begun) unpurged.set(waiting, begun)
      else waiting.resolve(begun)
    }, waiting.reject)
  }
  let purging: Promise<void> | undefined
  for (const [{ resolve, reject }, { purge, finish }] of unpurged) {
    purging ??= purge()
    await purging.then(finish).then(resolve, reject)
  }
}
