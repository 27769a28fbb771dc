// Continuous backup. To survive the loss of its machine, a store uploads its files to a bucket while it runs. Segments
// only grow, so each round pins the files at one moment, and sends just the appended bytes as an increment. Now and
// then a manifest lists all files, so that a restore needs few increments. A lease keeps a second store from writing to
// the same prefix.
//
// This file has the main loop. Manifests and garbage collection run in the background, unless increments cannot
// continue without a manifest. See docs/internals/bucket.md.

import type { NativeProblem } from '../core/addon/binding.js'
import { type ErrorData, toData } from '../core/errors/error-data.js'
import {
  bucketError,
  bucketReason,
  closed,
  fromNative,
  hasCode,
  isBucketConflict,
} from '../core/errors/errors.js'
import { clearInterval, dateNow, now, setInterval } from '../core/loop/platform.js'
import { backoffMs, Task } from '../core/loop/task.js'
import { within } from '../core/loop/time.js'
import { Waiters } from '../core/loop/waiters.js'
import type { PrefixClaim } from './admission.js'
import type { Bucket } from './backends/bucket.js'
import { randomId } from './keys.js'
import { LeaseVanished } from './lease.js'
import type { OffloadBatch } from './offloading.js'
import { bucketProblem, type SetProblem } from './problems.js'
import { Moment, RecordedTime, type SourceEngine } from './source.js'
import { firstStatus, type UploadStatus } from './status.js'
import { StatusReporter, type UploaderJob } from './status-reporter.js'
import { type Purge, Tenure, type WriterCandidate } from './tenure.js'
import type { Times } from './times.js'

export interface UploaderSettings
  extends PrefixClaim,
    Pick<WriterCandidate, 'given' | 'recordedSettings' | 'firstMark'> {
  /** The store's id. */
  readonly store: string
  readonly intervalMs: number
  readonly localBytes: number | undefined
  readonly times: Times
  /** The last status of an earlier uploader of this open store, whose thread has died. */
  readonly previous?: UploadStatus | undefined
}

export interface UploaderHooks {
  report(status: UploadStatus): void
  /** Called repeatedly while the uploader waits for another writer's lease. */
  onWait(mayBeOwn: boolean): void
  /** Called if another directory has held the last lease, before this one has been compared with the bucket. */
  onOtherWriter(): void
  readonly setProblem: SetProblem
  /** Awaited after a moment is pinned, before any of it is sent. */
  beforeSending(signal: AbortSignal): Promise<unknown>
  /** Awaited before a moment is pinned. The returned function is called once a manifest of that moment is confirmed. */
  beforePinning(): Promise<() => void>
}

const NOT_FAILED = { count: 0, until: 0 }
/** How long closing waits for garbage to be deleted. */
const CLOSING_COLLECTION_MS = 5000

/** A waiting `upload()` call. It resolves after the round `round` or a later one, or once `position` is confirmed. */
interface UploadRequest {
  readonly round: number
  readonly position: number
}

const nativeProblem = (problem: ErrorData): NativeProblem => ({
  reason: bucketReason(problem) ?? 'refused',
  message: problem.message,
})

export class Uploader {
  /** Settles with the first attempt to take the lease. */
  readonly started: Promise<void>
  readonly #bucket: Bucket
  readonly #engine: SourceEngine
  readonly #settings: UploaderSettings
  readonly #hooks: UploaderHooks
  readonly #ended: Promise<void>
  readonly #reporter: StatusReporter
  readonly #recordedTime: RecordedTime
  readonly #rounds: Task
  readonly #starting = new Waiters<void>()
  readonly #uploads = new Waiters<UploadRequest>()
  readonly #purges = new Waiters<number>()
  #nextRound = 0
  #isClosing = false
  #tenure: Tenure | undefined
  #leaseSuffix = randomId()
  #wasDisplaced: boolean
  /**
   * The background work, which uploads a manifest and may then search for garbage. A round starts it, because the
   * manifest describes that round's moment. The promise never rejects.
   */
  #background: Promise<void> | undefined
  /** The number of consecutive failures of the background work, and when it may be retried. */
  #failed = NOT_FAILED
  #purge: Purge | undefined
  /** The number of the last purge for which this tenure has searched for garbage. Deletion may still be running. */
  #collectedPurge = 0
  /** Whether closing waits for a manifest of rewritten segments. */
  #awaitsManifest = false

