// The writer's calls that tell until when a journal or the restore points of a bucket have an erasure's data. The times
// that a compaction reports move on with each later deletion, so in a busy store they would never be reached.

import { createHash } from 'node:crypto'
import { readBucketRecord } from '../../bucket/record.js'
import { removalNote } from '../../bucket/removal-mark.js'
import { restorePointsExpiry } from '../../bucket/restore-points.js'
import { bucketBackup } from '../../bucket/store/interface.js'
import { clusterNode } from '../../cluster/interface/node.js'
import type { CallDeclaration } from '../../core/calls/writer.js'
import type { WriterContext } from '../../core/context.js'
import { dateNow } from '../../core/loop/platform.js'
import { checkStrings } from '../../core/read/filter.js'
import { outstandingPurge } from '../../deletion/compaction/purge-bucket.js'
import { deletionReading } from '../../deletion/deletions.js'

/** Returns until when a node's journal has the events that were written before a time, and have been deleted since. */
export const JOURNAL_UNTIL: CallDeclaration<number, number | undefined> = {
  name: 'journalUntil',
  action: 'erase()',
  right: 'read',
}

/** The journal is pruned in order, so the first deletion after that time decides. Each later one has raised the epoch. */
export async function journalUntilHere(
  context: WriterContext,
  time: number,
): Promise<number | undefined> {
  const { deletionEpoch } = context.addon
  const deletions = await deletionReading(context).toArray()
  const since = deletions.filter(({ kind, at }) => kind !== 'retention' && Number(at) >= time)
  return clusterNode(context)?.deletedDataUntil(deletionEpoch - Math.max(since.length - 1, 0))
}

/** An erasure's plaintext that the store's own files no longer have. */
export interface RemovedPlaintext {
  /** Descriptions, each of which covers all of it. Only their hashes are stored. */
  readonly of: readonly string[]
  /** Whether it includes expired events, which the removal mark does not cover. */
  readonly hasExpired: boolean
}

/** Records that the files are free of the plaintext now, for each description that has no earlier time. */
export const NOTE_PLAINTEXT_GONE: CallDeclaration<RemovedPlaintext, void> = {
  name: 'notePlaintextGone',
  action: 'erase()',
  right: 'append',
  writes: 'checkpoint',
}

export async function notePlaintextGoneHere(
  context: WriterContext,
  { of, hasExpired }: RemovedPlaintext,
): Promise<void> {
  const { state } = context
  const cluster = clusterNode(context)
  const names = namesOf(of)
  const known = await state.getMany('node', names)
  // Each node purges expired events in its own time, and any of them may upload the next base.
  if (hasExpired && known.includes(undefined)) await cluster?.purges.request('expired')
  const value = Buffer.from(String(dateNow()))
  const values = names
    .filter((_, nth) => known[nth] === undefined)
    .map((name) => ({ kind: 'node', name, value, dependsOn: -1 }) as const)
  // With a new mark, `compact({ purgeBucket: true })` ends the restore points that have the expired events.
  const mark = hasExpired && values.length === names.length ? [removalNote()] : []
  await state.commit([...values, ...mark], [])
}

/** The times by which the copies should have lost the plaintext. A copy that is known to have lost it has none. */
interface CopiesUntil {
  /** When the files were first found free of it. */
  readonly goneAt: number
  readonly bucket?: number | undefined
  readonly journal?: number | undefined
}

export const COPIES_UNTIL: CallDeclaration<RemovedPlaintext, CopiesUntil> = {
  name: 'copiesUntil',
  action: 'erase()',
  right: 'read',
}

/** Only a collection or a pruning that has happened counts. The clock merely gives the estimate. */
export async function copiesUntilHere(
  context: WriterContext,
  { of, hasExpired }: RemovedPlaintext,
): Promise<CopiesUntil> {
  const { state } = context
  const cluster = clusterNode(context)
  const noted = (await state.getMany('node', namesOf(of))).flatMap((value) =>
    value === undefined ? [] : Number(Buffer.from(value).toString()),
  )
  const goneAt = noted.length > 0 ? Math.min(...noted) : dateNow()
  const journal = await cluster?.writtenDataUntil(goneAt)
  const bucket = await restorePointsUntil(context, goneAt, !hasExpired || noted.length > 0)
  return { goneAt, journal, bucket }
}

/** Returns until when restore points have what the files lost at a time. `isMarked` says that a purge covers it. */
export async function restorePointsUntil(
  context: WriterContext,
  goneAt: number,
  isMarked = true,
): Promise<number | undefined> {
  const { directory } = context
  const bucket = bucketBackup(context)
  const record = directory === undefined ? undefined : await readBucketRecord(directory)
  if (bucket === undefined && record === undefined) return undefined
  if ((bucket?.keptSince ?? 0) > goneAt) return undefined
  if (isMarked && (await outstandingPurge(context)) === undefined) return undefined
  return restorePointsExpiry(goneAt, record?.historyMs)
}

const namesOf = (descriptions: readonly string[]): string[] =>
  checkStrings(descriptions, 'of').map(
    (one) => `erasure/${createHash('sha256').update(one).digest('base64url')}`,
  )
