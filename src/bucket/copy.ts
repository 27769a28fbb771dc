// Copies a restore point to another prefix, without using the local disk.
import { invalidArgument } from '../core/errors/errors.js'
import { type Bucket, SMALL_OBJECT_BYTES } from './backends/bucket.js'
import {
  encodeIncrement,
  encodeManifest,
  objectsOf,
  type RestoredPoint,
  withoutLost,
} from './format.js'
import { FOLDERS, isKeyIn, leaseKey, leaseOf } from './keys.js'
import { greatestLease, releasedLease } from './lease.js'
import type { Plan } from './plan.js'
import { probe } from './probe.js'
import { ignoreMissing, inParallel } from './work.js'

const OBJECTS_AT_ONCE = 4
/**
 * The key of an object that holds the store's id during a copy. It shows that the target's files come from an
 * interrupted copy, and not from a backup that has lost its manifests.
 */
const UNFINISHED = 'unfinished-copy'

/**
 * The manifest is written last, so the target has no backup until the copy is complete. Calling it again resumes the
 * copy.
 */
export async function copyTo(
  target: Bucket,
  plan: Plan,
  isRollback: boolean,
): Promise<RestoredPoint> {
  const { signal } = plan.history
  const { key, point, next, files, deferred, settings } = plan.manifest
  // The copy has no earlier restore points, so a deferred purge is complete there.
  const purgedMark = deferred?.mark ?? plan.manifest.purgedMark
  // A rollback omits the directory that wrote the history, so that the new prefix refuses that directory.
  const directory = isRollback ? undefined : plan.manifest.directory
  const before = await greatestLease(target, signal)
  const lease = leaseKey(before && before.id > leaseOf(key) ? before.id : leaseOf(key))
  const keys = new Set<string>()
  for (const folder of FOLDERS)
    for (const one of await target.list(folder, signal)) if (isKeyIn(folder, one)) keys.add(one)
  if ([...keys].some((one) => isKeyIn('manifests/', one)) || before?.released === false)
    throw invalidArgument(
      'target',
      `is in use: ${target.label} has a backup. Choose an empty prefix`,
    )
  const data = [...keys].filter((one) => isKeyIn('files/', one) || isKeyIn('increments/', one))
  if (
    data.length > 0 &&
    `${await target.get(UNFINISHED, SMALL_OBJECT_BYTES, signal).catch(ignoreMissing)}` !==
      point.store
  )
    throw invalidArgument(
      'target',
      `is in use: ${target.label} has files of a store. Choose an empty prefix`,
    )
  await probe(target, leaseOf(key), signal)
  await target.put(UNFINISHED, Buffer.from(point.store), signal)
  const essential = new Set(files.flatMap(({ objects }) => objects))
  const lost = new Set<string>()
  await inParallel(objectsOf({ files }), OBJECTS_AT_ONCE, async (object) => {
    if (keys.has(object.key)) return plan.advance(object.size)
    const bytes = await plan.fetch(object).catch(essential.has(object) ? undefined : ignoreMissing)
    if (bytes === undefined) lost.add(object.key)
    else await target.put(object.key, bytes, signal)
  })
  const stale = new Set([...keys].filter((one) => isKeyIn('increments/', one)))
  const reached = await plan.replay(async (increment, own) => {
    if (!stale.delete(own)) await target.put(own, encodeIncrement(increment), signal)
  })
  // Delete the increments that an earlier attempt copied beyond this restore point.
  await inParallel([...stale], OBJECTS_AT_ONCE, (one) => target.delete(one, signal))
  // Leave a released lease, so that the next writer's lease sorts after the manifest's.
  await target.put(
    lease,
    releasedLease(reached, isRollback ? reached.point.log.events : undefined),
    signal,
  )
  const copied = files.map((file) => withoutLost(file, lost))
  await target.put(
    key,
    encodeManifest({ point, next, directory, purgedMark, settings, files: copied }),
    signal,
  )
  await target.delete(UNFINISHED, signal).catch(() => {})
  return reached
}
