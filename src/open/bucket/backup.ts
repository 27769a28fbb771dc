// Connects a store to its bucket. The uploading itself is in src/bucket/, and runs in a worker thread (service.ts) so
// that it never blocks the program. This module is the writer's side: it keeps that thread running, maintains the
// file BUCKET, and reports problems. Its neighbours use such threads for cold reads, restores and repairs.

import type { RecordedSettings } from '../../bucket/format.js'
import { PROBLEM_CAUSES } from '../../bucket/problems.js'
import {
  type BucketRecord,
  readBucketRecord,
  withPurge,
  writeBucketRecord,
} from '../../bucket/record.js'
import { settingsAfter } from '../../bucket/recorded-settings.js'
import { removalMark } from '../../bucket/removal-mark.js'
import { restorePointsExpiry } from '../../bucket/restore-points.js'
import { firstStatus, type UploadStatus } from '../../bucket/status.js'
import type {
  BucketBackup,
  OutstandingPurge,
  PurgingCompaction,
  UploadStats,
} from '../../bucket/store/interface.js'
import { bucketBackup } from '../../bucket/store/interface.js'
import { type BucketSettings, settingsIn } from '../../bucket/store/options.js'
import type { UploadSettings } from '../../bucket/store/service.js'
import { type BucketWorker, startBucketThread } from '../../bucket/store/worker.js'
import type { Purge } from '../../bucket/tenure.js'
import { ownCluster } from '../../cluster/cluster.js'
import { closeStore } from '../../core/close.js'
import type { WriterContext } from '../../core/context.js'
import { type ErrorData, toData } from '../../core/errors/error-data.js'
import { bucketReason, isBucketConflict } from '../../core/errors/errors.js'
import { logLeftBehind } from '../../core/health/conditions.js'
import { unlessAborted } from '../../core/loop/abort.js'
import { FOREVER_MS } from '../../core/loop/alive.js'
import { Mutex } from '../../core/loop/mutex.js'
import { dateNow, stringifyJson } from '../../core/loop/platform.js'
import { Task } from '../../core/loop/task.js'
import { within } from '../../core/loop/time.js'
import { retentionRules } from '../../deletion/retention/retention.js'
import type { BucketReason } from '../../types/index.js'
import { removeLeftoverStage } from '../staging.js'
import { claimOf } from './claim.js'

/** Starts the backup of a writable store, and then its retention rules. Closes the store if either fails. */
export async function beginBackup(
  context: WriterContext,
  settings: BucketSettings | undefined,
  signal: AbortSignal | undefined,
): Promise<void> {
  const directory = context.directory as string
  try {
    await removeLeftoverStage(directory)
    if (settings !== undefined) {
      bucketBackup.set(context, await ThreadBackup.start(context, settings, signal))
      // A node's own values may be outdated, so it cannot tell that a write changes nothing.
      context.state.skipsUnchanged = !context.info.isNode
    }
    // Retention starts last, so that it changes nothing in a directory that is about to be refused or updated.
    retentionRules(context).begin()
  } catch (error) {
    await closeStore(context).catch(() => {})
    throw error
  }
}

/**
 * Returns the record for a store that is opened with `url`. A record keeps the URL of its last prefix until the new
 * prefix has accepted the store. If the store returns to its former prefix, it resumes any purge that is due there.
 */
function recordFor(url: string, found: BucketRecord | undefined): BucketRecord {
  if (!found?.url || found.isPending) return { purge: false, ...found, url, isPending: true }
  const { former } = found
  const owed = former?.url === url && found.url !== url && former.purge
  return owed ? withPurge(found, !former.isRoutine) : found
}

/** Returns the updated record for a store that the prefix `accepted` has accepted. */
function acceptedBy(accepted: string, record: BucketRecord): BucketRecord {
  const { url, purge, isRoutine } = record
  const moved = url !== accepted && { origin: undefined, former: { url, purge, isRoutine } }
  return { ...record, ...moved, url: accepted, isPending: undefined }
}

