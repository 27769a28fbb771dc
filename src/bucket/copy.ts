// Copies a restore point to another prefix, without using the local disk.
import { invalidArgument } from '../base/errors.js'
import type { Bucket } from './backends/bucket.js'
import { encodeIncrement, encodeManifest, objectsOf } from './format.js'
import { FOLDERS, isKeyIn, leaseKey, leaseOf } from './keys.js'
import { releasedLease } from './lease.js'
import type { Plan, RestoredPoint } from './plan.js'
import { inParallel } from './work.js'

const OBJECTS_AT_ONCE = 4

/**
 * The manifest is written last, so the target has no backup until the copy is complete. Calling it again resumes the
 * copy.
 */
export async function copyTo(target: Bucket, plan: Plan): Promise<RestoredPoint> {
  const { signal } = plan.history
  const { key, point, next, files } = plan.manifest
  const lease = leaseKey(leaseOf(key))
  const keys = new Set<string>()
  for (const folder of FOLDERS)
    for (const one of await target.list(folder, signal)) if (isKeyIn(folder, one)) keys.add(one)
  if (
    [...keys].some(
      (one) => isKeyIn('manifests/', one) || (isKeyIn('leases/', one) && one !== lease),
    )
  )
    throw invalidArgument(
      'target',
      `is in use: ${target.label} has a backup. Choose an empty prefix`,
    )
  await inParallel(objectsOf({ files }), OBJECTS_AT_ONCE, async (object) => {
    if (keys.has(object.key)) plan.advance(object.size)
    else await target.put(object.key, await plan.fetch(object), signal)
  })
  const stale = new Set([...keys].filter((one) => isKeyIn('increments/', one)))
  const reached = await plan.replay(async (increment, own) => {
    if (!stale.delete(own)) await target.put(own, encodeIncrement(increment), signal)
  })
  // Delete the increments that an earlier attempt copied beyond this restore point.
  await inParallel([...stale], OBJECTS_AT_ONCE, (one) => target.delete(one, signal))
  // Leave a released lease, so that the next writer's lease sorts after the manifest's.
  await target.put(lease, releasedLease(), signal)
  await target.put(key, encodeManifest({ point, next, files }), signal)
  return reached
}
