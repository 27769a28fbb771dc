// The writer's side of the backup to a bucket: it starts the thread, keeps the file BUCKET, and reports problems.
import { existsSync } from 'node:fs'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { type ErrorData, toData } from '../../base/error-data.js'
import { bucketReason } from '../../base/errors.js'
import { unlessAborted } from '../../base/loop/abort.js'
import { FOREVER_MS } from '../../base/loop/alive.js'
import { Mutex } from '../../base/loop/mutex.js'
import { within } from '../../base/loop/time.js'
import { dateNow } from '../../base/platform.js'
import { warn } from '../../base/warnings.js'
import type { Holder } from '../../bucket/lease.js'
import type { UploadStatus } from '../../bucket/uploader.js'
import { directoryIdOf } from '../../cluster/node-id.js'
import {
  BUCKET_FILE,
  type BucketRecord,
  hasColdSegments,
  NEEDS_ITS_BUCKET,
  readBucketRecord,
  writeBucketRecord,
} from '../../log/bucket-record.js'
import { closeStore } from '../../log/close.js'
import type { BucketBackup, UploadStats } from '../../log/upload.js'
import type { BucketReason } from '../../types/index.js'
import type { EmbeddedContext } from '../context.js'
import { WRITER_FILE } from '../staging.js'
import type { BucketSettings } from './options.js'
import { type BucketWorker, startBucketThread } from './worker.js'

export const holderOf = async (directory: string): Promise<Holder> => ({
  directory: await directoryIdOf(directory, WRITER_FILE),
  host: hostname(),
})

/** Lets a store that was opened for writing upload to its bucket, or closes it. */
export async function beginBackup(
  open: EmbeddedContext,
  settings: BucketSettings | undefined,
  signal: AbortSignal | undefined,
): Promise<void> {
  const directory = open.directory as string
  try {
    if (settings !== undefined) open.bucket = await ThreadBackup.start(open, settings, signal)
    else if (existsSync(join(directory, BUCKET_FILE))) await warnWithoutBucket(directory)
  } catch (error) {
    await closeStore(open).catch(() => {})
    throw error
  }
}

async function warnWithoutBucket(directory: string): Promise<void> {
  const record = await readBucketRecord(directory)
  const advice = (await hasColdSegments(directory))
    ? NEEDS_ITS_BUCKET
    : `If it no longer has a bucket, delete its file ${BUCKET_FILE}.`
  warn(
    'TETRALOG_BUCKET',
    `The store in ${directory} is written without its bucket ${record?.url}, so nothing is uploaded until it is opened with it. ${advice}`,
  )
}

class ThreadBackup implements BucketBackup {
  readonly #open: EmbeddedContext
  readonly #worker: BucketWorker
  readonly #url: string
  readonly #recording = new Mutex()
  #record: BucketRecord
  #status: UploadStatus
  #isStarted = false
  /** The reason of the problem that was last warned of. */
  #warnedOf: string | undefined
  #compactions = 0
  #purges = 0
  #closingMs = FOREVER_MS

  static async start(
    open: EmbeddedContext,
    { location, ...settings }: BucketSettings,
    signal: AbortSignal | undefined,
  ): Promise<ThreadBackup> {
    const directory = open.directory as string
    const [found, holder] = [await readBucketRecord(directory), await holderOf(directory)]
    const url = location.label
    // The same prefix may be reached through another endpoint, so a pending purge is kept.
    const moved: BucketRecord = { url, purge: found?.purge === true }
    // A mistyped prefix must not make a store forget where its cold segments are.
    const known = found && (found.url === url || (await hasColdSegments(directory))) ? found : moved
    const { localBytes } = settings
    const record = known.localBytes === localBytes ? known : { ...known, localBytes }
    const backup = new ThreadBackup(open, location, record)
    const { link, end } = backup.#worker
    try {
      const { id: store, isNode } = open.info
      const { vaultChannel, intervalMs, historyMs } = settings
      const start = { key: open.addon.key(), store, isNode, holder, origin: record.origin }
      await unlessAborted(
        link.call('start', { ...start, vaultChannel, intervalMs, historyMs, localBytes }),
        signal,
      )
    } catch (error) {
      await link.call('close', false).catch(() => {})
      await end()
      throw error
    }
    // A store on a full disk must still open. A compaction writes the file again.
    if (record !== found) await writeBucketRecord(directory, record).catch(() => {})
    if (found !== undefined && known !== found && found.purge) warnOfOtherPrefix(found.url)
    if (record.purge) void backup.#purge()
    backup.#isStarted = true
    backup.#report(backup.#status)
    return backup
  }

