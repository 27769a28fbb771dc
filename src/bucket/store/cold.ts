// Connects an engine to its cold segments. The thread that reads them starts when it is first needed.

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import {
  NativeObjects,
  type NativeOpening,
  type NativeOptions,
  type NativeOrigin,
  type NativeStore,
  nativeStore,
  type OnOutcomes,
} from '../../core/addon/binding.js'
import { refuseBuildFolder } from '../../files/build-folders.js'
import type { Integrity } from '../../integrity/options.js'
import type { BucketLocation } from '../location.js'
import { BUCKET_FILE, readBucketRecord } from '../record.js'
import { type BucketChoice, settingsIn } from './options.js'
import { bucketRefusal, refuseUnlessLocked } from './refusal.js'
import { type BucketWorker, startBucketThread } from './worker.js'

export interface DirectoryOptions extends NativeOptions, BucketChoice {
  readonly integrity?: Integrity | undefined
}

function coldObjectsOf(location: BucketLocation): { objects: NativeObjects; start(): void } {
  let worker: BucketWorker | undefined
  const start = (): void => {
    const { id } = objects
    if (worker !== undefined || id === null) return
    try {
      let isEnding = false
      const unusable = (): void => {
        if (!isEnding) void worker?.end().then(forget)
        isEnding = true
      }
      worker = startBucketThread(location, { unusable })
      // The next read of cold events starts a new thread.
      void worker.failure.then(forget)
      worker.link.notify('serveColdReads', id)
    } catch {
      forget()
    }
  }
  const forget = (): void => {
    worker = undefined
    objects.reset()
  }
  const objects = new NativeObjects((isNeeded) => (isNeeded ? start() : void worker?.end()))
  return { objects, start }
}

/** Checks a writer's options against the directory's bucket, and adds the recorded setting that the engine needs. */
async function forWriting(path: string, options: DirectoryOptions): Promise<DirectoryOptions> {
  if (!existsSync(join(path, BUCKET_FILE))) return options
  const record = await readBucketRecord(path)
  const refusal = bucketRefusal(path, record, options)
  if (refusal !== undefined) await refuseUnlessLocked(path, refusal)
  const { segmentMaxBytes = Number.NaN } = settingsIn(record)
  return { ...options, segmentMaxBytes: options.segmentMaxBytes || segmentMaxBytes }
}

/**
 * Opens the engine for a directory. If the options name a bucket, the engine can read cold segments until it closes.
 */
export async function openFiles(
  path: string,
  given: DirectoryOptions,
  opening: NativeOpening,
  onOutcomes: OnOutcomes,
  node?: { readonly origin?: NativeOrigin | undefined },
): Promise<NativeStore> {
  const options = given.readOnly ? given : await forWriting(path, given)
  const { bucket } = options
  if (!options.readOnly) {
    refuseBuildFolder('store', path)
    if (bucket?.location.kind === 'folder') refuseBuildFolder('bucket', bucket.location.path)
  }
  const [isNode, origin] = [node !== undefined, node?.origin]
  // The spread comes last, because V8 is several times slower at adding members to a copied object.
  const open = (objects?: NativeObjects): Promise<NativeStore> =>
    nativeStore.open({ path, isNode, origin, objects, opening, onOutcomes, ...options })
  if (bucket === undefined) return open()
  const { objects, start } = coldObjectsOf(bucket.location)
  try {
    const engine = await open(objects)
    // Start the thread now, so that the first cold read does not wait for it. It could not be started later while
    // appendSync() blocks this thread.
    if (engine.hasCold || bucket.localBytes !== undefined) start()
    return engine
  } catch (error) {
    objects.close()
    throw error
  } finally {
    objects.release()
  }
}

/** Runs `work` on a closed store, with access to its cold segments. */
export async function withObjects<T>(
  location: BucketLocation | undefined,
  work: (objects: NativeObjects | undefined) => Promise<T>,
): Promise<T> {
  const objects = location && coldObjectsOf(location).objects
  try {
    return await work(objects)
  } finally {
    objects?.close()
  }
}
