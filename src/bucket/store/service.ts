// The calls that a bucket's thread serves for its parent: uploading an open store, reading its cold segments, and
// restoring a store.

import type { EntryId } from '../../cluster/interface/calls.js'
import { attach, type NativeStore } from '../../core/addon/binding.js'
import { bucketError, closed, invalidArgument, isBucketConflict } from '../../core/errors/errors.js'
import { now, wait } from '../../core/loop/platform.js'
import { Link, type LinkPort } from '../../threads/link.js'
import type { Problem } from '../../types/index.js'
import { PrefixCheck, type PrefixClaim } from '../admission.js'
import type { Bucket } from '../backends/bucket.js'
import { endFileCalls } from '../backends/file-calls.js'
import { openBucket } from '../backends/open.js'
import { serveColdReads } from '../cold-reads.js'
import { copyTo } from '../copy.js'
import { Download, type FileSelection } from '../download.js'
import type { RecordedSettings, RestoredPoint } from '../format.js'
import { BucketHistory } from '../history.js'
import { leaseAfter, randomId } from '../keys.js'
import { awaitFreeLease, greatestLease, HeldLease, type Holder } from '../lease.js'
import type { BucketLocation } from '../location.js'
import {
  type AsOf,
  availablePoints,
  awaitWholeHistory,
  type Plan,
  type TransferProgress,
  transfer,
} from '../plan.js'
import { probe } from '../probe.js'
import { bucketProblem, type ProblemCause, type SetProblem } from '../problems.js'
import { Moment } from '../source.js'
import type { UploadStatus } from '../status.js'
import { takeOver } from '../takeover.js'
import type { Purge } from '../tenure.js'
import { TIMES } from '../times.js'
import { Uploader, type UploaderHooks, type UploaderSettings } from '../uploader.js'
import { askVault } from './vault-channel.js'

/** An existing store waits this long for its bucket to respond, and then opens anyway. */
const OPENING_MS = 2000
const PROGRESS_MS = 100

/** The calls that the bucket's thread can make to its parent. */
export interface BucketParent {
  /** The thread has loaded its own modules. */
  started(nothing: undefined): void
  /** Answers `finish`: the thread can be terminated. */
  finished(nothing: undefined): void
  /** The back end has failed to load. Node.js loads a module only once per thread, so a retry needs a new thread. */
  unusable(nothing: undefined): void
  report(status: UploadStatus): void
  savedIndex(nothing: undefined): EntryId | undefined
  noteBackup(index: EntryId): Promise<void>
  progress(progress: TransferProgress): void
  setProblem(change: { readonly cause: ProblemCause; readonly problem: Problem | undefined }): void
}

export interface UploadSettings extends Omit<UploaderSettings, 'times'> {
  /** The key with which this thread attaches to the engine. */
  readonly key: string
  readonly vaultChannel: string | undefined
}

export interface Reached extends RestoredPoint {
  /** Whether the next points were left out because their time is in doubt. */
  readonly endedEarly: boolean
}

export interface Downloaded extends Reached {
  readonly settings: RecordedSettings | undefined
}

/** The claim to a prefix of a store that is open read-only. */
interface ReaderClaim extends PrefixClaim, Pick<UploadSettings, 'key' | 'store'> {}

interface Takeover extends ReaderClaim {
  readonly dryRun: boolean
}

export class BucketService {
  readonly #link: Link<BucketParent>
  readonly #opening: Promise<Bucket>
  readonly #stop = new AbortController()
  #engine: NativeStore | undefined
  /** Calls may arrive while the bucket is still opening, and must not be answered without the uploader. */
  #uploading: Promise<Uploader> | undefined
  #lease: HeldLease | undefined
  readonly #reported = new Map<ProblemCause, string | undefined>()

  constructor(parent: LinkPort, location: BucketLocation) {
    this.#link = new Link<BucketParent>(parent, this)
    this.#link.notify('started', undefined)
    this.#opening = openBucket(location)
    // Each call that needs the bucket reports this error.
    this.#opening.catch(() => {})
  }

