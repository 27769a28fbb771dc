// The writer's calls that tell until when a journal or the restore points of a bucket have an erasure's data. The times
// that a compaction reports move on with each later deletion, so in a busy store they would never be reached.

import { createHash } from 'node:crypto'
import { readBucketRecord } from '../../log/bucket-record.js'
import { checkStrings } from '../../log/read/filter.js'
import { COLLECT_MS } from '../../log/restore-points.js'
import type { CallDeclaration } from '../../log/writer.js'
import type { DeletionContext } from '../deletion/context.js'
import { deletionReading } from '../deletion/deletions.js'

/** Returns until when a node's journal has the events that were written before a time, and have been deleted since. */
export const JOURNAL_UNTIL: CallDeclaration<number, number | undefined> = {
  name: 'journalUntil',
  action: 'erase()',
  right: 'read',
}

/** The journal is pruned in order, so the first deletion after that time decides. Each later one has raised the epoch. */
export async function journalUntilHere(
  context: DeletionContext,
  time: number,
): Promise<number | undefined> {
  const { deletionEpoch } = context.addon
  const deletions = await deletionReading(context).toArray()
  const since = deletions.filter(({ kind, at }) => kind !== 'retention' && Number(at) >= time)
  return context.cluster?.deletedDataUntil(deletionEpoch - Math.max(since.length - 1, 0))
}

export interface BucketDeadline {
  /** Descriptions of data that the store's own files no longer have. Each covers all of the erasure's plaintext. */
  readonly of: readonly string[]
  /** The time until which the restore points have any deleted data. */
  readonly until: number
}

/** Records a time for each description, unless it has one, and returns the earliest. Only hashes are stored. */
export const NOTE_BUCKET_DEADLINE: CallDeclaration<BucketDeadline, number> = {
  name: 'noteBucketDeadline',
  action: 'erase()',
  right: 'admin',
  writes: 'checkpoint',
}

export async function noteDeadlineHere(
  { state, bucket, directory, openedAt }: DeletionContext,
  { of, until }: BucketDeadline,
): Promise<number> {
  // A deadline is void once the length of the history changes.
  const historyMs = directory && (await readBucketRecord(directory))?.historyMs
  let earliest = until
  for (const description of checkStrings(of, 'of')) {
    const name = `erasure/${createHash('sha256').update(`${historyMs} ${description}`).digest('base64url')}`
    const value = await state.change('node', name, (known) => known ?? Buffer.from(String(until)))
    earliest = Math.min(earliest, Number(Buffer.from(value as Uint8Array).toString()))
  }
  // Restore points expire only while the bucket works, and a writer has run for long enough to collect them.
  if (bucket === undefined || bucket.stats().problem !== undefined) return until
  return Math.max(earliest, Math.min(until, openedAt + COLLECT_MS))
}
