// Brings an outdated directory up to date from its bucket, as when a deployment is rolled back to the previous machine.
// bucket/admission.ts decides whether a directory is outdated, which means that it has nothing to lose.

import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import {
  type BucketRecord,
  coldSegmentsIn,
  readBucketRecord,
  writeBucketRecord,
} from '../../bucket/record.js'
import { laterSettings } from '../../bucket/recorded-settings.js'
import { type BucketSettings, settingsIn } from '../../bucket/store/options.js'
import { lockDirectory } from '../../core/addon/binding.js'
import { closeStore } from '../../core/close.js'
import { bucketReason, fromNative, fromSystem, hasCode } from '../../core/errors/errors.js'
import { logResolved } from '../../core/health/conditions.js'
import { now, wait } from '../../core/loop/platform.js'
import { announceOpening, readDiscoveryFile } from '../../remote/shared/discovery-file.js'
import { openDirectory } from '../embedded.js'
import { type OpenOptions, settings } from '../options.js'
import { isReplaceable, isVacant, replaceStore } from '../staging.js'
import { claimOf } from './claim.js'
import { type RestoreJob, withThread } from './restore.js'

const LOCK_POLL_MS = 50

interface UpdateOptions extends OpenOptions {
  readonly bucket: BucketSettings
}

/** Calls `open`. If the prefix refuses the directory only because it is outdated, updates it and calls `open` again. */
export async function updatingIfOutdated<T>(
  path: string,
  options: OpenOptions,
  open: () => Promise<T>,
): Promise<T> {
  const { bucket, readOnly, node } = options
  if (bucket === undefined || readOnly || node !== undefined) return open()
  const directory = resolve(path)
  // If the record cannot be read, `open()` reports what is wrong with the directory.
  const before = await readBucketRecord(directory).catch(() => undefined)
  if (before?.url !== bucket.location.label || (await isVacant(directory))) return open()
  try {
    return await open()
  } catch (refusal) {
    // Another process may have begun an update, and removed the files while this one was opening them.
    if (await hasChanged(directory, before).catch(() => false)) return open()
    if (bucketReason(refusal) !== 'diverged') throw refusal
    const isUpdated = await lockAndUpdate(directory, { ...options, bucket }, before).catch(
      (error: unknown) => Promise.reject(fromSystem(directory, error)),
    )
    if (!isUpdated) throw refusal
    return open()
  }
}

/** Whether an update has begun or ended since the record was read. */
const hasChanged = async (directory: string, before: BucketRecord): Promise<boolean> =>
  (await isVacant(directory)) ||
  (await readBucketRecord(directory))?.origin?.lease !== before.origin?.lease

/** Returns whether the directory has been updated. If several processes share it, the first to lock it updates it. */
async function lockAndUpdate(
  directory: string,
  options: UpdateOptions,
  before: BucketRecord,
): Promise<boolean> {
  const { signal, shared, lockTimeoutMs = shared ? Number.POSITIVE_INFINITY : 0 } = options
  for (const deadline = now() + lockTimeoutMs; ; await wait(LOCK_POLL_MS)) {
    signal?.throwIfAborted()
    const lock = await lockDirectory(directory).catch((thrown: unknown) => {
      const error = fromNative(thrown)
      return hasCode(error, 'ERR_LOCKED') ? (error as { pid?: number }) : Promise.reject(error)
    })
    if ('release' in lock) {
      try {
        return (await hasChanged(directory, before)) || (await update(directory, options))
      } finally {
        lock.release()
      }
    }
    // A writer that has finished opening keeps the lock. It has either updated the directory, or has no bucket.
    const writer = await readDiscoveryFile(directory)
    const isTaken = writer !== undefined && !writer.isOpening && writer.pid === lock.pid
    if (await hasChanged(directory, before)) return true
    if (isTaken || now() >= deadline) return false
  }
}

async function update(directory: string, options: UpdateOptions): Promise<boolean> {
  const { bucket, integrity, shared } = options
  const record = await readBucketRecord(directory)
  // With a pending purge, an update would bring back the data that a compaction has removed from this directory.
  if (record === undefined || record.purge || !isReplaceable(directory)) return false
  if (shared) await announceOpening(directory)
  return withThread(bucket.location, options, async (job) => {
    const lease = await takeLeaseIfOutdated(job, directory, options, record)
    if (lease === undefined) return false
    const download = async (stage: string) => {
      const downloaded = await job.download(stage, { asOf: undefined, keepsCold: true }, integrity)
      // Segments that have become cold since are about to leave this disk, so their objects must be intact.
      await job.worker.link.call('checkCold', await coldSegmentsIn(directory))
      return downloaded
    }
    await replaceStore(directory, download, ({ span, settings: recorded }) =>
      writeBucketRecord(directory, {
        ...record,
        ...laterSettings(settingsIn(record), recorded, false),
        origin: { ...span, lease },
      }),
    )
    const kept = ['torn', 'damaged'].filter((name) => existsSync(join(directory, name)))
    const advice = kept.map(
      (name) =>
        ` Its folder ${name}/ may have data that was deleted since: remove it, or compact the store.`,
    )
    const message = `Another directory has continued the store in ${bucket.location.label}, so ${directory} was brought up to date from there. It had nothing that the bucket lacks.${advice.join('')}`
    logResolved({ code: 'BUCKET_FAILING', message })
    return true
  })
}

async function takeLeaseIfOutdated(
  { worker, signal }: RestoreJob,
  directory: string,
  { bucket, integrity }: UpdateOptions,
  record: BucketRecord,
): Promise<string | undefined> {
  const claim = await claimOf(directory, record, bucket.location.label)
  const reading = {
    ...settings({ readOnly: true }),
    bucket,
    integrity,
    signal,
    onProgress: undefined,
  }
  const own = await openDirectory(directory, reading)
  try {
    const { id: store, isNode } = own.info
    const reader = { ...claim, isNode, isCommand: false, key: own.addon.key(), store }
    return await worker.link.call('takeLeaseIfOutdated', reader)
  } finally {
    await closeStore(own)
  }
}
