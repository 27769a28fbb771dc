// Chooses the restore point for a time or a position, and fetches its objects.
import { bucketError, bucketReason, invalidArgument } from '../core/errors/errors.js'
import { now, wait } from '../core/loop/platform.js'
import { latestTime, mayBeLaterThan, timeAt } from './clock.js'
import {
  type Increment,
  objectsOf,
  type Point,
  type RestoredPoint,
  type StoredRange,
} from './format.js'
import { type BucketHistory, endsBefore, type KeyedManifest } from './history.js'
import { incrementKey, leaseOf } from './keys.js'
import { greatestLease } from './lease.js'
import type { Times } from './times.js'
import { ignoreMissing, SMALL_AT_ONCE } from './work.js'

/** Selects the newest restore point up to a time or position. Undefined selects the newest of all. */
export type AsOf = { readonly time: number } | { readonly position: number } | undefined

export interface TransferProgress {
  readonly bytes: number
  readonly share: number
}

/** The size that progress reports assume for an increment. The real size is unknown until it is fetched. */
const INCREMENT_WEIGHT = 64 << 10

/** Returns a positive number if a point is after `asOf`, 0 if it matches exactly, and a negative number otherwise. */
function excess(point: Point, asOf: AsOf): number {
  if (asOf === undefined) return -1
  return 'time' in asOf ? latestTime(point) - asOf.time : point.log.events - 1 - asOf.position
}

const hasAmbiguousTime = ({ bucket }: BucketHistory, point: Point, asOf: AsOf): boolean =>
  asOf !== undefined && 'time' in asOf && mayBeLaterThan(point, asOf.time, timeAt(bucket))

const describe = (point: Point): string =>
  `${new Date(latestTime(point)).toISOString()}, ${point.log.events === 0 ? 'before the first event' : `at position ${point.log.events - 1}`}`

export async function newestOrMissing(history: BucketHistory): Promise<KeyedManifest> {
  const newest = await history.newest()
  if (newest !== undefined) return newest
  const message = `${history.bucket.label} has no backup. Check the bucket's name and the prefix.`
  throw bucketError('missing', message)
}

/** Rejects if the history ends before the last upload that the lease records. A lagging server gets time first. */
export async function awaitWholeHistory(
  history: BucketHistory,
  { renewMs, pollMs }: Times,
): Promise<void> {
  const { bucket, signal } = history
  const end = (await greatestLease(bucket, signal))?.end
  for (const until = now() + (bucket.server ? renewMs : 0); end !== undefined; await wait(pollMs)) {
    const newest = await history.newest()
    const head = newest && (await history.headOf(newest))
    if (!endsBefore(head, end)) return
    if (now() < until || (await history.newestKey()) !== newest?.key) continue
    const rest = head
      ? ` To do without them, restore with asOf or --as-of: the last point there is ${describe(head.point)}.`
      : ''
    const message = `The newest objects of ${bucket.label} are missing: its store had uploaded up to position ${end.point.log.events - 1}. Try again if the bucket is still replicating, or open the store's own directory.${rest}`
    throw bucketError('missing', message)
  }
}

/** Returns the oldest and the newest restore point. */
export async function availablePoints(history: BucketHistory): Promise<readonly [Point, Point]> {
  const newest = await newestOrMissing(history)
  let oldest = newest
  for await (const manifest of history.ancestry(newest)) oldest = manifest
  return [oldest.point, (await history.headOf(newest)).point]
}

/**
 * Runs a transfer from the bucket. If the writer's garbage collection deletes objects meanwhile, it restarts with a new
 * plan.
 */
export async function transfer<T>(
  history: BucketHistory,
  asOf: AsOf,
  onProgress: (progress: TransferProgress) => void,
  run: (plan: Plan) => Promise<T>,
): Promise<T> {
  for (;;) {
    const newest = await newestOrMissing(history)
    try {
      const plan = await Plan.of(history, newest, asOf, onProgress)
      // If a newer manifest has appeared, this plan's increments may have been deleted before they were listed. A plan
      // for an earlier manifest is not affected, because its child records where its increments end.
      const isEndKnown = plan.manifest.end !== undefined
      if (isEndKnown || (await history.newestKey()) === newest.key) return await run(plan)
    } catch (error) {
      if (bucketReason(error) !== 'missing' || (await history.newestKey()) === newest.key)
        throw error
    }
  }
}

/** Refuses a position beyond the backup. It is probably a time in seconds, and would restore the newest state. */
async function refuseUnreached(
  history: BucketHistory,
  newest: KeyedManifest,
  asOf: AsOf,
): Promise<void> {
  const head = await history.headOf(newest).catch(ignoreMissing)
  if (head === undefined || excess(head.point, asOf) >= 0) return
  const problem = `is a position that ${history.bucket.label} has not reached: its newest restore point is ${describe(head.point)}. A number is taken as a position. If you meant a time, pass a Date, or on the command line a time such as 2026-03-01T12:00:00Z`
  throw invalidArgument('options.asOf', problem)
}