  private constructor(
    open: EmbeddedContext,
    location: BucketSettings['location'],
    record: BucketRecord,
  ) {
    this.#open = open
    this.#url = location.label
    this.#record = record
    this.#status = {
      position: -1,
      completeAt: dateNow(),
      isBehind: true,
      purged: 0,
      problem: undefined,
    }
    this.#worker = startBucketThread(
      location,
      {
        report: (status) => this.#report(status),
        savedIndex: () => open.cluster?.savedIndex,
        noteBackup: async (index) => open.cluster?.noteBackup(index),
      },
      (error) => this.#report({ ...this.#status, isBehind: true, problem: toData(error) }),
    )
  }

  stats(): UploadStats {
    const { position, completeAt, isBehind, problem } = this.#status
    const lags = isBehind || this.#open.addon.newest() > position
    return {
      url: this.#url,
      position,
      lagMs: lags ? Math.max(dateNow() - completeAt, 1) : 0,
      problem: problem && { reason: reasonOf(problem), message: problem.message },
    }
  }

  upload(): Promise<void> {
    return this.#worker.link.call('upload', undefined)
  }

  async purgeAfter<T>(compact: () => Promise<T>): Promise<{ result: T; purged: Promise<void> }> {
    this.#compactions++
    try {
      await this.#recording.run(() => this.#write({ purge: true }))
      const result = await compact().catch((error: unknown) => {
        void this.#purge()
        throw error
      })
      return { result, purged: this.#purge() }
    } finally {
      this.#compactions--
    }
  }

  #purge(): Promise<void> {
    const purged = this.#worker.link.call('purge', ++this.#purges)
    purged.catch(() => {})
    return purged
  }

  async #write(change: Partial<BucketRecord>): Promise<void> {
    const record = { ...this.#record, ...change }
    await writeBucketRecord(this.#open.directory as string, record)
    this.#record = record
  }

  get #isPurged(): boolean {
    const isDone = this.#purges > 0 && this.#status.purged === this.#purges
    return this.#record.purge && isDone && this.#compactions === 0
  }

  #report(status: UploadStatus): void {
    this.#status = status
    // If this fails, the next opening purges once more.
    if (this.#isPurged)
      this.#recording
        .run(() => (this.#isPurged ? this.#write({ purge: false }) : undefined))
        .catch(() => {})
    // The new prefix has been accepted, so it has the cold segments.
    if (this.#isStarted && status.position >= 0 && this.#record.url !== this.#url)
      this.#recording.run(() => this.#write({ url: this.#url })).catch(() => {})
    const { problem } = status
    const reason = problem && reasonOf(problem)
    if (!this.#isStarted || reason === this.#warnedOf) return
    this.#warnedOf = reason
    if (problem !== undefined)
      warn('TETRALOG_BUCKET', `The backup is falling behind. ${problem.message}`)
  }

  limitClosing(ms: number): void {
    this.#closingMs = ms
  }

  async close(): Promise<void> {
    // A poisoned store has nothing more to send.
    await this.#open.addon.sync().catch(() => {})
    const close = (isClean: boolean) => this.#worker.link.call('close', isClean).catch(() => {})
    if ((await within(this.#closingMs, close(true), 'late')) === 'late') await close(false)
    await this.#worker.end()
    await this.#recording.run(() => {})
    const { url, lagMs } = this.stats()
    if (lagMs === 0) return
    warn(
      'TETRALOG_BUCKET',
      `The store has closed before its last writes reached ${url}. Keep the directory: its next opening uploads them, unless another store has taken over.`,
    )
  }
}

const reasonOf = (problem: ErrorData): BucketReason | 'local' => bucketReason(problem) ?? 'local'

function warnOfOtherPrefix(url: string): void {
  warn(
    'TETRALOG_BUCKET',
    `The store was compacted since it last used ${url}, which still has what was purged. Delete that prefix if the store has moved to another one.`,
  )
}