class ThreadBackup implements BucketBackup {
  formerUrl: string | undefined
  readonly #context: WriterContext
  readonly #location: BucketSettings['location']
  readonly #settings: UploadSettings
  readonly #supervisor = new Task({
    backoff: [1000, 60_000],
    onFailure: ({ error }) => void this.#onThreadFailure(toData(error)),
  })
  #worker: BucketWorker
  readonly #recording = new Mutex()
  #record: BucketRecord
  #status = firstStatus()
  #isStarted = false
  #compactions = 0
  #purges = 0
  #closingMs = FOREVER_MS

  static async start(
    context: WriterContext,
    { location, vaultChannel, intervalMs, movedFrom, ...given }: BucketSettings,
    signal: AbortSignal | undefined,
  ): Promise<ThreadBackup> {
    const directory = context.directory as string
    const [found, url] = [await readBucketRecord(directory), location.label]
    const claim = await claimOf(directory, found, url)
    const { localBytes, isCommand = false } = given
    const recordedSettings = settingsIn(found)
    const { id: store, isNode } = context.info
    const own = {
      key: context.addon.key(),
      store,
      isNode,
      isCommand,
      firstMark: await removalMark(context, 0),
    }
    const start = {
      ...own,
      ...claim,
      vaultChannel,
      intervalMs,
      localBytes,
      given,
      recordedSettings,
    }
    const backup = new ThreadBackup(context, location, start, recordFor(url, found))
    if (movedFrom !== url) backup.formerUrl = movedFrom
    const worker = backup.#worker
    // A crash of the thread counts as an outage of the bucket. The supervisor reports it, and starts a new thread.
    const started = worker.link
      .call('start', start)
      .catch((error: unknown) => worker.hasCrashed || Promise.reject(error))
    try {
      await unlessAborted(started, signal)
    } catch (error) {
      await worker.link.call('close', false).catch(() => {})
      await worker.end()
      throw error
    }
    backup.#adopt(backup.#status.adoptedSettings ?? recordedSettings)
    const record = backup.#record
    // Errors are ignored, because a store on a full disk must still open. A compaction writes the file again.
    if (stringifyJson(record) !== stringifyJson(found))
      void backup.#recording.run(() => backup.#write({})).catch(() => {})
    if (record.purge) void backup.#purge()
    backup.#isStarted = true
    backup.#report(backup.#status)
    void backup.#supervisor.run(() => backup.#supervise())
    await backup.#recording.run(() => {})
    return backup
  }

  private constructor(
    context: WriterContext,
    location: BucketSettings['location'],
    settings: UploadSettings,
    record: BucketRecord,
  ) {
    this.#context = context
    this.#location = location
    this.#settings = settings
    this.#record = record
    this.#worker = this.#startThread()
  }

  get isDefaultDurability(): boolean {
    return this.#record.isDefaultDurability === true && !this.#settings.isNode
  }

  get keptSince(): number | undefined {
    return this.#status.keptSince
  }

  /** Applies this process's settings to the recorded ones. Returns true on a change. */
  #adopt(recorded: RecordedSettings): boolean {
    const before = this.#record
    this.#record = { ...before, ...settingsAfter(recorded, this.#settings.given) }
    return stringifyJson(this.#record) !== stringifyJson(before)
  }

  #startThread(): BucketWorker {
    return startBucketThread(
      this.#location,
      {
        report: (status) => this.#report(status),
        savedIndex: () => ownCluster(this.#context)?.savedIndex,
        noteBackup: async (index) => ownCluster(this.#context)?.noteBackup(index),
      },
      { isUploader: true, conditions: this.#context.session.health.conditions },
    )
  }

  /** Replaces the thread if it has failed, and rejects at its next failure. To the bucket this looks like a restart. */
  async #supervise(): Promise<never> {
    if (this.#supervisor.problem !== undefined) {
      void this.#worker.end()
      // The new thread reports again what is still wrong.
      for (const cause of PROBLEM_CAUSES) this.#context.session.health.conditions.end(cause)
      this.#worker = this.#startThread()
      const started = this.#worker.link.call('start', { ...this.#settings, previous: this.#status })
      if (this.#purges > this.#status.purged) void this.#purge()
      // The uploader reports a conflict itself, and keeps trying.
      await started.catch((error: unknown) => isBucketConflict(error) || Promise.reject(error))
    }
    throw await this.#worker.failure
  }

  #onThreadFailure(failure: ErrorData): void {
    const { localBytes } = this.#settings
    // Offloading stops until the thread is replaced, so tell the engine that a compaction must not wait for it.
    if (localBytes !== undefined)
      this.#context.addon.noteOffloading(localBytes, {
        reason: 'unreachable',
        message: failure.message,
      })
    // A conflict still blocks writes, so keep reporting the conflict instead of the thread's failure.
    const problem = isBucketConflict(this.#status.problem) ? this.#status.problem : failure
    this.#report({ ...this.#status, isBehind: true, isBlocked: true, problem })
  }

  stats(): UploadStats {
    const { position, completeAt, isBehind, problem } = this.#status
    const lags = isBehind || this.#context.addon.newest() > position
    return {
      url: this.#location.label,
      position,
      lagMs: lags ? Math.max(dateNow() - completeAt, 1) : 0,
      problem: problem
        ? { reason: reasonOf(problem), message: problem.message }
        : this.#context.session.health.bucketProblem,
    }
  }

  upload(): Promise<void> {
    return this.#worker.link.call('upload', undefined)
  }

  async confirm(position: number): Promise<number> {
    if (position > this.#status.confirmed) await this.#worker.link.call('upload', position)
    return this.#status.confirmed
  }

  async purgeAfter<T>({
    endsHistory,
    compact,
    purgedMark,
  }: PurgingCompaction<T>): Promise<{ result: T; purged: Promise<void> }> {
    this.#compactions++
    try {
      if (endsHistory !== 'never')
        await this.#recording.run(() =>
          this.#write(withPurge(this.#record, endsHistory === 'always')),
        )
      const result = await compact().catch((error: unknown) => {
        void this.#purge()
        throw error
      })
      return { result, purged: this.#purge(await purgedMark()) }
    } finally {
      this.#compactions--
    }
  }

  #purge(purgedMark?: string): Promise<void> {
    const number = ++this.#purges
    const describe = async (): Promise<Purge> => {
      const { purge, isRoutine } = this.#record
      const endsHistory = !purge ? 'never' : isRoutine ? 'ifRemoved' : 'always'
      return { number, endsHistory, mark: await removalMark(this.#context), purgedMark }
    }
    const purged = this.#recording.run(describe).then(async (purge) => {
      const keepsVersions = await this.#worker.link.call('purge', purge)
      if (keepsVersions !== this.keepsVersions)
        await this.#recording.run(() => this.#write({ keepsVersions }))
    })
    purged.catch(() => {})
    return purged
  }

  get keepsVersions(): boolean {
    return this.#record.keepsVersions === true
  }

  async #write(change: Partial<BucketRecord>): Promise<void> {
    const record = { ...this.#record, ...change }
    await writeBucketRecord(this.#context.directory as string, record)
    this.#record = record
  }

  async outstandingPurge(): Promise<OutstandingPurge | undefined> {
    const mark = await removalMark(this.#context)
    const { purgedMark, deferred } = this.#status
    const isPending = this.#record.purge && !this.#isPurged
    if (!isPending && mark !== undefined && mark === purgedMark) return undefined
    // Data that no uploaded compaction covers is in the newest restore point too.
    const since = deferred !== undefined && deferred.mark === mark ? deferred.at : dateNow()
    const bucketUntil = restorePointsExpiry(since, this.#record.historyMs)
    return { bucket: isPending ? 'pending' : 'deferred', bucketUntil }
  }

  get #isPurged(): boolean {
    const isDone = this.#purges > 0 && this.#status.purged === this.#purges
    return this.#record.purge && isDone && this.#compactions === 0
  }

  #report(status: UploadStatus): void {
    const { adoptedSettings } = status
    // The store may have opened before the bucket responded, in which case the bucket's settings are adopted here.
    if (this.#isStarted && adoptedSettings && !this.#status.adoptedSettings)
      this.#recording
        .run(() => (this.#adopt(adoptedSettings) ? this.#write({}) : undefined))
        .catch(() => {})
    this.#status = status
    if (!status.isBehind) this.#supervisor.succeeded()
    // If this write fails, the bucket is purged again when the store is next opened.
    if (this.#isPurged)
      this.#recording
        .run(() =>
          this.#isPurged ? this.#write({ purge: false, isRoutine: undefined }) : undefined,
        )
        .catch(() => {})
    if (this.#isStarted && this.#record.salvaged && status.hasHeld && !status.isBehind)
      this.#recording.run(() => this.#write({ salvaged: undefined })).catch(() => {})
    const { label: url } = this.#location
    if (this.#isStarted && status.hasHeld && (this.#record.isPending || this.#record.url !== url))
      this.#recording.run(() => this.#write(acceptedBy(url, this.#record))).catch(() => {})
  }

  setCloseTimeout(ms: number): void {
    this.#closingMs = ms
  }

  async close(): Promise<void> {
    this.#supervisor.stop()
    // If the sync fails, the store is poisoned and has nothing more to upload.
    await this.#context.addon.sync().catch(() => {})
    await this.#recording.run(() => {})
    const close = (isClean: boolean) => this.#worker.link.call('close', isClean).catch(() => {})
    if ((await within(this.#closingMs, close(true), 'late')) === 'late') await close(false)
    await this.#worker.end()
    await this.#recording.run(() => {})
    const { url, lagMs } = this.stats()
    if (lagMs === 0) return
    const message = `The store closed before its last writes reached ${url}. Keep the directory: they are uploaded when it is next opened, unless another store has taken over.`
    logLeftBehind({ code: 'BUCKET_FAILING', message })
  }
}

const reasonOf = (problem: ErrorData): BucketReason | 'local' => bucketReason(problem) ?? 'local'
