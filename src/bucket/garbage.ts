// Deletes the objects that no restore point needs any more.
import { objectsOf } from './format.js'
import type { History, KeyedManifest } from './history.js'
import { FOLDERS, incrementNumber, isKeyIn, leaseKey, leaseOf } from './keys.js'
import { inParallel, SMALL_AT_ONCE } from './work.js'

/**
 * Deletes everything that the restore points from `since` on do not need. The caller must have put `newest`, confirmed
 * its lease afterwards, and must put no other manifest meanwhile. Returns the keys of objects that `newest` lists but
 * the bucket lacks.
 */
export async function collectGarbage(
  history: History,
  newest: KeyedManifest,
  since: number,
): Promise<Set<string>> {
  const { bucket, signal } = history
  const own = leaseOf(newest.key)
  const needed = new Set([leaseKey(own)])
  // The increments within one lease are numbered consecutively across its manifests, so one range for each lease is
  // enough.
  const increments = new Map<string, { readonly next: number; readonly end: number }>()
  for await (const manifest of history.ancestry(newest)) {
    const { key, next, end = Number.POSITIVE_INFINITY } = manifest
    needed.add(key)
    for (const object of objectsOf(manifest)) needed.add(object.key)
    increments.set(leaseOf(key), { next, end: increments.get(leaseOf(key))?.end ?? end })
    if (manifest.point.at <= since) break
  }
  const isNeeded = (key: string): boolean => {
    if (needed.has(key) || leaseOf(key) > own) return true
    const kept = isKeyIn('increments/', key) ? increments.get(leaseOf(key)) : undefined
    return (
      kept !== undefined && incrementNumber(key) >= kept.next && incrementNumber(key) < kept.end
    )
  }
  const missing = new Set(objectsOf(newest).map(({ key }) => key))
  // Manifests are deleted first, so that an interruption leaves no manifest without its objects.
  for (const folder of FOLDERS) {
    const keys = (await bucket.list(folder, signal)).filter((key) => isKeyIn(folder, key))
    for (const key of keys) missing.delete(key)
    const garbage = keys.filter((key) => !isNeeded(key))
    await inParallel(garbage, SMALL_AT_ONCE, (key) => bucket.delete(key, signal))
  }
  return missing
}
