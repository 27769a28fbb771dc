// What `tetralog verify` and `tetralog takeover` do with the bucket of a store that is open for reading.
import { mkdtemp, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { BucketLocation } from '../../bucket/location.js'
import { coldSegmentsIn, readBucketRecord } from '../../bucket/record.js'
import type { StoreContext } from '../../core/context.js'
import { bucketError, fromSystem } from '../../core/errors/errors.js'
import { protection } from '../../integrity/options.js'
import type { RestorePoint } from '../../types/index.js'
import { claimOf } from './claim.js'
import { publicPoint, type RestoreControls, withThread } from './restore.js'

/**
 * Tests the backup: restores its newest point below the folder `scratch`, as a new machine would, and removes the copy.
 * The store's own cold segments are skipped, because the caller has read them while verifying the store.
 */
export async function tryRestore(
  context: StoreContext,
  location: BucketLocation,
  scratch: string,
  controls: RestoreControls,
): Promise<RestorePoint> {
  const { path, info } = context
  const integrity = protection(context)
  const folder = await mkdtemp(join(scratch, 'tetralog-verify-')).catch((error: unknown) =>
    Promise.reject(fromSystem(scratch, error)),
  )
  return withThread(location, controls, async (job) => {
    const [, { store }] = await job.worker.link.call('points', undefined)
    if (store !== info.id)
      throw bucketError(
        'diverged',
        `${location.label} has the backup of another store, with the id ${store}. Check the prefix.`,
      )
    const { point } = await job.download(folder, { asOf: undefined, keepsCold: true }, integrity)
    await job.worker.link.call('checkCold', await coldSegmentsIn(path as string))
    return publicPoint(point)
  }).finally(() => rm(folder, { recursive: true, force: true }))
}

/** Returns the prefix's objections to the store. Without `dryRun`, the prefix accepts the store at its next start. */
export async function takeOverPrefix(
  { path, info, session }: StoreContext,
  location: BucketLocation,
  {
    dryRun,
    isNode,
    signal,
  }: { readonly dryRun: boolean; readonly isNode: boolean; readonly signal?: AbortSignal },
): Promise<string[]> {
  const claim = await claimOf(
    path as string,
    await readBucketRecord(path as string),
    location.label,
  )
  const takeover = {
    ...claim,
    isNode,
    isCommand: true,
    key: session.addon.key(),
    store: info.id,
    dryRun,
  }
  return withThread(location, { signal, onProgress: undefined }, ({ worker }) =>
    worker.link.call('takeOver', takeover),
  )
}
