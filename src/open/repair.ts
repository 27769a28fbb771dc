// Store.repair(), which works on a closed store.

import { readBucketRecord } from '../bucket/record.js'
import { withObjects } from '../bucket/store/cold.js'
import { bucketRefusal } from '../bucket/store/refusal.js'
import { type NativeObjects, repair as nativeRepair } from '../core/addon/binding.js'
import { type ProgressOptions, runWithProgress } from '../core/addon/progress.js'
import { explainClosing } from '../core/closing-directories.js'
import { toDamage } from '../core/errors/errors.js'
import { unlessAborted } from '../core/loop/abort.js'
import { parseJson } from '../core/loop/platform.js'
import { type Integrity, readIntegrity } from '../integrity/options.js'
import type { LostEvents, LostValue, RepairReport } from '../types/index.js'
import {
  type RepairRun,
  recordSalvaged,
  refuseOtherPrefix,
  repairFromBucket,
} from './bucket/repair.js'
import type { CheckedRepairOptions } from './options.js'

/** The report as the addon returns it. */
type NativeReport = Omit<RepairReport, 'kept' | 'lost'> & {
  kept: string | null
  foreignFile: string | null
  lost: {
    replaced: LostEvents
    whole: number
    recordedTimes: number
    cut: { from: number; to: number } | null
    deletionsSinceUs: number | null
    signedHeadsFrom: number | null
  }
  lostValues: readonly (Pick<LostValue, 'kind'> & { readonly name: string | null })[]
}

export async function repair(
  directory: string,
  { dryRun, cut, bucket, skipsBucket, givenIntegrity, ...progressOptions }: CheckedRepairOptions,
): Promise<RepairReport> {
  if (bucket === undefined) {
    // The repair itself says what is wrong with a directory that cannot be read.
    const record = await readBucketRecord(directory).catch(() => undefined)
    const refusal = bucketRefusal(directory, record, { skipsBucket })
    if (refusal !== undefined) throw refusal
  }
  const integrity =
    givenIntegrity &&
    (await unlessAborted(readIntegrity(givenIntegrity, directory), progressOptions.signal))
  if (bucket !== undefined) await refuseOtherPrefix(directory, bucket.location)
  const report = await withObjects(bucket?.location, (objects) => {
    const run = (how: RepairRun) => repairFiles(directory, how, integrity, objects, progressOptions)
    return bucket === undefined
      ? run({ dryRun, cut })
      : repairFromBucket(bucket.location, { dryRun, cut }, progressOptions, run)
  })
  // The repair has succeeded, so its report must not be lost to an error here.
  await recordSalvaged(directory, report).catch(() => {})
  return report
}

async function repairFiles(
  directory: string,
  { dryRun, cut, copies }: RepairRun,
  integrity: Integrity | undefined,
  objects: NativeObjects | undefined,
  progressOptions: ProgressOptions,
): Promise<RepairReport> {
  // An abort undoes nothing. The completed part of the repair loses no more than the plan says.
  const text = await explainClosing(directory, () =>
    runWithProgress(
      progressOptions,
      (opening) => nativeRepair(directory, dryRun, cut, copies, integrity, objects, opening),
      async () => {},
    ),
  )
  const report = parseJson(text) as NativeReport
  const { damage, steps, events, lost, kept, foreignFile } = report
  const values = report.lostValues.map(({ kind, name }) =>
    Object.freeze(name === null ? { kind } : { kind, name: readableName(kind, name) }),
  )
  const { deletionsSinceUs, signedHeadsFrom } = lost
  return {
    dryRun,
    damage: Object.freeze(damage.map(toDamage)),
    steps: Object.freeze(steps.map((step) => Object.freeze(step))),
    events,
    lost: Object.freeze({
      ...lostEvents(lost),
      ...(deletionsSinceUs !== null && { deletionsSince: new Date(deletionsSinceUs / 1000) }),
      ...(signedHeadsFrom !== null && { signedHeadsFrom }),
      ...(values.length > 0 && { values: Object.freeze(values) }),
    }),
    kept: kept ?? undefined,
    ...(foreignFile !== null && { foreignFile }),
  }
}

/** Combines the events that were replaced with stubs and those that were cut off. */
function lostEvents({
  replaced,
  cut,
  whole,
  recordedTimes,
}: NativeReport['lost']): RepairReport['lost'] {
  const [first, last] = [replaced.ranges[0] ?? cut, cut ?? replaced.ranges.at(-1)]
  return {
    events: replaced.events + (cut === null ? 0 : cut.to - cut.from + 1),
    whole,
    ...(first && last && { positions: { from: first.from, to: last.to } }),
    ...(replaced.events > 0 && { replaced }),
    ...(cut !== null && { cut }),
    ...(recordedTimes > 0 && { recordedTimes }),
  }
}

/**
 * Converts the stored name of a value to one that users recognise, such as a snapshot's entity, or a consumer with its
 * waiting key or page.
 */
function readableName(kind: LostValue['kind'], name: string): string {
  const parts = name.split('\0')
  if (kind === 'waiting') return parts.filter(Boolean).join(': ')
  if (kind !== 'snapshot' && kind !== 'model') return name
  const [source, of = '', fold = ''] = parts
  return source === 'entity' ? of : fold
}
