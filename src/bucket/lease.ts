// The lease that ensures a single writer for each prefix. It needs no conditional requests: the lease belongs to
// whoever has put the greatest lease key.
//
// To confirm its lease, a writer lists the leases and checks that its own is still the greatest. A successor puts its
// lease before it reads the backup, so it sees everything that was put before a successful confirmation. That is why a
// writer confirms before it acknowledges an upload, and before it deletes anything.
import { isRecord } from '../core/errors/describe.js'
import { bucketError } from '../core/errors/errors.js'
import { invariant } from '../core/errors/invariant.js'
import { printable } from '../core/errors/printable.js'
import { aborted, unlessAborted } from '../core/loop/abort.js'
import { dateNow, now, parseJson, stringifyJson, wait } from '../core/loop/platform.js'
import { type Failures, Task } from '../core/loop/task.js'
import { type Bucket, REORDERING_MS, SMALL_OBJECT_BYTES } from './backends/bucket.js'
import { serverTime, serverTimes, TOLERANCE_MS } from './clock.js'
import { isRestoredPoint, type RestoredPoint } from './format.js'
import { BucketHistory } from './history.js'
import { isKeyIn, leaseAfter, leaseKey, leaseOf, randomId } from './keys.js'
import { probe } from './probe.js'
import type { Times } from './times.js'
import { ignoreMissing } from './work.js'

/** Some servers refuse a key's ten-thousandth version, so a lease is replaced after this many renewals. */
const MAX_RENEWALS = 2000

export interface Holder {
  /** The id of the store's directory. A copy gets another id, unless it is a snapshot of the whole volume. */
  readonly directory: string
  /**
   * `boot` identifies the machine's boot, and `lock` the directory's lock. No two running stores have the same pair.
   */
  readonly boot: string
  readonly lock: string
  readonly host: string
}

/** What each lease inherits from the previous one. */
interface InheritedFields {
  /** The time of the last garbage collection. */
  collectedAt: number
  /** The time of the oldest restore point that the collection has left, by the clock of its writer. */
  keptSince: number | undefined
  /** The newest point that is known to have been uploaded. The history reaches at least this far. */
  end: RestoredPoint | undefined
  /** Lets one directory override the prefix's objections. `tetralog takeover` sets it, and admission.ts checks it. */
  permit: string | undefined
  /** The number of events to which a rollback or a takeover has cut the history. */
  cutTo: number | undefined
}

interface LeaseRecord extends Holder, Readonly<InheritedFields> {
  readonly at: number
  /** The time of the last renewal by the server's clock. `at` is the same time by the holder's clock. */
  readonly serverAt: number | undefined
  readonly released: boolean
  /** The bucket's URL, once the server at that URL has passed the consistency test in probe.ts. */
  readonly probed: string | undefined
}

export interface BucketLease extends LeaseRecord {
  readonly id: string
}

export interface LeaseWaitOptions {
  /** Identifies the caller, so that it does not wait for a lease that was taken under its own directory lock. */
  readonly own: Holder | undefined
  readonly times: Times
  readonly signal: AbortSignal | undefined
  /** Awaited before each pause. `mayBeOwn` is set for a lease of the caller's directory, or of a snapshot of it. */
  readonly onWait?: ((reason: Error, mayBeOwn: boolean) => unknown) | undefined
}

async function greatestId(bucket: Bucket, signal?: AbortSignal): Promise<string | undefined> {
  const key = (await bucket.list('leases/', signal)).findLast((one) => isKeyIn('leases/', one))
  return key && leaseOf(key)
}

