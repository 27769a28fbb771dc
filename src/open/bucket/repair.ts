// A repair that fetches damaged segments from the store's bucket, instead of giving up their events.
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { bucketError, fromSystem, hasCode } from '../../base/errors.js'
import type { BucketLocation } from '../../bucket/location.js'
import type { SegmentCopies } from '../../native/binding.js'
import type { ProgressOptions } from '../../native/progress.js'
import type { RepairReport, RepairStep } from '../../types/index.js'
import { fetchSegments } from './restore.js'

export interface RepairRun {
  readonly dryRun: boolean
  readonly cut: boolean
  readonly copies?: SegmentCopies
}

const LOSING: readonly RepairStep['action'][] = ['clear', 'copy', 'salvage', 'cut', 'remove']

/** Whether a repair gives up events, deletions or values. */
export const losesData = ({ steps, lost }: RepairReport): boolean =>
  lost.events > 0 || steps.some(({ action }) => LOSING.includes(action))

/** `run` plans or applies a repair of the local files. The bucket is asked only if that would lose something. */
export async function repairFromBucket(
  location: BucketLocation,
  { dryRun, cut }: RepairRun,
  watch: ProgressOptions,
  run: (how: RepairRun) => Promise<RepairReport>,
): Promise<RepairReport> {
  const alone = await run({ dryRun: true, cut: false })
  if (!losesData(alone)) return dryRun ? alone : run({ dryRun, cut })
  const diverged = (): Error =>
    bucketError(
      'diverged',
      `The backup in ${location.label} has another history than this store, so it cannot replace the damaged files. Give the bucket to which this directory uploads, or repair without one.`,
    )
  const folder = await mkdtemp(join(tmpdir(), 'tetralog-repair-')).catch((error: unknown) =>
    Promise.reject(fromSystem(tmpdir(), error)),
  )
  try {
    const copies = { folder, names: await fetchSegments(location, folder, wantedBy(alone), watch) }
    const plan = await run({ dryRun: true, cut: false, copies })
    // A missing file contradicts no copy, but its successor's links do.
    if (plan.lost.events > alone.lost.events) throw diverged()
    const report = dryRun && !cut ? plan : await run({ dryRun, cut, copies })
    return { ...report, damage: alone.damage }
  } catch (error) {
    const isOfCopy = hasCode(error, 'ERR_FORMAT') && (error as Error).message.includes(folder)
    throw isOfCopy ? diverged() : error
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
}

/** A file that only has a wrong name may be newer than its copy, and needs none. */
function wantedBy({ damage, steps }: RepairReport) {
  const renamed = steps.filter(({ action }) => action === 'rename').map(({ segment }) => segment)
  const ofLog = damage.filter(({ file, segment }) => !(file || renamed.includes(segment)))
  return {
    segments: [...new Set(ofLog.map(({ segment }) => segment))],
    stateLog: damage.some(({ file }) => file !== undefined),
  }
}
