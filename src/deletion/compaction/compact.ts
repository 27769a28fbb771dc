// Implements `compact()`, which purges hidden data from the files. The engine rewrites the log. Saved states are
// cleaned up here first, because the engine does not know what they contain.

import { keepsCopies, removalMark } from '../../bucket/removal-mark.js'
import { bucketBackup } from '../../bucket/store/interface.js'
import { clusterNode } from '../../cluster/interface/node.js'
import { keyId, type NativeCompaction } from '../../core/addon/binding.js'
import { reportProgress, withProgress } from '../../core/calls/progress.js'
import type { Call } from '../../core/calls/writer.js'
import type { StoreContext, WriterContext } from '../../core/context.js'
import { isOutdatedDecision, keyError } from '../../core/errors/errors.js'
import { channels, traced } from '../../core/health/telemetry.js'
import { unlessAborted } from '../../core/loop/abort.js'
import { boolean, optionalSignal, readFields } from '../../core/validate/options.js'
import { progressListener } from '../../core/validate/progress.js'
import { projectionRegistry } from '../../folds/projections/registry.js'
import { recentStates } from '../../folds/recent-states.js'
import { protection } from '../../integrity/options.js'
import { readStats } from '../../stats/stats.js'
import type { Compacted, Progress, UnreadableState } from '../../types/index.js'
import {
  COMPACT,
  COMPACT_DRY_RUN,
  type Compaction,
  type CompactionResult,
  type Unpurged,
} from '../calls.js'
import { compactFiles, filesLeft } from './compact-files.js'
import { outstandingPurge, withBucketPurge } from './purge-bucket.js'
import { purgeStates, removeOutdatedStates } from './purge-states.js'

export async function compactStore(context: StoreContext, options: unknown): Promise<Compacted> {
  const fields = readFields(options ?? {}, 'options', [
    'dryRun',
    'rekey',
    'purgeBucket',
    'signal',
    'onProgress',
  ])
  const dryRun = fields.dryRun !== undefined && boolean(fields.dryRun, 'options.dryRun')
  const rekey = fields.rekey !== undefined && boolean(fields.rekey, 'options.rekey')
  const purgeBucket =
    fields.purgeBucket !== undefined && boolean(fields.purgeBucket, 'options.purgeBucket')
  const signal = optionalSignal(fields.signal)
  const onProgress = progressListener<Progress>(fields.onProgress)
  context.session.refuseIfClosed()
  signal?.throwIfAborted()
  const { session, writer, order } = context
  const report = (progress: Progress): void => {
    session.renewSource()
    onProgress?.(progress)
  }
  const compact = async (): Promise<Compacted> => {
    // The compaction starts after earlier calls. It may take long, so later calls do not wait for it.
    await order.run(async () => {}, { signal })
    if (rekey && (await readStats(context)).integrity === undefined) {
      throw keyError('unprotected', 'The store is not protected, so it has no keys to replace.')
    }
    const compaction = {
      rekey,
      purgeBucket,
      dryRun,
      keyId: rekey ? firstKeyId(context) : undefined,
    }
    const { bucketUntil, journalUntil, ...compacted } = await withProgress(signal, report, (call) =>
      writer.call(dryRun ? COMPACT_DRY_RUN : COMPACT, compaction, call),
    )
    return {
      ...compacted,
      ...(bucketUntil !== undefined && { bucketUntil: new Date(bucketUntil) }),
      ...(journalUntil !== undefined && { journalUntil: new Date(journalUntil) }),
    }
  }
  try {
    return await (dryRun ? compact() : traced(channels.compaction, { path: context.path }, compact))
  } finally {
    session.renewSource()
    if (!dryRun) recentStates(context).clear()
  }
}

