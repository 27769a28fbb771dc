// A tenure is the period in which a writer holds one lease. It starts by taking over the history in the bucket, and
// then continues that history with manifests and increments.
import { bucketError, fromNative, hasCode } from '../base/errors.js'
import { dateNow, now } from '../base/platform.js'
import type { Bucket } from './backends/bucket.js'
import { lostObject } from './cold-reads.js'
import { StoredFiles, unlistedColdSegment } from './files.js'
import { encodeManifest, type Span } from './format.js'
import { collectGarbage } from './garbage.js'
import { type Head, History, type KeyedManifest } from './history.js'
import { Increments } from './increments.js'
import { leaseOf, manifestKey } from './keys.js'
import { awaitFreeLease, type Holder, Lease, type LeaseWaitOptions } from './lease.js'
import { OffloadBatch } from './offloading.js'
import type { Moment } from './source.js'
import type { Times } from './times.js'

/** Matches the name of a log segment that a compaction has rewritten. */
const REWRITTEN = /^segments\/\d+\.\d+\.seg$/

/** The time that a manifest allows for offloading, unless its own upload took longer. */
const OFFLOAD_MS = 10_000

/** The part of the history from which a directory was restored, and the lease that it took for the restore. */
export interface Origin extends Span {
  readonly lease: string
}

/** A store that wants to become the bucket's writer. */
export interface Candidate extends LeaseWaitOptions {
  readonly holder: Holder
  /** The random part of the lease's id. It stays the same until a tenure has begun. */
  readonly leaseSuffix: string
  readonly origin: Origin | undefined
  /** For a node the state log is not compared, since each node has its own and the journal has the values. */
  readonly isNode: boolean
  pin(): Promise<Moment>
}

export class Tenure {
  readonly lease: Lease
  readonly increments: Increments
  /** The position of the newest event that the bucket had when the lease was taken. */
  readonly adoptedPosition: number
  readonly #bucket: Bucket
  readonly #files: StoredFiles
  readonly #ending = new AbortController()
  /** The history that the bucket had before this tenure's first manifest. */
  readonly #adopted: Span | undefined
  #newest: KeyedManifest | undefined
  #manifests = 0
  #writtenAt = 0
  #comparedAt = 0
  #lacksObjects = false
  /** The number of the latest purge that has ended the earlier restore points. */
  #lastPurge: number | undefined

  private constructor(bucket: Bucket, lease: Lease, head: Head | undefined) {
    this.lease = lease
    this.increments = new Increments(bucket, lease.id, this.signal)
    this.adoptedPosition = (head?.point.log.events ?? 0) - 1
    this.#bucket = bucket
    this.#files = new StoredFiles(bucket, lease.id)
    this.#adopted = head?.span
  }