/** Reads the greatest lease. One that cannot be parsed counts as just renewed. */
export async function greatestLease(
  bucket: Bucket,
  signal?: AbortSignal,
): Promise<BucketLease | undefined> {
  const id = await greatestId(bucket, signal)
  if (id === undefined) return undefined
  const bytes = await bucket.get(leaseKey(id), SMALL_OBJECT_BYTES, signal).catch(ignoreMissing)
  let given: Partial<Record<keyof LeaseRecord, unknown>> = {}
  try {
    const value: unknown = parseJson(String(bytes))
    if (isRecord(value)) given = value
  } catch {
    // Every field has a default below.
  }
  const { directory, boot, lock, host, at, serverAt, released, collectedAt, end, permit, probed } =
    given
  return {
    id,
    directory: String(directory),
    boot: String(boot),
    lock: String(lock),
    host: printable(String(host).slice(0, 255)),
    at: typeof at === 'number' ? at : Number.POSITIVE_INFINITY,
    serverAt: typeof serverAt === 'number' ? serverAt : undefined,
    released: released === true,
    end: isRestoredPoint(end) ? end : undefined,
    permit: typeof permit === 'string' ? permit : undefined,
    cutTo: typeof given.cutTo === 'number' ? given.cutTo : undefined,
    probed: String(probed),
    keptSince: typeof given.keptSince === 'number' ? given.keptSince : undefined,
    collectedAt: typeof collectedAt === 'number' ? Math.min(collectedAt, dateNow()) : 0,
  }
}

/** Waits until the greatest lease is free, and returns it. Rejects with 'locked' if its holder renews it meanwhile. */
export async function awaitFreeLease(
  bucket: Bucket,
  { own, times, signal, onWait }: LeaseWaitOptions,
): Promise<BucketLease | undefined> {
  const first = await greatestLease(bucket, signal)
  let renewedBy: number | undefined
  for (let found = first; found !== undefined; found = await greatestLease(bucket, signal)) {
    const mayBeOwn = found.directory === own?.directory
    if (found.released || (mayBeOwn && found.boot === own.boot && found.lock === own.lock))
      return found
    if (found.id !== first?.id || found.at !== first.at) throw locked(bucket, found.host)
    renewedBy ??= await latestRenewalOf(bucket, found, signal)
    // The monotonic clock stops while the machine is suspended, which only makes the wait longer.
    const age = Math.max(now() - renewedBy, ageOnServer(bucket, found))
    if (age >= times.leaseMs) return found
    await onWait?.(
      mayBeOwn ? waitingForOwnLease(bucket, times) : waitingFor(bucket, found.host, times),
      mayBeOwn,
    )
    await unlessAborted(wait(times.pollMs), signal)
  }
  return undefined
}

/**
 * Returns the latest time, on the monotonic clock, at which a lease can have been renewed. The clocks of two machines
 * cannot be compared, so this is the current time, unless the lease is a file whose age is known.
 */
async function latestRenewalOf(
  bucket: Bucket,
  { id }: BucketLease,
  signal: AbortSignal | undefined,
): Promise<number> {
  const age = await bucket.ageOf(leaseKey(id), signal).catch(() => undefined)
  return now() - Math.max((age ?? 0) - TOLERANCE_MS, 0)
}

/** Returns a lease's minimum age by the server's clock. Its holder has recorded the latest possible renewal time. */
const ageOnServer = (bucket: Bucket, { serverAt = Infinity }: BucketLease): number =>
  (serverTimes(bucket)?.[0] ?? 0) - serverAt - TOLERANCE_MS

const locked = ({ label }: Bucket, host?: string): Error =>
  bucketError(
    'locked',
    `Another store${host === undefined ? '' : ` on ${host}`} writes to ${label}, and a prefix has one writer at a time. Stop one of the two, or give each its own prefix.`,
  )

const waitingFor = ({ label }: Bucket, host: string, { leaseMs }: Times): Error =>
  bucketError(
    'locked',
    `A store on ${host} has the lease of ${label}. This one waits up to ${leaseMs / 1000} seconds for it to expire, and takes over unless that store is still running.`,
  )

const waitingForOwnLease = ({ label }: Bucket, { leaseMs }: Times): Error =>
  bucketError(
    'locked',
    `The store was not closed, and its machine has restarted or its volume was copied. Uploads to ${label} wait up to ${leaseMs / 1000} seconds, in case the original is still running.`,
  )

/** Returns the contents of a released lease. */
export const releasedLease = (end: RestoredPoint, cutTo: number | undefined): Buffer =>
  Buffer.from(stringifyJson({ directory: '', host: '', at: dateNow(), released: true, end, cutTo }))

export class HeldLease {
  readonly id: string
  readonly inherited: InheritedFields
  readonly #bucket: Bucket
  readonly #holder: Holder
  #puts = 0
  /** When the last put ended. It is infinite while one is running. */
  #putAt = 0