  constructor(
    bucket: Bucket,
    engine: SourceEngine,
    settings: UploaderSettings,
    hooks: UploaderHooks,
  ) {
    this.#bucket = bucket
    this.#engine = engine
    this.#recordedTime = new RecordedTime(engine)
    this.#settings = settings
    this.#hooks = hooks
    this.#reporter = new StatusReporter(
      settings.previous ?? firstStatus(),
      (status, blockingProblem) => {
        if (settings.localBytes !== undefined)
          engine.noteOffloading(
            settings.localBytes,
            blockingProblem && nativeProblem(blockingProblem),
          )
        hooks.report(status)
      },
    )
    this.#wasDisplaced = isBucketConflict(settings.previous?.problem)
    this.#rounds = new Task({
      keeps: 'process',
      backoff: [settings.times.retryMs / 8, settings.times.retryMs],
      // Retry at once for a call that arrived during the failed round, so that it gets an attempt of its own.
      onFailure: () => (this.#uploads.size > 0 || this.#isClosing ? 0 : undefined),
    })
    this.started = this.#starting.add()
    this.#ended = this.#run()
  }

  /**
   * Resolves when the bucket has everything that was synced at the call, or the event at `position`, and the lease has
   * been confirmed afterwards.
   */
  async upload(position = Infinity): Promise<void> {
    if (position > this.#reporter.progress.confirmed)
      await this.#await(this.#uploads, { round: this.#nextRound, position })
  }

  /** Uploads a compaction, and deletes the objects that it makes obsolete. If that fails, it rejects but keeps retrying. */
  purge(purge: Purge): Promise<void> {
    this.#purge = purge
    this.#failed = NOT_FAILED
    return this.#await(this.#purges, purge.number)
  }

  /** Uploads what is left, and releases the lease. A failed upload is not retried. */
  close(): Promise<void> {
    this.#isClosing = true
    this.#rounds.wake()
    return this.#ended
  }

  #await<Want>(waiters: Waiters<Want>, want: Want): Promise<void> {
    if (this.#isClosing) return Promise.reject(closed())
    this.#rounds.wake()
    return waiters.add(want)
  }

  async #run(): Promise<void> {
    const { localBytes, times } = this.#settings
    // Start a round early when offloading is due, so that the disk does not fill up during a long interval.
    const hurry = (): void =>
      void (!this.#isBackingOff && this.#isOffloadingDue && this.#rounds.wake())
    const hurrying = localBytes === undefined ? undefined : setInterval(hurry, times.pollMs / 10)
    await this.#rounds.run(() => this.#step())
    clearInterval(hurrying)
    const tenure = this.#tenure
    tenure?.end(closed())
    await this.#background
    const problem = this.#reporter.blockingProblem
    this.#reject(closed())
    if (bucketReason(problem) === 'unreachable') return
    await tenure?.lease.release().catch(({ message }: Error) => {
      if (problem === undefined)
        this.#hooks.setProblem(
          'lease',
          bucketProblem(
            `The lease was not released, so another machine has to wait for it. ${message}`,
          ),
        )
    })
  }

  /**
   * Waits for a pending purge, last manifest or overdue garbage collection. Returns false if another round is needed.
   */
  async #finish(tenure: Tenure): Promise<boolean> {
    // Closing waits for an overdue collection, or a program that only ever runs briefly would never collect garbage.
    const isOverdue = tenure.isCollectionDue(2)
    const isPurging = (this.#purge?.number ?? 0) > this.#reporter.progress.purged
    if (!isPurging && !this.#awaitsManifest && !isOverdue) return true
    await this.#background
    if ((this.#duePurge || this.#awaitsManifest) && this.#reporter.blockingProblem === undefined)
      return false
    // Any garbage that is left after this timeout is deleted when the store is next opened.
    await within(CLOSING_COLLECTION_MS, tenure.collector.settled(), undefined)
    return true
  }

  /** The purge that still needs its manifest. */
  get #duePurge(): Purge | undefined {
    return (this.#purge?.number ?? 0) > this.#collectedPurge ? this.#purge : undefined
  }

  /** Whether a task has failed, and must wait for its retry. */
  get #isBackingOff(): boolean {
    return (
      this.#reporter.hasFailed('round') ||
      this.#reporter.hasFailed('lease') ||
      now() < this.#failed.until
    )
  }

  get #isOffloadingDue(): boolean {
    const { localBytes } = this.#settings
    const isFree = this.#background === undefined && !this.#isClosing
    return localBytes !== undefined && isFree && this.#engine.hasOffloadingDue(localBytes)
  }

  async #step(): Promise<number> {
    const [isLast, beganAt] = [this.#isClosing, now()]
    if (this.#tenure?.lease.hasTooManyVersions && !this.#background && this.#purges.size === 0) {
      this.#tenure.end(closed())
      this.#tenure = undefined
    }
    let tenure = this.#tenure
    let round = Number.POSITIVE_INFINITY
    const isServed = (wanted: UploadRequest): boolean =>
      wanted.round <= round || wanted.position <= this.#reporter.progress.confirmed
    try {
      tenure ??= await this.#begin()
      round = this.#nextRound++
      const isAwaited = this.#uploads.size > 0 || isLast
      await this.#round(tenure, isAwaited)
      if (isAwaited) {
        await tenure.confirm()
        this.#reporter.confirmedLease()
      }
      this.#recordOutcome('round', undefined, tenure)
      this.#uploads.resolve(isServed)
    } catch (thrown) {
      const error = this.#recordOutcome('round', thrown, tenure)
      this.#starting.reject(() => error)
      this.#reject(error, isServed)
      if (this.#isClosing) this.#rounds.stop()
      throw error
    }
    if (isLast && (await this.#finish(tenure))) this.#rounds.stop()
    return isLast ? 0 : Math.max(beganAt + this.#settings.intervalMs - now(), 1)
  }

  /** Rejects all waiting purges, and the waiting uploads that `isChosen` selects, which are all by default. */
  #reject(error: unknown, isChosen?: (request: UploadRequest) => boolean): void {
    this.#uploads.reject(() => error, isChosen)
    this.#purges.reject(() => error)
  }

  async #begin(): Promise<Tenure> {
    const { holder, store, times } = this.#settings
    const waiting = new AbortController()
    await this.#background
    const tenure = await Tenure.begin(this.#bucket, {
      ...this.#settings,
      hasHeld: this.#reporter.progress.hasHeld,
      recordedSettings: this.#reporter.progress.adoptedSettings ?? this.#settings.recordedSettings,
      leaseSuffix: this.#leaseSuffix,
      // After being displaced, wait even for a lease that was taken under this directory's lock. A clone of a running
      // machine has the same boot id and lock, and the two stores would keep taking the lease from each other.
      own: this.#wasDisplaced ? undefined : holder,
      signal: waiting.signal,
      onWait: (reason, mayBeOwn) => {
        this.#hooks.setProblem('lease', bucketProblem(reason.message))
        this.#hooks.onWait(mayBeOwn)
        // After a power cut, even closing waits for the lease, or a short-lived program would never upload again.
        if (mayBeOwn && !isBucketConflict(this.#reporter.blockingProblem)) return
        if (this.#isClosing) waiting.abort(closed())
        this.#reject(reason)
      },
      pin: () => Moment.of(this.#engine, store),
      setProblem: this.#hooks.setProblem,
      onOtherWriter: this.#hooks.onOtherWriter,
      onCollection: (thrown, own) => {
        const error = this.#recordOutcome('garbage', thrown, own)
        if (error !== undefined) this.#purges.reject(() => error)
      },
    })
    this.#hooks.setProblem('lease', undefined)
    this.#tenure = tenure
    this.#leaseSuffix = randomId()
    this.#wasDisplaced = false
    this.#collectedPurge = this.#reporter.progress.purged
    this.#engine.fence(undefined)
    this.#reporter.update({
      adoptedSettings: tenure.adoptedSettings,
      ...tenure.purges,
    })
    const { adoptedPoint } = tenure
    if (adoptedPoint !== undefined) this.#recordedTime.resumeAt(adoptedPoint)
    this.#reporter.tookLease((adoptedPoint?.log.events ?? 0) - 1)
    this.#starting.resolve(() => true)
    void tenure.lease.keep(times, tenure.signal, (error) =>
      this.#recordOutcome('lease', error, tenure),
    )
    return tenure
  }

  async #round(tenure: Tenure, isAwaited: boolean): Promise<void> {
    const { increments } = tenure
    await increments.flush()
    const [completeAt, purge] = [dateNow(), this.#duePurge]
    const onConfirmed = await this.#hooks.beforePinning()
    const { store, isNode, times } = this.#settings
    const moment = await Moment.of(this.#engine, store, async (events) =>
      tenure.clock.next(await this.#recordedTime.upTo(events)),
    )
    const putManifest = (signal: AbortSignal): Promise<OffloadBatch> => {
      const localBytes = this.#isClosing ? undefined : this.#settings.localBytes
      return tenure.putManifest(moment, purge, localBytes, signal)
    }
    let batch: OffloadBatch | undefined
    let isHandedOver = false
    try {
      const backlog = increments.backlogOf(moment)
      const isIdle =
        isNode && !isAwaited && typeof backlog === 'object' && backlog.hasOnlyHeartbeats
      // An idle node still uploads its heartbeats periodically, since the journal is pruned only up to a backup.
      if (
        isIdle &&
        now() - increments.sentAt < times.manifestMs &&
        !this.#isManifestDue(tenure, moment, purge)
      )
        return this.#reporter.update({ completeAt })
      if (backlog !== 'none') {
        this.#reporter.update({ isBehind: true })
        await this.#hooks.beforeSending(tenure.signal)
      }
      if (backlog === 'manifest') {
        await this.#background
        batch = await putManifest(tenure.signal)
        increments.startAfter(moment)
        this.#recordOutcome('loss', tenure.coldSegmentLoss, tenure)
      } else if (backlog !== 'none') await increments.send(moment, backlog)
      tenure.noteUploaded(moment)
      this.#reporter.update({ position: moment.point.log.events - 1, completeAt, isBehind: false })
      this.#awaitsManifest = this.#isClosing && tenure.lacksRewritten(moment)
      if (batch === undefined && !this.#isManifestDue(tenure, moment, purge)) return
      isHandedOver = true
      this.#inBackground(tenure, async (signal) => {
        try {
          batch ??= await putManifest(signal)
          this.#recordOutcome('loss', tenure.coldSegmentLoss, tenure)
          await tenure.confirmManifest()
          onConfirmed()
          await batch.commit(signal)
        } finally {
          moment.release()
        }
        if (purge !== undefined || this.#isCollectionDue(tenure))
          await tenure.collect(() => this.#noteCollected(purge, tenure))
        this.#collectedPurge = purge?.number ?? this.#collectedPurge
        batch.throwIfFailed()
      })
    } finally {
      if (!isHandedOver) moment.release()
    }
  }

  #isManifestDue(tenure: Tenure, moment: Moment, purge: Purge | undefined): boolean {
    if (this.#background !== undefined || now() < this.#failed.until) return false
    if (purge !== undefined) return this.#duePurge !== undefined
    if (this.#isClosing) return this.#awaitsManifest
    return (
      this.#reporter.hasFailed('manifest') ||
      this.#isCollectionDue(tenure) ||
      this.#isOffloadingDue ||
      tenure.needsManifest(moment)
    )
  }

  #isCollectionDue(tenure: Tenure): boolean {
    return !tenure.collector.isBusy && tenure.isCollectionDue()
  }

  #inBackground(tenure: Tenure, work: (signal: AbortSignal) => Promise<void>): void {
    const done = work(tenure.signal).then(
      () => {
        this.#failed = NOT_FAILED
        this.#recordOutcome('manifest', undefined, tenure)
      },
      (thrown: unknown) => {
        // Back off, because every attempt adds a manifest to the bucket.
        const { retryMs, sealedMs, manifestMs } = this.#settings.times
        const { count } = this.#failed
        const isUrgent = this.#duePurge !== undefined || this.#settings.localBytes !== undefined
        const pause = backoffMs(count + 1, [retryMs, isUrgent ? sealedMs : manifestMs])
        this.#failed = { count: count + 1, until: now() + pause }
        const error = this.#recordOutcome('manifest', thrown, tenure)
        this.#purges.reject(() => error)
      },
    )
    this.#background = done.then(() => {
      this.#background = undefined
      if (this.#purges.size > 0 && this.#duePurge) this.#rounds.wake()
    })
  }

  #noteCollected(purge: Purge | undefined, { purges }: Tenure): void {
    const purged = Math.max(purge?.number ?? 0, this.#reporter.progress.purged)
    this.#reporter.update({ purged, ...purges })
    this.#purges.resolve((number) => number <= purged)
  }

  /**
   * Records the outcome of a task, and ends the tenure if the lease is lost. Returns the error to pass on to callers.
   */
  #recordOutcome(task: UploaderJob, thrown: unknown, tenure: Tenure | undefined): unknown {
    // If the tenure has ended, that is why the task has failed, so return the reason for the end.
    if (tenure?.signal.aborted) return tenure.signal.reason
    const error = thrown instanceof LeaseVanished ? this.#vanished() : fromNative(thrown)
    if (error === undefined) this.#reporter.succeeded(task)
    else if (isBucketConflict(error) || thrown instanceof LeaseVanished)
      this.#resign(error as Error)
    else if (!hasCode(error, 'ERR_CLOSED')) this.#reporter.failed(task, toData(error))
    return error
  }

  #vanished(): Error {
    const message = `Objects have vanished from ${this.#bucket.label}, so the store uploads its files again. Make sure that no lifecycle rule deletes objects there.`
    return bucketError('missing', message)
  }

  /** Ends the tenure. After a conflict it also fences the engine, so that writes fail. */
  #resign(error: Error): void {
    this.#wasDisplaced ||= this.#tenure !== undefined && isBucketConflict(error)
    this.#tenure?.end(error)
    this.#tenure = undefined
    const problem = toData(error)
    // A node's writes are safe in the journal, so a conflict over the bucket does not stop them.
    if (isBucketConflict(error) && !this.#settings.isNode)
      this.#engine.fence(nativeProblem(problem))
    this.#reporter.lostLease(problem)
  }
}
