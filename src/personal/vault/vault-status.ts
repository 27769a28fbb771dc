// Reports how a store's vault is backed up, as far as this process can know.

import type { StoreContext } from '../../core/context.js'
import { readStats } from '../../stats/stats.js'
import type { BucketStats } from '../../types/index.js'

export interface VaultStatus {
  readonly id: string
  readonly backup: 'bucket' | 'journal' | 'none' | 'unknown'
  readonly bucket?: Pick<BucketStats, 'lagMs' | 'problem'>
}

/**
 * `id` is the id of the vault that the store is bound to. If that is not `vault`, the backup is reported as unknown.
 */
export async function vaultStatus(vault: StoreContext, id = vault.info.id): Promise<VaultStatus> {
  if (id !== vault.info.id) return { id, backup: 'unknown' }
  const { bucket, cluster } = await readStats(vault)
  if (bucket !== undefined)
    return { id, backup: 'bucket', bucket: { lagMs: bucket.lagMs, problem: bucket.problem } }
  // A read-only store cannot see whether its writer uploads.
  if (vault.info.readOnly) return { id, backup: 'unknown' }
  return { id, backup: cluster === undefined ? 'none' : 'journal' }
}
