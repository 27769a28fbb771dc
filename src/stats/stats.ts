// Collects the result of `stats()` from the engine, the writer and the cluster.

import type { UploadStats } from '../bucket/store/interface.js'
import { bucketBackup, sharedBucketUrl } from '../bucket/store/interface.js'
import { CLUSTER_STATS } from '../cluster/interface/calls.js'
import { withVaultProblem } from '../cluster/interface/default-vault.js'
import type { StoreContext } from '../core/context.js'
import { fromNative } from '../core/errors/errors.js'
import { dateNow, parseJson } from '../core/loop/platform.js'
import { protection } from '../integrity/options.js'
import type { StoreStats } from '../types/index.js'
import { WRITER_STATS } from './calls.js'

export async function readStats(context: StoreContext): Promise<StoreStats> {
  const { access, session, queue, writer, info } = context
  const bucket = bucketBackup(context)
  try {
    const { native } = session
    const [text, ofWriter] = await Promise.all([
      native.statsNow?.() ?? native.stats(),
      access.mode !== 'embedded'
        ? writer.call(WRITER_STATS, undefined)
        : bucket && { bucket: bucket.stats() },
    ])
    const stats = parseJson(text) as StoreStats
    const ofNode = info.isNode ? await writer.call(CLUSTER_STATS, undefined) : undefined
    // The writer of a shared directory has not opened the vault.
    const cluster = await withVaultProblem(context, ofNode)
    const { bucket: ofUploader, ...rest } = ofWriter ?? {}
    const uploads = uploadStatsOf(context, ofUploader)
    return {
      ...stats,
      ...rest,
      ...(uploads && { bucket: { ...uploads, coldBytes: stats.coldBytes } }),
      ...(cluster && { cluster }),
      pendingAppends: queue.size,
    }
  } catch (error) {
    throw fromNative(error)
  }
}

/** Adds what only this process knows to the writer's status of the bucket. */
export function uploadStatsOf(
  context: StoreContext,
  ofWriter: UploadStats | undefined,
): UploadStats | undefined {
  const { session, info } = context
  const bucketUrl = sharedBucketUrl(context)
  const stats = ofWriter ?? (bucketUrl ? notUploading(bucketUrl, info.openedAt) : undefined)
  return stats && { ...stats, problem: stats.problem ?? session.health.bucketProblem }
}

/**
 * Returns the bucket status of a shared store whose writer has no bucket, and cannot hand its role to a process that
 * has one.
 */
function notUploading(url: string, since: number): UploadStats {
  const message = `The process that writes the store has no bucket, so nothing is uploaded to ${url} until it ends.`
  const lagMs = Math.max(dateNow() - since, 1)
  return { url, position: -1, lagMs, problem: { reason: 'unconfigured', message } }
}

/** Whether a protected store was opened without its keys, which is possible only for reading. */
export async function lacksKeys(context: StoreContext): Promise<boolean> {
  const { access, info } = context
  const integrity = protection(context)
  if (integrity !== undefined || access.mode === 'connected' || !info.readOnly) return false
  return (await readStats(context)).integrity !== undefined
}
