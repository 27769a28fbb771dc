// What a writer does under one lease: it takes over the history in the bucket, and continues it with manifests and increments.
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
import { awaitFreeLease, type Holder, Lease, type Waiting } from './lease.js'
import { OffloadBatch } from './offloading.js'
import type { Moment } from './source.js'
import type { Times } from './times.js'

/** The name of a segment of the log that a compaction has written. */
const REWRITTEN = /^segments\/\d+\.\d+\.seg$/

/** How long a manifest may wait for the segments that become cold with it. */
const OFFLOAD_MS = 10_000

/** The part of the history from which a directory was restored, under a lease that it took for that. */
export interface Origin extends Span {
  readonly lease: string
}

export interface Candidate extends Waiting {
  readonly holder: Holder
  readonly origin: Origin | undefined
  /** The state logs of nodes differ, and their values are in the journal. */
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
  /** The history that was there before the first manifest. */
  readonly #adopted: Span | undefined
  #newest: KeyedManifest | undefined
  #manifests = 0
  #writtenAt = 0
  #comparedAt = 0
  #lacksObjects = false

  private constructor(bucket: Bucket, lease: Lease, head: Head | undefined) {
    this.lease = lease
    this.increments = new Increments(bucket, lease.id, this.signal)
    this.adoptedPosition = (head?.point.log.events ?? 0) - 1
    this.#bucket = bucket
    this.#files = new StoredFiles(bucket, lease.id)
    this.#adopted = head?.span
  }

  /** The order of these steps is what makes a takeover safe. See docs/internals/bucket.md. */
  static async begin(bucket: Bucket, candidate: Candidate): Promise<Tenure> {
    const history = new History(bucket, candidate.signal)
    const before = await awaitFreeLease(bucket, candidate)
    const wasHolder = before === undefined || before.directory === candidate.own
    // A stale copy must displace nobody.
    await withHead(history, candidate, wasHolder, async () => {})
    const lease = await Lease.take(bucket, candidate.holder, before, candidate.signal)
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

  /** Whether the increments have become many, or the files have changed, since the last manifest. */
  needsManifest(moment: Moment, { sealedMs, manifestMs }: Times): boolean {
    if (this.#lacksObjects) return true
    if (now() - this.#writtenAt >= manifestMs && this.increments.next !== this.#newest?.next)
      return true
    if (now() - this.#comparedAt < sealedMs) return false
    if (this.#files.differFrom(moment)) return true
    this.#comparedAt = now()
    return false
  }

  /** Whether a compaction has rewritten segments that no manifest lists yet, so that a repair could not fetch them. */
  lacksRewritten(moment: Moment): boolean {
    const listed = new Map(this.#newest?.files.map(({ name, salt }) => [name, salt]))
    return moment
      .files()
      .some(({ name, salt }) => REWRITTEN.test(name) && listed.get(name) !== salt)
  }

  /** Uploads a moment up to which all increments have been sent. With `purges` it ends all earlier restore points. Returns the segments that may leave the disk once the lease is confirmed. */
  async putManifest(
    moment: Moment,
    purges: boolean,
    localBytes: number | undefined,
    signal: AbortSignal,
  ): Promise<OffloadBatch> {
    const [{ next }, beganAt] = [this.increments, now()]
    const parent = this.#newest ? { manifest: this.#newest.key, end: next } : this.#adopted
    await this.#files.upload(moment, signal)
    const batch = new OffloadBatch(moment)
    // Increments wait for the first manifest. Later, offloading gets at least the time of the upload, so that it keeps up.
    if (localBytes !== undefined && this.#newest !== undefined)
      await batch.prepare(
        this.#bucket,
        this.#files,
        localBytes,
        Math.max(2 * (now() - beganAt), OFFLOAD_MS),
        signal,
      )
    const files = this.#files.list()
    const manifest = { point: moment.point, next, ...(parent && !purges && { parent }), files }
    // A request that has failed may still arrive, so each attempt has a key of its own.
    const key = manifestKey(this.lease.id, ++this.#manifests)
    await this.#bucket.put(key, encodeManifest(manifest), signal)
    this.#newest = { ...manifest, key, end: undefined }
    this.#writtenAt = this.#comparedAt = now()
    this.#lacksObjects = false
    return batch
  }

  /** Follows a manifest and a confirmation. Rejects with 'missing' if that manifest has lost objects. */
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

/** Reads the newest state in the bucket, and rejects unless the store has all of it. */
async function withHead<T>(
  history: History,
  { origin, isNode, pin }: Candidate,
  wasHolder: boolean,
  work: (head: Head | undefined, moment: Moment) => Promise<T>,
): Promise<T> {
  let manifest = await history.newest()
  // What the earlier writer has sent since the restore began was never confirmed, and is not part of the history.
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
      // The state log was replaced meanwhile. If the store has closed, the next pin fails.
      if (!hasCode(fromNative(error), 'ERR_CLOSED')) throw error
    } finally {
      moment.release()
    }
  }
}

/** Garbage collection keeps only what manifests list, and a new prefix would never get the cold segments. */
async function refuseLostColdSegments(
  bucket: Bucket,
  head: Head | undefined,
  moment: Moment,
): Promise<void> {
  const keys = new Map(head?.manifest.files.map(({ name, objects }) => [name, objects[0]?.key]))
  for (const { name } of moment.files().filter(({ isCold }) => isCold)) {
    // It is null if the cold file is damaged. Reads report that.
    const key = await moment.pin.coldKey(name).catch(() => null)
    if (key === null ? keys.has(name) : keys.get(name) === key) continue
    // Without any backup there, a disk may only be unmounted, which must not stop appends.
    throw unlistedColdSegment(bucket, name, head === undefined ? 'refused' : 'diverged')
  }
}

async function refuseOtherHistory(
  { label }: Bucket,
  { point }: Head,
  moment: Moment,
  { isNode, wasHolder }: { readonly isNode: boolean; readonly wasHolder: boolean },
): Promise<void> {
  if (point.store !== moment.point.store) {
    throw bucketError(
      'diverged',
      `${label} has the backup of another store, with the id ${point.store}. Give this store an empty prefix, or open an empty directory to restore that one.`,
    )
  }
  const lack =
    (await moment.lacks(point)) ??
    (isNode || (await moment.hasValuesOf(point, wasHolder)) ? undefined : 'values')
  // A store with cold segments cannot leave its prefix, and its repair has fetched what it could from there.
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
    `${label} has ${what}. To go on with this copy, give it an empty prefix. To go on with the bucket's history, open an empty directory, which gets none of this copy's later writes and deletions.`,
  )
}
