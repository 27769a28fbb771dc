// Store.restore(), and the automatic restore when an empty directory is opened with a bucket.
import { existsSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join, resolve, sep } from 'node:path'
import { latestTime } from '../../bucket/clock.js'
import type { FileSelection } from '../../bucket/download.js'
import type { Point } from '../../bucket/format.js'
import type { BucketLocation } from '../../bucket/location.js'
import type { AsOf } from '../../bucket/plan.js'
import { BUCKET_FILE, RESTORED_FILE, writeBucketRecord } from '../../bucket/record.js'
import { laterSettings } from '../../bucket/recorded-settings.js'
import { bucketSettings } from '../../bucket/store/options.js'
import type { Downloaded, Reached } from '../../bucket/store/service.js'
import { type BucketWorker, startBucketThread } from '../../bucket/store/worker.js'
import { closeStore } from '../../core/close.js'
import type { StoreContext } from '../../core/context.js'
import { isRecord } from '../../core/errors/describe.js'
import { fromData } from '../../core/errors/error-data.js'
import { bucketError, fromSystem, invalidArgument } from '../../core/errors/errors.js'
import { offAbort, onAbort, unlessAborted } from '../../core/loop/abort.js'
import { positionAt } from '../../core/read/position-at.js'
import { checkWindow } from '../../core/read/window.js'
import { optionalSignal, readFields } from '../../core/validate/options.js'
import { progressListener } from '../../core/validate/progress.js'
import { refuseBuildFolder } from '../../files/build-folders.js'
import { directoryOf, isUrl } from '../../files/directory.js'
import { checkIntegrity, type Integrity, readIntegrity } from '../../integrity/options.js'
import { compareSince } from '../../integrity/since.js'
import { verify } from '../../integrity/verify.js'
import type { OpenProgress, RestorePoint } from '../../types/index.js'
import { openDirectory } from '../embedded.js'
import { type OpenOptions, settings } from '../options.js'
import { abandon, fillForOpening, fillVacant, install, isVacant, newStage } from '../staging.js'
import { leaseHolderOf } from './claim.js'

/** The download's share of a restore's progress. The rest is verification. */
const DOWNLOAD_SHARE = 0.8
/** An `asOf` this large is a timestamp that was passed by mistake. */
const MIN_TIMESTAMP_MS = 1e12
const OCCUPIED = 'a restore never replaces files. Use a new directory, or move this one away'

export interface RestoreControls {
  readonly signal: AbortSignal | undefined
  readonly onProgress: ((progress: OpenProgress) => void) | undefined
}

export const publicPoint = (point: Point): RestorePoint => ({
  position: point.log.events - 1,
  at: new Date(latestTime(point)),
})

const resultOf = ({ point, endedEarly }: Reached): RestorePoint => ({
  ...publicPoint(point),
  ...(endedEarly && { endedEarly }),
})

export async function restore(from: unknown, to: unknown, options: unknown): Promise<RestorePoint> {
  const { location } = bucketSettings(from, 'bucket')
  const fields = readFields(options ?? {}, 'options', ['asOf', 'integrity', 'signal', 'onProgress'])
  const asOf = asOfIn(fields.asOf)
  const given = checkIntegrity(fields.integrity)
  const signal = optionalSignal(fields.signal)
  const controls = { signal, onProgress: progressListener<OpenProgress>(fields.onProgress) }
  if (isRecord(to) && !isUrl(to)) {
    if (given !== undefined) {
      const problem = 'is checked only in a restore to a directory: leave it out'
      throw invalidArgument('options.integrity', problem)
    }
    const target = bucketSettings(to, 'target').location
    if (target.kind === 'folder') refuseBuildFolder('bucket', target.path)
    return resultOf(await withThread(location, controls, (job) => job.copy(target, asOf)))
  }
  if (/^s3:/i.test(String(to))) throw invalidArgument('target', 'is a bucket: pass it as { url }')
  const directory = resolve(directoryOf(to, 'target'))
  const integrity = given && (await unlessAborted(readIntegrity(given, directory), signal))
  const fill = async (job: RestoreJob, upTo = asOf): Promise<Reached> => {
    let lastAllowed = Number.POSITIVE_INFINITY
    const check = async (copy: StoreContext): Promise<void> => {
      if (given?.since !== undefined && given.since.size > 0) await compareSince(copy, given.since)
      if (upTo && 'time' in upTo) lastAllowed = await positionAt(copy.session, new Date(upTo.time))
    }
    const stage = await newStage(directory)
    const reached = await job.download(stage, { asOf: upTo, keepsCold: false }, integrity, check)
    const { point, settings: recorded } = reached
    // The points of earlier releases are dated by one clock only, so the events themselves have the last word.
    if (point.log.events - 1 > lastAllowed) return fill(job, { position: lastAllowed })
    await writeFile(join(stage, RESTORED_FILE), location.label, { flush: true })
    // This store has promised that its writes reach a bucket. A pending record requires one, but allows any prefix.
    if (recorded?.isDefaultDurability) {
      const record = { url: location.label, isPending: true, purge: false } as const
      await writeBucketRecord(directory, { ...record, ...laterSettings({}, recorded, false) })
    }
    await install(stage, directory)
    return reached
  }
  const filling = fillVacant(directory, OCCUPIED, () => withThread(location, controls, fill))
  return resultOf(
    await filling.catch((error: unknown) => Promise.reject(fromSystem(directory, error))),
  )
}

