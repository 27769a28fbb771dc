// Refuses a vault that is less durable than its store. The store's encrypted events would outlive their keys.

import { bucketDurability } from '../../bucket/store/durability.js'
import { sharedBucketUrl } from '../../bucket/store/interface.js'
import type { StoreContext } from '../../core/context.js'
import { invalidArgument } from '../../core/errors/errors.js'

/** What a store survives. */
export interface Survival {
  /** The end of its process. */
  readonly isOnDisk: boolean
  /** The loss of its machine, through a bucket or a journal. */
  readonly hasCopy: boolean
}

export const survivalOf = (store: StoreContext): Survival => ({
  isOnDisk:
    store.access.mode === 'connected' ? !store.access.isServedFromMemory : store.path !== undefined,
  hasCopy:
    store.info.isNode ||
    bucketDurability(store).level !== undefined ||
    sharedBucketUrl(store) !== undefined,
})

export function refuseLessDurable(vault: StoreContext, store: Survival): void {
  const { isOnDisk, hasCopy } = survivalOf(vault)
  const refusal = (problem: string) =>
    invalidArgument(
      'options.encryption.vault',
      `${problem}. If you back it up in another way, set encryption.vaultIsBackedUp: true`,
    )
  if (store.isOnDisk && !isOnDisk)
    throw refusal(
      "is in memory, but the store is on disk, so its encrypted events would be unreadable after a restart: open the vault with Store.open('./vault')",
    )
  if (store.hasCopy && !hasCopy)
    throw refusal(
      "has no bucket or journal, but the store has one, so its encrypted events would be unreadable after the loss of a machine: give the vault its own, as in Store.open('./vault', { bucket: { url: 's3://acme/shop-vault' } }), or with --bucket for its server",
    )
}