  /**
   * Resolves when the store may open. Except on a node, it rejects if the bucket belongs to another writer or history.
   */
  async start({ key, vaultChannel, ...settings }: UploadSettings): Promise<void> {
    const link = this.#link
    // A command changes the store right after opening, so it must wait until the prefix has accepted the directory.
    let mustWait = settings.isCommand
    const hooks: UploaderHooks = {
      report: (status) => link.notify('report', status),
      setProblem: this.#setProblem,
      // The directory is probably outdated, so opening waits: a single write would prevent its update.
      onOtherWriter: () => {
        mustWait = true
      },
      onWait: (mayBeOwn) => {
        mustWait ||= !mayBeOwn
      },
      beforeSending: async (signal) => vaultChannel === undefined || askVault(vaultChannel, signal),
      async beforePinning() {
        const index = settings.isNode ? await link.call('savedIndex', undefined) : undefined
        return () => index && link.notify('noteBackup', index)
      },
    }
    this.#uploading = this.#opening.then(
      (bucket) => new Uploader(bucket, this.#attach(key), { ...settings, times: TIMES }, hooks),
    )
    const started = (await this.#uploading).started.catch((error: unknown) => {
      if (isBucketConflict(error) && !settings.isNode) throw error
    })
    if (settings.isNode) return
    await Promise.race([started, wait(OPENING_MS).then(() => (mustWait ? started : undefined))])
  }

  serveColdReads(id: number): void {
    serveColdReads(id, this.#opening, () => this.#link.notify('unusable', undefined))
  }

  async upload(position: number | undefined): Promise<void> {
    await (await this.#uploading)?.upload(position)
  }

  /** Resolves with whether the bucket keeps old versions of what it has deleted. */
  async purge(purge: Purge): Promise<boolean> {
    await (await this.#uploading)?.purge(purge)
    return (await this.#opening).server?.keepsVersions === true
  }

  /** With `isClean`, first uploads what remains, and releases the lease. */
  async close(isClean: boolean): Promise<void> {
    if (isClean) await this.#uploading?.then((uploader) => uploader.close())
    this.#stop.abort(closed())
    if (isClean) await this.#lease?.release().catch(() => {})
    this.#engine?.detach()
  }

  /** Waits until the backend has loaded, and the running calls to a folder have returned. */
  async finish(_: undefined): Promise<void> {
    await Promise.allSettled([this.#opening, endFileCalls()])
    this.#link.notify('finished', undefined)
  }

  abort(_: undefined): void {
    this.#stop.abort(closed())
  }

  /**
   * Whether there is anything to restore. Without a manifest, this waits for the lease to be free, and checks again.
   */
  async hasBackup(mayCreate: boolean): Promise<boolean> {
    const history = await this.#history()
    const { bucket, signal } = history
    const hasManifest = async () => (await history.newestKey()) !== undefined
    if (await hasManifest()) return true
    const lease = await this.#awaitFreeLease(undefined)
    const hasData = await history.hasData()
    if ((await hasManifest()) || (lease?.end && !hasData)) return true
    if (hasData) {
      const message = `${bucket.label} has a backup whose manifests are missing, or an unfinished copy, so it cannot be restored. Open the store's own directory, which uploads its files again, or use an empty prefix for a new store. Make sure that no lifecycle rule deletes objects there.`
      throw bucketError('missing', message)
    }
    if (mayCreate) await probe(bucket, leaseAfter(lease?.id, randomId()), signal)
    return false
  }

  async hasColdSegments(_: undefined): Promise<boolean> {
    const newest = await (await this.#history()).newest()
    return newest?.files.some(({ cold }) => cold) === true
  }

  /** Takes the lease for an empty directory, keeps renewing it, and returns its id. */
  async takeLease(holder: Holder): Promise<string> {
    const { signal } = this.#stop
    this.#lease = await HeldLease.take(
      await this.#opening,
      holder,
      await this.#awaitFreeLease(holder),
      signal,
    )
    // If the lease is lost during the restore, opening the store detects that.
    void this.#lease.keep(TIMES, signal, () => {})
    return this.#lease.id
  }

  /** Like `takeLease()`, but returns undefined without holding the lease unless the directory is outdated. */
  async takeLeaseIfOutdated({ key, store, ...claim }: ReaderClaim): Promise<string | undefined> {
    const history = await this.#history()
    const engine = this.#attach(key)
    const isOutdated = async (): Promise<boolean> => {
      const lease = await greatestLease(history.bucket, history.signal)
      const admission = await PrefixCheck.read(history, claim, lease)
      const moment = await Moment.of(engine, store)
      moment.release()
      return admission.isOutdated(moment)
    }
    try {
      if (!(await isOutdated())) return undefined
      const lease = await this.takeLease(claim.holder)
      // Check again, because a takeover may have changed the history during the wait for the lease.
      if (await isOutdated()) return lease
      await this.close(true)
      return undefined
    } finally {
      engine.detach()
    }
  }

  async takeOver({ key, store, dryRun, ...claim }: Takeover): Promise<string[]> {
    const engine = this.#attach(key)
    try {
      const lease = await this.#awaitFreeLease(
        undefined,
        `The prefix's last writer was not closed. Checking for up to ${TIMES.leaseMs / 1000} seconds whether it is still running.`,
      )
      const moment = await Moment.of(engine, store)
      return await takeOver(await this.#history(), claim, lease, moment, dryRun).finally(() =>
        moment.release(),
      )
    } finally {
      engine.detach()
    }
  }

  download({
    folder,
    asOf,
    keepsCold,
  }: {
    readonly folder: string
    readonly asOf: AsOf
    readonly keepsCold: boolean
  }): Promise<Downloaded> {
    const download = new Download(folder, { keepsCold })
    return this.#restore(asOf, async (plan) => ({
      ...(await download.restore(plan)),
      settings: plan.manifest.settings,
    }))
  }

  async fetch({
    folder,
    selection,
  }: {
    readonly folder: string
    readonly selection: FileSelection
  }) {
    const download = new Download(folder, { selection })
    await this.#transfer(undefined, (plan) => download.fetch(plan))
    return download.names
  }

  async copy({ to, asOf }: { readonly to: BucketLocation; readonly asOf: AsOf }): Promise<Reached> {
    const target = await openBucket(to)
    return this.#restore(asOf, (plan) => {
      // Format 1 dates its points by one clock only, and the events' own times can be checked only in a directory.
      if (asOf !== undefined && 'time' in asOf && plan.manifest.format === 1)
        throw invalidArgument(
          'options.asOf',
          'is a time whose restore point is from before 0.5.0, and may have later events: restore it to a directory, and pass the position that this reports',
        )
      return copyTo(target, plan, asOf !== undefined)
    })
  }

  /** Verifies the objects of all cold segments but the named ones. */
  async checkCold(skipped: readonly string[]): Promise<void> {
    await this.#transfer(undefined, async (plan) => {
      const cold = plan.manifest.files.filter(({ name, cold }) => cold && !skipped.includes(name))
      for (const object of cold.flatMap(({ objects }) => objects)) await plan.fetch(object)
    })
  }

  async points(_: undefined) {
    return availablePoints(await this.#history())
  }

  readonly #setProblem: SetProblem = (cause, problem) => {
    if (this.#reported.get(cause) === problem?.message) return
    this.#reported.set(cause, problem?.message)
    this.#link.notify('setProblem', { cause, problem })
  }

  #attach(key: string): NativeStore {
    this.#engine = attach(key, () => {}) as NativeStore
    return this.#engine
  }

  async #history(): Promise<BucketHistory> {
    return new BucketHistory(await this.#opening, this.#stop.signal)
  }

  /** Waits for the lease, and reports the reason for any delay, which would otherwise look like a hang. */
  async #awaitFreeLease(own: Holder | undefined, reason?: string) {
    const onWait = ({ message }: Error): void =>
      this.#setProblem('lease', bucketProblem(reason ?? message))
    const lease = await awaitFreeLease(await this.#opening, {
      own,
      times: TIMES,
      signal: this.#stop.signal,
      onWait,
    })
    this.#setProblem('lease', undefined)
    return lease
  }

  async #restore<T extends RestoredPoint>(
    asOf: AsOf,
    run: (plan: Plan) => Promise<T>,
  ): Promise<T & Reached> {
    if (asOf === undefined) await awaitWholeHistory(await this.#history(), TIMES)
    return this.#transfer(asOf, async (plan) => {
      const reached = await run(plan)
      return { ...reached, endedEarly: plan.endsBeforeAmbiguousPoint }
    })
  }

  async #transfer<T>(asOf: AsOf, run: (plan: Plan) => Promise<T>): Promise<T> {
    let reportedAt = 0
    const report = (progress: TransferProgress): void => {
      if (now() - reportedAt < PROGRESS_MS) return
      reportedAt = now()
      this.#link.notify('progress', progress)
    }
    return transfer(await this.#history(), asOf, report, run)
  }
}