  /** Takes over the bucket. The order of these steps is what makes that safe: see docs/internals/bucket.md. */
  static async begin(bucket: Bucket, candidate: Candidate): Promise<Tenure> {
    const history = new History(bucket, candidate.signal)
    const before = await awaitFreeLease(bucket, candidate)
    const wasHolder = before === undefined || before.directory === candidate.own
    // Check before taking the lease, so that a stale copy displaces nobody.
    await withHead(history, candidate, wasHolder, async () => {})
    const { holder, signal, leaseSuffix } = candidate
    const lease = await Lease.take(bucket, holder, before, signal, leaseSuffix)
    try {
      return await withHead(history, candidate, wasHolder, async (head, moment) => {
        const tenure = new Tenure(bucket, lease, head)
        await tenure.#files.adopt(head?.manifest.files ?? [], moment)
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
  }

  /**
   * Returns whether a manifest is due: objects are missing, the last one is old and has increments, or the files have
   * changed.
   */
  needsManifest(moment: Moment, { sealedMs, manifestMs }: Times): boolean {
    if (this.#lacksObjects) return true
    if (now() - this.#writtenAt >= manifestMs && this.increments.next !== this.#newest?.next)
      return true
    if (now() - this.#comparedAt < sealedMs) return false
    if (this.#files.differFrom(moment)) return true
    this.#comparedAt = now()
    return false
  }

  /** Returns whether a compaction has rewritten segments that no manifest lists yet. A repair could not fetch those. */
  lacksRewritten(moment: Moment): boolean {
    const listed = new Map(this.#newest?.files.map(({ name, salt }) => [name, salt]))
    return moment
      .files()
      .some(({ name, salt }) => REWRITTEN.test(name) && listed.get(name) !== salt)
  }

  /**
   * Uploads a manifest for a moment, whose increments must all have been sent. The first manifest for a `purge` has no
   * parent, which ends all earlier restore points. Those of its retries have one, so that later points are kept. Returns
   * the segments that may leave the disk once the lease is confirmed.
   */
  async putManifest(
    moment: Moment,
    purge: number | undefined,
    localBytes: number | undefined,
    signal: AbortSignal,
  ): Promise<OffloadBatch> {
    const [{ next }, beganAt] = [this.increments, now()]
    const parent = this.#newest ? { manifest: this.#newest.key, end: next } : this.#adopted
    await this.#files.upload(moment, signal)
    const batch = new OffloadBatch(moment)
    // The first manifest does no offloading, because increments are waiting for it. Later ones allow it at least as
    // much time as the upload took, so that it keeps up.
    if (localBytes !== undefined && this.#newest !== undefined)
      await batch.prepare(
        this.#bucket,
        this.#files,
        localBytes,
        Math.max(2 * (now() - beganAt), OFFLOAD_MS),
        signal,
      )
    const files = this.#files.list()
    const purges = purge !== undefined && purge !== this.#lastPurge
    const manifest = { point: moment.point, next, ...(parent && !purges && { parent }), files }
    // A failed request may still arrive, so each attempt uses a new key.
    const key = manifestKey(this.lease.id, ++this.#manifests)
    await this.#bucket.put(key, encodeManifest(manifest), signal)
    this.#newest = { ...manifest, key, end: undefined }
    this.#lastPurge = purge ?? this.#lastPurge
    this.#writtenAt = this.#comparedAt = now()
    this.#lacksObjects = false
    return batch
  }

  /**
   * Collects garbage. Call it only after a manifest and a confirmation. Rejects with 'missing' if objects of that
   * manifest are gone.
   */
  async collect(historyMs: number, signal: AbortSignal): Promise<void> {
    const history = new History(this.#bucket, signal)
    const newest = this.#newest as KeyedManifest
    const missing = await collectGarbage(history, newest, dateNow() - historyMs)
    this.lease.collectedAt = dateNow()
    const [first] = missing
    if (first === undefined) return
    this.#files.forget(missing)
    this.#lacksObjects = true
    const lost = newest.files
      .filter(({ cold }) => cold)
      .flatMap(({ objects }) => objects)
      .find(({ key }) => missing.has(key))
    throw lost
      ? lostObject(this.#bucket, lost.key)
      : history.missing(first, 'The store uploads its files again.')
  }
}

/** Reads the bucket's newest restore point, rejects unless the store has everything in it, and then runs `work`. */
async function withHead<T>(
  history: History,
  { origin, isNode, pin }: Candidate,
  wasHolder: boolean,
  work: (head: Head | undefined, moment: Moment) => Promise<T>,
): Promise<T> {
  let manifest = await history.newest()
  // Ignore what the previous writer uploaded after this directory's restore started. It was never confirmed.
  if (manifest !== undefined && origin !== undefined && leaseOf(manifest.key) < origin.lease)
    manifest = (await history.manifest(origin.manifest, origin.end)) ?? manifest
  const head = manifest && (await history.headOf(manifest))
  for (;;) {
    const moment = await pin()
    try {
      if (head !== undefined)
        await refuseOtherHistory(history.bucket, head, moment, { isNode, wasHolder })
      await refuseLostColdSegments(history.bucket, head, moment)
      return await work(head, moment)
    } catch (error) {
      // Retry if the state log was replaced meanwhile. If the store itself has closed, the next pin fails.
      if (!hasCode(fromNative(error), 'ERR_CLOSED')) throw error
    } finally {
      moment.release()
    }
  }
}

/**
 * Rejects a prefix whose manifest lacks one of the store's cold segments. Garbage collection keeps only what manifests
 * list, and a cold segment cannot be uploaded again.
 */
async function refuseLostColdSegments(
  bucket: Bucket,
  head: Head | undefined,
  moment: Moment,
): Promise<void> {
  const keys = new Map(head?.manifest.files.map(({ name, objects }) => [name, objects[0]?.key]))
  for (const { name } of moment.files().filter(({ isCold }) => isCold)) {
    // The key is null if the cold file is damaged, which reads will report.
    const key = await moment.pin.coldKey(name).catch(() => null)
    if (key === null ? keys.has(name) : keys.get(name) === key) continue
    // If the prefix has no backup at all, its disk may only be unmounted, and that must not stop appends.
    throw unlistedColdSegment(bucket, name, head === undefined ? 'refused' : 'diverged')
  }
}

/** Rejects if the bucket has another store's backup, or anything that this copy lacks. */
async function refuseOtherHistory(
  { label }: Bucket,
  { point }: Head,
  moment: Moment,
  { isNode, wasHolder }: { readonly isNode: boolean; readonly wasHolder: boolean },
): Promise<void> {
  if (point.store !== moment.point.store) {
    throw bucketError(
      'diverged',
      `${label} has the backup of another store, with the id ${point.store}. Use an empty prefix for this store, or open an empty directory to restore that one.`,
    )
  }
  const lack =
    (await moment.lacks(point)) ??
    (isNode || (await moment.hasValuesOf(point, wasHolder)) ? undefined : 'values')
  // Accept this for a store with cold segments. It cannot move to another prefix, and its repair has already fetched
  // what it could from this one.
  if (lack === 'lost' && wasHolder && moment.files().some(({ isCold }) => isCold)) return
  if (lack === undefined) return
  const what = {
    events: `events that this copy of the store lacks: it ends at position ${point.log.events - 1}, and this copy at ${moment.point.log.events - 1}`,
    deletions: 'deletions that this copy of the store lacks',
    values: 'values, consumer checkpoints or a compaction that this copy of the store lacks',
    lost: 'events that a repair of this store has given up',
  }[lack]
  throw bucketError(
    'diverged',
    `${label} has ${what}. To continue with this copy, use an empty prefix. To continue with the bucket's history, open an empty directory, which gets none of this copy's later writes and deletions.`,
  )
}
