// Repairs a store with intact copies of its damaged segments from its bucket, so that their events are not lost.
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { FileSelection } from '../../bucket/download.js'
import type { BucketLocation } from '../../bucket/location.js'
import {
  BUCKET_FILE,
  hasColdSegments,
  readBucketRecord,
  writeBucketRecord,
} from '../../bucket/record.js'
import type { SegmentCopies } from '../../core/addon/binding.js'
import type { ProgressOptions } from '../../core/addon/progress.js'
import type { ErrorData } from '../../core/errors/error-data.js'
import { bucketError, fromSystem, hasCode } from '../../core/errors/errors.js'
import type { RepairReport, RepairStep } from '../../types/index.js'
import { fetchSegments } from './restore.js'

export interface RepairRun {
  readonly dryRun: boolean
  readonly cut: boolean
  readonly copies?: SegmentCopies
}

const LOSSY_ACTIONS: readonly RepairStep['action'][] = ['clear', 'copy', 'salvage', 'cut', 'remove']

/** Whether a repair would lose events, deletions or values. */
const losesData = ({ steps, lost }: RepairReport): boolean =>
  lost.events > 0 || steps.some(({ action }) => LOSSY_ACTIONS.includes(action))

/**
 * Throws if a store with cold segments is repaired with a different prefix. Under a mistyped one, every cold segment
 * would seem to be missing, and the repair would drop its events.
 */
export async function refuseOtherPrefix(
  directory: string,
  { label }: BucketLocation,
): Promise<void> {
  if (!(await hasColdSegments(directory))) return
  const record = await readBucketRecord(directory)
  if (record?.url === label) return
  throw bucketError(
    'diverged',
    `The store has cold segments, so a repair needs the bucket with which it was last opened, which ${record?.url ? `is ${record.url}` : 'is not known'}. If its objects are in ${label} now, write {"url":"${label}"} to its file ${BUCKET_FILE}.`,
  )
}

/**
 * Records the segments from which a repair has dropped events, because their names no longer show this after a
 * compaction. Without this record, the prefix could refuse the store even if the bucket has lost the same events.
 */
export async function recordSalvaged(
  directory: string,
  { dryRun, steps }: RepairReport,
): Promise<void> {
  const added = steps.filter(({ action }) => action === 'salvage').map(({ segment }) => segment)
  const record = dryRun || added.length === 0 ? undefined : await readBucketRecord(directory)
  if (!record?.url) return
  const salvaged = [...new Set([...(record.salvaged ?? []), ...added])]
  await writeBucketRecord(directory, { ...record, salvaged })
}

/** `run` plans or applies a repair of the local files. The bucket is used only if that repair would lose data. */
export async function repairFromBucket(
  location: BucketLocation,
  { dryRun, cut }: RepairRun,
  progressOptions: ProgressOptions,
  run: (how: RepairRun) => Promise<RepairReport>,
): Promise<RepairReport> {
  // Some damage cannot be salvaged, so the plan falls back to cutting it off.
  const plan = (given: Pick<RepairRun, 'copies'>): Promise<RepairReport> =>
    run({ ...given, dryRun: true, cut: false }).catch((error: unknown) => {
      if (!hasCode(error, 'ERR_FORMAT') && !hasCode(error, 'ERR_CORRUPT')) throw error
      return run({ ...given, dryRun: true, cut: true })
    })
  const withoutBucket = await plan({})
  if (!losesData(withoutBucket)) return dryRun ? withoutBucket : run({ dryRun, cut })
  const diverged = (): Error =>
    bucketError(
      'diverged',
      `The backup in ${location.label} has a different history from this store, so it cannot replace the damaged files. Pass the bucket to which this directory uploads, or else bucket: false or --no-bucket.`,
    )
  const folder = await mkdtemp(join(tmpdir(), 'tetralog-repair-')).catch((error: unknown) =>
    Promise.reject(fromSystem(tmpdir(), error)),
  )
  try {
    const names = await fetchSegments(
      location,
      folder,
      damagedFiles(withoutBucket),
      progressOptions,
    )
    const copies = { folder, names }
    // If the copies increase the loss, they belong to a different history.
    if ((await plan({ copies })).lost.events > withoutBucket.lost.events) throw diverged()
    return { ...(await run({ dryRun, cut, copies })), damage: withoutBucket.damage }
  } catch (error) {
    const isOfCopy =
      hasCode(error, 'ERR_FORMAT') && String((error as ErrorData).path).startsWith(folder)
    throw isOfCopy ? diverged() : error
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

function damagedFiles({ damage }: RepairReport): FileSelection {
  const ofLog = damage.filter(({ file }) => file === undefined)
  return {
    segments: [...new Set(ofLog.map(({ segment }) => segment))],
    stateLog: ofLog.length < damage.length,
  }
}