/** What a restore has to fetch: a manifest, and the increments that may follow it. */
export class Plan {
  readonly history: BucketHistory
  readonly manifest: KeyedManifest
  /** Whether the next point was left out because a clock was wrong, so that it may be later than `asOf`. */
  endsBeforeAmbiguousPoint = false
  /** The number of the manifest's last increment, plus one. */
  readonly #end: number
  readonly #asOf: AsOf
  readonly #onProgress: (progress: TransferProgress) => void
  readonly #weight: number
  #done = 0
  #bytes = 0

  private constructor(
    history: BucketHistory,
    manifest: KeyedManifest,
    end: number,
    asOf: AsOf,
    onProgress: (progress: TransferProgress) => void,
  ) {
    this.history = history
    this.manifest = manifest
    this.#end = end
    this.#asOf = asOf
    this.#onProgress = onProgress
    const sizes = objectsOf(manifest).reduce((sum, { size }) => sum + size, 0)
    this.#weight = sizes + Math.max(end - manifest.next, 0) * INCREMENT_WEIGHT
  }

  static async of(
    history: BucketHistory,
    newest: KeyedManifest,
    asOf: AsOf,
    onProgress: (progress: TransferProgress) => void,
  ): Promise<Plan> {
    if (asOf !== undefined && 'position' in asOf && excess(newest.point, asOf) < 0)
      await refuseUnreached(history, newest, asOf)
    let oldest = newest
    for await (const manifest of history.ancestry(newest)) {
      if (excess(manifest.point, asOf) <= 0 && !hasAmbiguousTime(history, manifest.point, asOf)) {
        const plan = new Plan(history, manifest, await history.endOf(manifest), asOf, onProgress)
        plan.endsBeforeAmbiguousPoint = hasAmbiguousTime(history, oldest.point, asOf)
        return plan
      }
      oldest = manifest
    }
    if (hasAmbiguousTime(history, oldest.point, asOf))
      throw invalidArgument(
        'options.asOf',
        `cannot be found, because ${history.bucket.label} was written with a clock that was wrong: pass a position`,
      )
    throw invalidArgument(
      'options.asOf',
      `is before the oldest restore point of ${history.bucket.label}, which is ${describe(oldest.point)}. The history reaches back for historyMs or --bucket-history, and not beyond the last purge`,
    )
  }

  async fetch(object: StoredRange): Promise<Buffer> {
    const bytes = await this.history.object(object)
    this.advance(object.size, object.size)
    return bytes
  }

  /** Reports progress. `weight` counts towards the share that is done, and `bytes` were actually transferred. */
  advance(weight: number, bytes = 0): void {
    this.#done += weight
    this.#bytes += bytes
    this.#onProgress({ bytes: this.#bytes, share: Math.min(this.#done / this.#weight, 1) })
  }

  /** Calls `apply` for each increment up to the restore point, in order, and returns that point. */
  async replay(
    apply: (increment: Increment, key: string) => Promise<void>,
  ): Promise<RestoredPoint> {
    const { history, manifest } = this
    const keyOf = (number: number): string => incrementKey(leaseOf(manifest.key), number)
    let reached = { point: manifest.point, span: { manifest: manifest.key, end: manifest.next } }
    const ahead: Promise<Increment | undefined>[] = []
    const parts: Increment[] = []
    for (let number = manifest.next; number < this.#end; number++) {
      while (ahead.length < SMALL_AT_ONCE && number + ahead.length < this.#end) {
        ahead.push(history.increment(manifest, number + ahead.length))
        // Avoid an unhandled rejection. This increment may be beyond the restore point, and then is never awaited.
        ahead.at(-1)?.catch(() => {})
      }
      const isAtPoint = excess(reached.point, this.#asOf) === 0
      const increment = await ahead.shift()?.catch((error: unknown) => {
        if (!isAtPoint || bucketReason(error) !== 'missing') throw error
        return undefined
      })
      if (increment === undefined && isAtPoint) break
      if (increment === undefined) {
        const advice = `The last restore point before it is ${describe(reached.point)}: pass that time as asOf or --as-of.`
        throw history.missing(keyOf(number), advice)
      }
      const { point, ranges } = increment
      const isAmbiguous = point !== undefined && hasAmbiguousTime(history, point, this.#asOf)
      if (isAmbiguous || (point !== undefined && excess(point, this.#asOf) > 0)) {
        this.endsBeforeAmbiguousPoint = isAmbiguous
        break
      }
      parts.push(increment)
      this.advance(
        INCREMENT_WEIGHT,
        ranges.reduce((sum, { size }) => sum + size, 0),
      )
      // A restore must end at a restore point, so increments without one are held back until one follows.
      if (point === undefined) continue
      for (const [nth, part] of parts.splice(0).entries())
        await apply(part, keyOf(reached.span.end + nth))
      reached = { point, span: { manifest: manifest.key, end: number + 1 } }
    }
    return reached
  }
}