  private constructor(bucket: Bucket, holder: Holder, id: string, before: BucketLease | undefined) {
    this.id = id
    const { collectedAt = 0, keptSince, end, permit, cutTo } = before ?? {}
    this.inherited = { collectedAt, keptSince, end, permit, cutTo }
    this.#bucket = bucket
    this.#holder = holder
  }

  /**
   * Takes the lease as the successor of `before`, which must be free. A caller that retries must pass the same
   * `suffix`. Otherwise the request of a failed attempt could arrive late, with a greater key, and displace that
   * caller.
   */
  static async take(
    bucket: Bucket,
    holder: Holder,
    before: BucketLease | undefined,
    signal: AbortSignal | undefined,
    suffix = randomId(),
  ): Promise<HeldLease> {
    // Even if the leases were deleted, the new manifests must sort after the old ones.
    const newest = await new BucketHistory(bucket, signal).newestKey()
    const greatest = [before?.id, newest && leaseOf(newest)].filter(Boolean).sort().at(-1)
    const lease = new HeldLease(bucket, holder, leaseAfter(greatest, suffix), before)
    invariant(
      lease.id > (greatest ?? ''),
      'a new lease sorts after all earlier leases and manifests',
    )
    if (before?.probed !== bucket.label) await probe(bucket, lease.id, signal)
    await lease.#put(false, signal)
    await lease.confirm(signal)
    return lease
  }

  /** Whether the lease has been renewed so often that it must be replaced with a new one. */
  get hasTooManyVersions(): boolean {
    return this.#bucket.server?.keepsVersions === true && this.#puts > MAX_RENEWALS
  }

  /** Rejects with 'locked' if another writer has taken over. */
  async confirm(signal: AbortSignal | undefined): Promise<void> {
    const greatest = await greatestId(this.#bucket, signal)
    if (greatest === this.id) return
    if (greatest !== undefined && greatest > this.id) throw locked(this.#bucket)
    throw new LeaseVanished()
  }

  /**
   * Renews the lease until the signal is aborted. After each attempt it calls `report`, with the error if there was
   * one.
   */
  keep(
    { renewMs, retryMs }: Times,
    signal: AbortSignal,
    report: (error: unknown) => void,
  ): Promise<void> {
    const pause = Math.min(renewMs, retryMs)
    const onFailure = ({ error }: Failures) => void (signal.aborted || report(error))
    const task = new Task({ keeps: 'process', backoff: [pause, pause], onFailure })
    void aborted(signal).then(() => task.stop())
    return task.run(async () => {
      // Confirm first, because the put would recreate a deleted lease, and the deletion would go unnoticed.
      await this.confirm(signal)
      await this.#put(false, signal)
      report(undefined)
      return renewMs
    }, renewMs)
  }

  /**
   * Marks the lease as free. A server may reorder the release with a renewal that was sent just before it, so in that
   * case the lease is read back, and released again if necessary. Otherwise a successor would have to wait for the
   * lease to expire, and would inherit outdated fields.
   */
  async release(): Promise<void> {
    const mayBeOvertaken = this.#bucket.server !== undefined && now() - this.#putAt < REORDERING_MS
    const sent = await this.#put(true, undefined)
    if (!mayBeOvertaken) return
    const stored = await this.#bucket.get(leaseKey(this.id), SMALL_OBJECT_BYTES).catch(() => null)
    // A successor may already have deleted the lease. If the read has failed, repeat the release to be safe.
    if (stored === undefined || stored?.equals(sent)) return
    await wait(REORDERING_MS)
    await this.#put(true, undefined)
  }

  async #put(released: boolean, signal: AbortSignal | undefined): Promise<Buffer> {
    const times = { at: dateNow(), serverAt: serverTime(this.#bucket) }
    // The first put omits `probed`, so that the next attempt probes again if the first confirmation fails.
    const probed = this.#puts++ > 0 ? this.#bucket.label : undefined
    const record: LeaseRecord = { ...this.#holder, ...this.inherited, ...times, released, probed }
    const body = Buffer.from(stringifyJson(record))
    this.#putAt = Number.POSITIVE_INFINITY
    await this.#bucket.put(leaseKey(this.id), body, signal).finally(() => {
      this.#putAt = now()
    })
    return body
  }
}

/** The lease was deleted, probably with the whole prefix, so no earlier upload can be relied on. */
export class LeaseVanished extends Error {}