/** Returns the oldest and the newest restore point. */
export async function restorePoints(
  from: unknown,
  signal: AbortSignal | undefined,
): Promise<readonly [RestorePoint, RestorePoint]> {
  const { location } = bucketSettings(from, 'bucket')
  const list = ({ worker }: RestoreJob) => worker.link.call('points', undefined)
  const [oldest, newest] = await withThread(location, { signal, onProgress: undefined }, list)
  return [publicPoint(oldest), publicPoint(newest)]
}

/** Downloads the newest copies of some segments, and returns the names of those that the bucket has. */
export const fetchSegments = (
  location: BucketLocation,
  folder: string,
  selection: FileSelection,
  controls: RestoreControls,
): Promise<string[]> =>
  withThread(location, controls, ({ worker }) => worker.link.call('fetch', { folder, selection }))

/**
 * Restores a vacant directory from its bucket before it is opened. The lease is taken before the download, so a store
 * that is still running is noticed at once, and one that was only disconnected cannot upload meanwhile.
 */
export async function restoreIfVacant(path: string, options: OpenOptions): Promise<void> {
  const { bucket, readOnly, integrity } = options
  if (bucket === undefined || readOnly) return
  const directory = resolve(path)
  const { location } = bucket
  if (location.kind === 'folder' && join(location.path, sep).startsWith(join(directory, sep)))
    throw invalidArgument(
      'options.bucket.url',
      "is inside the store's directory, and would be lost with it: choose another disk",
    )
  if (!(await isVacant(path))) return
  await requireBackupIfInterrupted(directory, location, options)
  const fill = async (job: RestoreJob): Promise<void> => {
    // Check before writing anything here, because another process may be about to create the store.
    if (!(await job.worker.link.call('hasBackup', options.create))) {
      if (options.create) return abandon(directory)
      const message = `${directory} has no store, and ${bucket.location.label} has no backup. Check the path and the prefix. To make a new store, leave out create: false, or pass --create to the command.`
      throw fromData({ code: 'ERR_FORMAT', message, path: directory })
    }
    if (bucket.isCommand && (await job.worker.link.call('hasColdSegments', undefined))) {
      const message = `${location.label} has the only copy of another directory's cold events. To change a copy of that store, make one with 'tetralog restore', and leave out --bucket. If the store has moved here, start its service first.`
      throw bucketError('diverged', message)
    }
    const stage = await newStage(directory)
    const lease = await job.worker.link.call('takeLease', await leaseHolderOf(directory))
    const { span, settings: recorded } = await job.download(
      stage,
      { asOf: undefined, keepsCold: true },
      integrity,
    )
    // With the settings in the directory, they apply even if the bucket fails before the store has opened.
    const record = { url: location.label, purge: false, origin: { ...span, lease } }
    await writeBucketRecord(directory, { ...record, ...laterSettings({}, recorded, false) })
    await install(stage, directory)
  }
  await fillForOpening(directory, options, () =>
    fillVacant(directory, OCCUPIED, () => withThread(bucket.location, options, fill)),
  ).catch((error: unknown) => Promise.reject(fromSystem(directory, error)))
}