/** The writer's side of `compact()`. */
export async function compactHere(
  context: WriterContext,
  { rekey, purgeBucket, dryRun, keyId: wanted }: Compaction,
  call: Call<Progress>,
): Promise<CompactionResult> {
  const what = rekey ? 'rekey' : 'all'
  if (wanted !== undefined && wanted !== firstKeyId(context)) {
    const message = `The process that writes the store has another first key, so nothing was rewritten: restart it with the key ${wanted} first.`
    throw keyError('unknown', message)
  }
  const { session } = context
  const { signal } = call
  const onProgress = (progress: Progress): void => reportProgress(call, progress)
  if (dryRun) {
    const { bytes, unreadable } = await removeOutdatedStates(context, dryRun, signal)
    const { deletionEpoch } = session.native
    const compacted = await compactFiles(session, what, deletionEpoch, {
      dryRun,
      signal,
      onProgress,
    })
    return withUnreadable({ ...compacted, bytes: compacted.bytes + bytes }, unreadable)
  }
  const { result, purged } = await andPurgeBucket(context, what, purgeBucket, async () => {
    for (;;) {
      const { deletionEpoch, unreadable, keptFilters } = await purgeStates(context, signal)
      try {
        const compacted = await compactFiles(session, what, deletionEpoch, { signal, onProgress })
        return withUnreadable(
          { ...compacted, ...(keptFilters.length > 0 && { keptFilters }) },
          unreadable,
        )
      } catch (error) {
        // Another node undeleted something meanwhile, so start again.
        if (!isOutdatedDecision(error)) throw error
      }
    }
  })
  if (purgeBucket) await clusterNode(context)?.purges.request('buckets')
  await unlessAborted(purged, signal)
  const { bucketUntil, journalUntil, bucketKeepsVersions } = await unpurgedHere(context)
  return {
    ...result,
    bucketUntil,
    journalUntil,
    ...(bucketKeepsVersions && { bucketKeepsVersions }),
  }
}

function andPurgeBucket(
  context: WriterContext,
  what: NativeCompaction,
  purgeBucket: boolean,
  compact: () => Promise<CompactionResult>,
) {
  const { session } = context
  const { deletionEpoch, expiries } = session.native
  async function purgedMark(): Promise<string | undefined> {
    // A compaction may leave some events for the next one, such as those whose deletion another node may still undo. A
    // dry run counts them.
    const rest = await compactFiles(session, 'all', deletionEpoch, { dryRun: true }).catch(
      () => undefined,
    )
    // The dry run also counts events that have expired meanwhile, but the removal mark does not cover expired events.
    const hasExpired = rest !== undefined && what !== 'final' && context.addon.expiries !== expiries
    return rest?.events === 0 || hasExpired ? removalMark(context, deletionEpoch) : undefined
  }
  const endsHistory = what === 'rekey' ? 'always' : purgeBucket ? 'ifRemoved' : 'never'
  return withBucketPurge(context, { endsHistory, compact, purgedMark })
}

function firstKeyId(context: StoreContext): string | undefined {
  const integrity = protection(context)
  return integrity && Buffer.from(keyId(integrity.keys[0])).toString('hex')
}

const withUnreadable = (
  compacted: CompactionResult,
  states: readonly UnreadableState[],
): CompactionResult =>
  states.length === 0 ? compacted : { ...compacted, unreadableStates: states }

/** Purges from this node's files the deletions that a compaction on any node has made final. */
export async function compactFinal(context: WriterContext, purgeBucket: boolean): Promise<void> {
  const { session } = context
  const { deletionEpoch } = session.native
  await projectionRegistry(context).renew()
  await traced(channels.compaction, { path: session.path }, () =>
    andPurgeBucket(context, 'final', purgeBucket, () =>
      compactFiles(session, 'final', deletionEpoch),
    ),
  )
  recentStates(context).clear()
}

export async function unpurgedHere(context: WriterContext): Promise<Unpurged> {
  const hasFilesLeft = (filesLeft.get(context.session.addon) ?? 0) > 0
  const { bucket, bucketUntil } = (await outstandingPurge(context)) ?? {}
  const journalUntil = await clusterNode(context)?.deletedDataUntil()
  const hasFormerBucket = bucketBackup(context)?.formerUrl !== undefined
  const hasCopies = await keepsCopies(context)
  const bucketKeepsVersions = bucketBackup(context)?.keepsVersions === true
  return {
    hasFilesLeft,
    hasCopies,
    hasFormerBucket,
    bucket,
    bucketKeepsVersions,
    bucketUntil,
    journalUntil,
  }
}
