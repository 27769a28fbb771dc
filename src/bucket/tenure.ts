// A tenure is the period in which a writer holds one lease. It starts by taking over the history in the bucket, and
// then continues that history with manifests and increments.

import { fromNative, hasCode } from '../core/errors/errors.js'
import { invariant } from '../core/errors/invariant.js'
import { dateNow, now } from '../core/loop/platform.js'
import { PrefixCheck, type PrefixClaim } from './admission.js'
import type { Bucket } from './backends/bucket.js'
import { HistoryClock, timeAt } from './clock.js'
import { lostObject } from './cold-reads.js'
import { StoredFiles } from './files.js'
import {
  type DeferredPurge,
  encodeManifest,
  type HistorySpan,
  objectsOf,
  type Point,
  type RecordedSettings,
} from './format.js'
import { Collector, findGarbage } from './garbage.js'
import { BucketHistory, type KeyedManifest } from './history.js'
import { Increments } from './increments.js'
import { manifestKey } from './keys.js'
import {
  awaitFreeLease,
  type BucketLease,
  greatestLease,
  HeldLease,
  type LeaseWaitOptions,
} from './lease.js'
import { OffloadBatch } from './offloading.js'
import { bucketProblem, type SetProblem } from './problems.js'
import { type GivenSettings, laterSettings, settingsAfter } from './recorded-settings.js'
import { DEFAULT_HISTORY_MS } from './restore-points.js'
import type { Moment } from './source.js'
import type { UploadStatus } from './status.js'
import type { HistoryEnd } from './store/interface.js'

/** Matches the name of a log segment that a compaction has rewritten. */
const REWRITTEN = /^segments\/\d+\.\d+\.seg$/

/** The minimum time that each manifest allows for offloading. */
const OFFLOAD_MS = 10_000

/** Tells the uploader of a compaction. See `removalMark()` for the marks. */
export interface Purge {
  /** Identifies the request. Each purge has a greater number than the previous one. */
  readonly number: number
  readonly endsHistory: HistoryEnd
  /** The store's current removal mark, or undefined if it cannot be read. */
  readonly mark: string | undefined
  /** Equals `mark` if the local files no longer have any of the removed data, and is undefined otherwise. */
  readonly purgedMark?: string | undefined
}

/** A store that wants to become the bucket's writer. */
export interface WriterCandidate extends LeaseWaitOptions, PrefixClaim {
  /** The random part of the lease's id. All attempts use the same suffix until a tenure has begun. */
  readonly leaseSuffix: string
  readonly given: GivenSettings
  /** The settings that the store's directory has recorded. */
  readonly recordedSettings: RecordedSettings
  /** The `purgedMark` for the first manifest, if the prefix has no history yet. */
  readonly firstMark: string | undefined
  pin(): Promise<Moment>
  readonly setProblem: SetProblem
  /** Called if another directory has held the last lease. */
  onOtherWriter(): void
  /** Called after each attempt to delete garbage, with the error if there was one. */
  onCollection(error: unknown, tenure: Tenure): void
}

export class Tenure {
  readonly lease: HeldLease
  readonly increments: Increments
  readonly clock: HistoryClock
  readonly collector: Collector
  /** The newest restore point that the bucket had when the lease was taken. */
  readonly adoptedPoint: Point | undefined
  /** The settings that the store had when the lease was taken. */
  readonly adoptedSettings: RecordedSettings
  /** Set if the last manifest names a cold segment whose object is gone. */
  coldSegmentLoss: Error | undefined
  readonly #bucket: Bucket
  readonly #history: BucketHistory
  readonly #candidate: WriterCandidate
  readonly #settings: RecordedSettings
  /** How long restore points are kept. It is infinite if unknown, and then only purges collect garbage. */
  readonly #historyMs: number
  readonly #files: StoredFiles
  readonly #ending = new AbortController()
  /** The history that the bucket had before this tenure's first manifest. */
  readonly #adopted: HistorySpan | undefined
  readonly #handovers: readonly string[]
  #newest: KeyedManifest | undefined
  /**
   * The newest manifest that the history has to keep. The manifests of the following hour only speed up a restore, so
   * each of them replaces the previous one. If all were kept, their total size would grow with the square of the number
   * of segments.
   */
  #base: { readonly key: string; readonly at: number; readonly jumps: number } | undefined
  readonly #replaced: string[] = []
  #manifests = 0
  #writtenAt = 0
  #comparedAt = 0
  /** The key of an object that was found to be missing. It is set until a manifest lists the replacement. */
  #missingKey: string | undefined
  /** The key of a missing object that has been uploaded again. It is reported once the lease is confirmed. */
  #repairedKey: string | undefined
  #purgedMark: string | undefined
  #deferred: DeferredPurge | undefined
  /** The number of the latest purge that has ended the earlier restore points. */
  #lastPurge: number | undefined