/** An interrupted restore or update proves that a store exists, so an empty bucket must not start a new store. */
async function requireBackupIfInterrupted(
  directory: string,
  location: BucketLocation,
  controls: RestoreControls,
): Promise<void> {
  if (!existsSync(join(directory, BUCKET_FILE))) return
  if (await withThread(location, controls, (job) => job.worker.link.call('hasBackup', false)))
    return
  const message = `${directory} was interrupted while it restored its store, but ${location.label} has no backup. Check the URL, and mount the disk if it names a folder. To make a new store instead, empty the directory.`
  throw bucketError('refused', message)
}

function asOfIn(given: unknown): AsOf {
  if (given === undefined) return undefined
  const isMilliseconds = typeof given === 'number' && given >= MIN_TIMESTAMP_MS
  if (typeof given === 'string' || isMilliseconds)
    throw invalidArgument(
      'options.asOf',
      'must be a Date or a position: pass a time as new Date(time)',
    )
  const asOf = checkWindow.asOf(given, 'options.asOf')
  return typeof asOf === 'number' ? { position: asOf } : { time: asOf.getTime() }
}

export async function withThread<T>(
  location: BucketLocation,
  controls: RestoreControls,
  run: (job: RestoreJob) => Promise<T>,
): Promise<T> {
  controls.signal?.throwIfAborted()
  const job = new RestoreJob(location, controls)
  const abort = (): void => job.abort(controls.signal?.reason)
  onAbort(controls.signal, abort)
  try {
    return await run(job)
  } catch (error) {
    // The thread has stopped writing files by now, so this only releases its lease.
    await job.worker.link.call('close', true).catch(() => {})
    throw job.signal.aborted ? job.signal.reason : error
  } finally {
    offAbort(controls.signal, abort)
    await job.worker.end()
  }
}

/** One restore, with its thread and its progress. */
export class RestoreJob {
  readonly worker: BucketWorker
  readonly #label: string
  readonly #onProgress: RestoreControls['onProgress']
  readonly #stop = new AbortController()
  #progress: OpenProgress = { events: 0, bytes: 0, share: 0 }

  constructor(location: BucketLocation, { onProgress }: RestoreControls) {
    this.#label = location.label
    this.#onProgress = onProgress
    this.worker = startBucketThread(location, {
      progress: ({ bytes, share }) => this.#report({ bytes, share: share * DOWNLOAD_SHARE }),
    })
  }

  get signal(): AbortSignal {
    return this.#stop.signal
  }

  abort(reason: unknown): void {
    this.#stop.abort(reason)
    this.worker.link.notify('abort', undefined)
  }

  async copy(to: BucketLocation, asOf: AsOf): Promise<Reached> {
    const reached = await this.worker.link.call('copy', { to, asOf })
    this.#finish(reached.point)
    return reached
  }

  async download(
    folder: string,
    what: { readonly asOf: AsOf; readonly keepsCold: boolean },
    integrity: Integrity | undefined,
    check?: (copy: StoreContext) => Promise<void>,
  ): Promise<Downloaded> {
    const reached = await this.worker.link.call('download', { folder, ...what })
    const { signal } = this
    const reading = { ...settings({ readOnly: true }), integrity, signal, onProgress: undefined }
    const copy = await openDirectory(folder, reading)
    try {
      const { ok, damage } = await verify(copy.session, {
        entity: undefined,
        since: undefined,
        skipsCold: true,
        signal,
        onProgress: ({ events, share }) =>
          this.#report({ events, share: DOWNLOAD_SHARE + share * (1 - DOWNLOAD_SHARE) }),
      })
      if (!ok) {
        const message = `The backup in ${this.#label} is damaged: ${damage[0]?.reason}. Restore an earlier point with asOf or --as-of.`
        throw bucketError('missing', message)
      }
      await check?.(copy)
    } finally {
      await closeStore(copy)
    }
    this.#finish(reached.point)
    return reached
  }

  #finish({ log }: Point): void {
    this.#report({ events: log.events, share: 1 })
    this.signal.throwIfAborted()
  }

  #report(change: Partial<OpenProgress>): void {
    const share = Math.max(this.#progress.share, change.share ?? 0)
    this.#progress = { ...this.#progress, ...change, share }
    try {
      this.#onProgress?.(this.#progress)
    } catch (error) {
      this.abort(error)
    }
  }
}