  private constructor(
    bucket: Bucket,
    lease: HeldLease,
    candidate: WriterCandidate,
    { head, point, handovers }: PrefixCheck,
  ) {
    const { given, holder, times, setProblem, onCollection, firstMark } = candidate
    const { settings: ofBucket, directory } = head?.manifest ?? {}
    const wasWriter = directory === holder.directory
    this.adoptedSettings = laterSettings(candidate.recordedSettings, ofBucket, wasWriter)
    const settings = settingsAfter(this.adoptedSettings, given)
    // A command must not apply the default: a service of an earlier release may keep a longer, unrecorded history.
    const historyMs = settings.historyMs ?? (given.isCommand ? undefined : DEFAULT_HISTORY_MS)
    this.#settings = { ...settings, historyMs }
    this.#historyMs = historyMs ?? Number.POSITIVE_INFINITY
    this.lease = lease
    this.increments = new Increments(bucket, lease.id, this.signal)
    this.clock = new HistoryClock(bucket, point, this.#historyMs, setProblem)
    this.adoptedPoint = head?.point
    this.#bucket = bucket
    this.#history = new BucketHistory(bucket, this.signal)
    this.collector = new Collector(this.#history, times, (error) => onCollection(error, this))
    this.#candidate = candidate
    this.#files = new StoredFiles(bucket, lease.id)
    this.#adopted = head?.span
    this.#handovers = handovers
    this.#purgedMark = head ? head.manifest.purgedMark : firstMark
    this.#deferred = head?.manifest.deferred
  }

  /** Takes over the bucket. The order of these steps is what makes that safe: see docs/internals/bucket.md. */
  static async begin(bucket: Bucket, candidate: WriterCandidate): Promise<Tenure> {
    const { holder, signal, leaseSuffix } = candidate
    const history = new BucketHistory(bucket, signal)
    const check = async (lease: BucketLease | undefined, isWaiting = false): Promise<void> => {
      const isOwn = lease === undefined || lease.directory === holder.directory
      if (!isOwn) candidate.onOtherWriter()
      await withAdmission(history, candidate, lease, async (admission, moment) => {
        // A store accepts writes while it waits for its own directory's lease, so a stale snapshot is refused before
        // the wait. An outdated directory is refused early too, or its update would wait for the same lease again.
        if (!isWaiting || isOwn || admission.isOutdated(moment))
          await admission.throwIfRefused(moment)
      })
    }
    let early: Promise<void> | undefined
    const before = await awaitFreeLease(bucket, {
      ...candidate,
      async onWait(reason, mayBeOwn) {
        if (mayBeOwn || !(candidate.hasHeld || candidate.isCommand || candidate.isNode))
          early ??= greatestLease(bucket, signal).then((lease) => check(lease, true))
        await early
        candidate.onWait?.(reason, mayBeOwn)
      },
    })
    // Check before taking the lease, so that a stale copy does not displace the rightful writer.
    await check(before)
    const lease = await HeldLease.take(bucket, holder, before, signal, leaseSuffix)
    try {
      return await withAdmission(history, candidate, before, async (admission, moment) => {
        await admission.throwIfRefused(moment)
        const tenure = new Tenure(bucket, lease, candidate, admission)
        await tenure.#files.adopt(admission.head?.manifest.files ?? [], moment)
        const problem = admission.problem()
        if (problem !== undefined) candidate.setProblem('prefix', bucketProblem(problem))
        return tenure
      })
    } catch (error) {
      void lease.release().catch(() => {})
      throw error
    }
  }

  /** Aborted when the tenure ends. */
  get signal(): AbortSignal {
    return this.#ending.signal
  }

  end(reason: unknown): void {
    this.#ending.abort(reason)
    this.collector.stop()
  }

  /**
   * Returns whether a manifest is due. That is so if the clock has jumped, if the files have changed, or if the last
   * manifest is old and either has increments after it or names a lost object.
   */
  needsManifest(moment: Moment): boolean {
    const { sealedMs, manifestMs } = this.#candidate.times
    if (this.clock.jumps !== this.#base?.jumps) return true
    const isOutdated =
      this.increments.next !== this.#newest?.next || this.coldSegmentLoss !== undefined
    if (now() - this.#writtenAt >= manifestMs && isOutdated) return true
    if (now() - this.#comparedAt < sealedMs) return false
    if (this.#files.differFrom(moment)) return true
    this.#comparedAt = now()
    return false
  }

  /** Which removed data the restore points no longer have, and which they lose as they expire. */
  get purges(): Pick<UploadStatus, 'purgedMark' | 'deferred' | 'keptSince'> {
    const { keptSince } = this.lease.inherited
    return { purgedMark: this.#purgedMark, deferred: this.#deferred, keptSince }
  }

  /** Whether a compaction has rewritten segments that no manifest lists yet, so that a repair could not fetch them. */
  lacksRewritten(moment: Moment): boolean {
    const listed = new Map(this.#newest?.files.map(({ name, salt }) => [name, salt]))
    return moment
      .files()
      .some(({ name, salt }) => REWRITTEN.test(name) && listed.get(name) !== salt)
  }

  /**
   * Uploads a manifest for a moment, whose increments must all have been sent. If a `purge` must end the earlier restore
   * points, its first manifest has no parent. Returns the segments that may leave the
   * disk once the lease is confirmed.
   */
  async putManifest(
    moment: Moment,
    purge: Purge | undefined,
    localBytes: number | undefined,
    signal: AbortSignal,
  ): Promise<OffloadBatch> {
    const [{ next, areComplete }, { jumps }, beganAt] = [this.increments, this.clock, now()]
    const parent = this.#base ? { manifest: this.#base.key, end: next } : this.#adopted
    await this.#findMissing(moment)
    await this.#files.upload(moment, signal)
    const batch = new OffloadBatch(moment)
    // The first manifest offloads nothing, because increments are waiting for it. Later manifests allow offloading at
    // least twice the time that their upload took, so that offloading keeps up with new segments.
    if (localBytes !== undefined && this.#newest !== undefined)
      await batch.prepare(
        this.#bucket,
        this.#files,
        localBytes,
        Math.max(2 * (now() - beganAt), OFFLOAD_MS),
        signal,
      )
    const files = this.#files.list()
    // A failed request may still arrive, so each attempt uses a new key.
    const key = manifestKey(this.lease.id, ++this.#manifests)
    const purges = purge !== undefined && this.#endsHistory(purge)
    const purgedMark = purges ? purge.purgedMark : this.#purgedMark
    const mark = purge?.purgedMark
    const defers = mark !== undefined && mark !== purgedMark && mark !== this.#deferred?.mark
    const earlier = purges ? undefined : this.#deferred
    const deferred = defers ? { manifest: key, at: moment.point.at, mark } : earlier
    const { holder, times } = this.#candidate
    const manifest = {
      point: moment.point,
      next,
      ...(parent && !purges && { parent }),
      directory: holder.directory,
      purgedMark,
      deferred,
      ...(this.#handovers.length > 0 && { handovers: this.#handovers }),
      settings: this.#settings,
      files,
    }
    invariant(parent === undefined || parent.manifest < key, 'a manifest sorts after its parent')
    await this.#bucket.put(key, encodeManifest(manifest), signal)
    const base = this.#base
    if (this.#newest && this.#newest.key !== base?.key) this.#replaced.push(this.#newest.key)
    const isShortcut =
      areComplete &&
      !purges &&
      !defers &&
      this.#missingKey === undefined &&
      base?.jumps === jumps &&
      beganAt - base.at < times.manifestMs
    if (!isShortcut) this.#base = { key, at: beganAt, jumps }
    this.#newest = { ...manifest, key, end: undefined }
    this.#purgedMark = purgedMark
    this.#deferred = deferred
    if (purges) this.#lastPurge = purge.number
    this.#writtenAt = this.#comparedAt = now()
    this.#repairedKey ??= this.#missingKey
    this.#missingKey = undefined
    return batch
  }

  #endsHistory({ number, endsHistory, mark }: Purge): boolean {
    if (endsHistory === 'never' || number === this.#lastPurge) return false
    return endsHistory === 'always' || mark === undefined || mark !== this.#purgedMark
  }

  /** Checks the objects on which the next manifest builds, so that those which are gone are uploaded again. */
  async #findMissing(moment: Moment): Promise<void> {
    const missing = new Set(objectsOf({ files: this.#files.list() }).map(({ key }) => key))
    if (missing.size > 0)
      for (const key of await this.#history.keysIn('files/')) missing.delete(key)
    const cold = moment.files().filter(({ isCold }) => isCold)
    const coldKeys = new Set(cold.map(({ name }) => this.#files.get(name)?.objects[0]?.key))
    const lost = [...missing].find((key) => coldKeys.has(key))
    const replaceable = [...missing].find((key) => !coldKeys.has(key))
    this.coldSegmentLoss = lost === undefined ? undefined : lostObject(this.#bucket, lost)
    if (replaceable === undefined) return
    this.#files.markLost(missing)
    this.#missingKey = replaceable
  }

  /** Records that a moment has been uploaded. The next renewal or release stores this in the lease. */
  noteUploaded({ point }: Moment): void {
    const span = { manifest: (this.#newest as KeyedManifest).key, end: this.increments.next }
    Object.assign(this.lease.inherited, { end: { point, span }, permit: undefined })
  }

  /**
   * Confirms the lease, and then reports any missing object that has been uploaded again. Before the confirmation, a
   * successor could still ignore that upload.
   */
  async confirm(): Promise<void> {
    const key = this.#repairedKey
    await this.lease.confirm(this.signal)
    const { setProblem } = this.#candidate
    if (key !== undefined && key === this.#repairedKey) {
      this.#repairedKey = undefined
      const { message } = this.#history.missing(key, 'The store has uploaded its files again.')
      setProblem('prefix', bucketProblem(message))
    }
    setProblem('prefix', undefined)
  }

  /** Confirms the lease after a manifest, and drops the manifests that this one has replaced. */
  async confirmManifest(): Promise<void> {
    await this.confirm()
    if (this.#replaced.length > 0) void this.collector.delete({ keys: this.#replaced.splice(0) })
  }

  /** Whether at least `periods` collection intervals have passed since the last garbage collection. */
  isCollectionDue(periods = 1): boolean {
    const [historyMs, { times }] = [this.#historyMs, this.#candidate]
    if (historyMs === Number.POSITIVE_INFINITY) return false
    const everyMs = Math.min(times.collectMs, Math.max(historyMs, times.manifestMs))
    return Math.abs(dateNow() - this.lease.inherited.collectedAt) >= periods * everyMs
  }

  /** Finds the garbage, and calls `onDone` once it is deleted. Call this only after `confirmManifest()`. */
  async collect(onDone: () => void): Promise<void> {
    const clockOffset = Math.min(dateNow() - timeAt(this.#bucket), 0)
    const garbage = await findGarbage(this.#history, this.#newest as KeyedManifest, this.#historyMs)
    void this.collector.delete(garbage).then(() => {
      const keptSince = (garbage.oldestAt ?? 0) + clockOffset
      Object.assign(this.lease.inherited, { collectedAt: dateNow(), keptSince })
      if (this.#deferred !== undefined && this.#deferred.manifest <= (garbage.oldest ?? '')) {
        this.#purgedMark = this.#deferred.mark
        this.#deferred = undefined
      }
      onDone()
    })
  }
}

/** Reads what the prefix holds, pins the directory's files, and passes both to `work`. */
async function withAdmission<T>(
  history: BucketHistory,
  candidate: WriterCandidate,
  lease: BucketLease | undefined,
  work: (admission: PrefixCheck, moment: Moment) => Promise<T>,
): Promise<T> {
  const admission = await PrefixCheck.read(history, candidate, lease)
  for (;;) {
    const moment = await candidate.pin()
    try {
      return await work(admission, moment)
    } catch (error) {
      // Retry if the state log was replaced meanwhile. If the store itself has closed, the next pin fails.
      if (!hasCode(fromNative(error), 'ERR_CLOSED')) throw error
    } finally {
      moment.release()
    }
  }
}
