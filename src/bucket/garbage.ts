// Finds and deletes the objects that no restore point needs any more.
import { invariant } from '../core/errors/invariant.js'
import { Task } from '../core/loop/task.js'
import { Waiters } from '../core/loop/waiters.js'
import { historyTime } from './clock.js'
import { objectsOf } from './format.js'
import type { BucketHistory, KeyedManifest } from './history.js'
import { FOLDERS, incrementNumber, isKeyIn, leaseKey, leaseOf } from './keys.js'
import type { Times } from './times.js'
import { ignoreMissing, inParallel, SMALL_AT_ONCE } from './work.js'

/** The objects that no restore point needs. */
export interface Garbage {
  /** The keys of all unneeded objects except increments. */
  readonly keys: readonly string[]
  /** Tests whether an increment is garbage. There can be millions of them, so their keys are not collected. */
  readonly hasIncrement?: (key: string) => boolean
  /** The key of the oldest manifest that stays. */
  readonly oldest?: string
  /** The time of that manifest's point. */
  readonly oldestAt?: number
}

/**
 * Returns the objects that the restore points of the last `historyMs` do not need. The caller must have put `newest`,
 * confirmed its lease afterwards, and must upload no file meanwhile. No later manifest names any of these objects.
 */
export async function findGarbage(
  history: BucketHistory,
  newest: KeyedManifest,
  historyMs: number,
): Promise<Garbage> {
  const own = leaseOf(newest.key)
  const needed = new Set([leaseKey(own)])
  // The increments within one lease are numbered consecutively across its manifests, so one range for each lease is
  // enough.
  const increments = new Map<string, { readonly next: number; readonly end: number }>()
  let oldest = newest
  try {
    for await (const manifest of history.ancestry(newest)) {
      const { key, next, end = Number.POSITIVE_INFINITY } = manifest
      needed.add(key)
      oldest = manifest
      for (const object of objectsOf(manifest)) needed.add(object.key)
      increments.set(leaseOf(key), { next, end: increments.get(leaseOf(key))?.end ?? end })
      if (historyTime(newest.point) - historyTime(manifest.point) >= historyMs) break
    }
  } catch (error) {
    // A restore cannot follow the chain past a damaged manifest, so the history ends there.
    ignoreMissing(error)
  }
  invariant(needed.has(newest.key), 'garbage collection keeps the newest manifest')
  const hasIncrement = (key: string): boolean => {
    if (!isKeyIn('increments/', key) || leaseOf(key) > own) return false
    const { next = 0, end = 0 } = increments.get(leaseOf(key)) ?? {}
    return incrementNumber(key) < next || incrementNumber(key) >= end
  }
  const others = FOLDERS.filter((folder) => folder !== 'increments/')
  const keys = (await Promise.all(others.map((folder) => history.keysIn(folder)))).flat()
  return {
    keys: keys.filter((key) => !needed.has(key) && leaseOf(key) <= own),
    hasIncrement,
    oldest: oldest.key,
    oldestAt: oldest.point.at,
  }
}

/** Deletes garbage in a background task of its own, because a week of increments can take an hour. */
export class Collector {
  readonly #history: BucketHistory
  readonly #keys = new Set<string>()
  /** Set until a whole listing of the increments has been scanned, and the garbage among them deleted. */
  #hasIncrement: Garbage['hasIncrement']
  readonly #emptied = new Waiters<void>()
  readonly #attempted = new Waiters<void>()
  readonly #task: Task

  /** `report` is called after each attempt, with the error if there was one. */
  constructor(
    history: BucketHistory,
    { retryMs, sealedMs }: Times,
    report: (error: unknown) => void,
  ) {
    this.#history = history
    const note = (error: unknown): undefined => {
      report(error)
      this.#attempted.resolve(() => true)
    }
    this.#task = new Task({
      keeps: 'process',
      backoff: [retryMs, sealedMs],
      onFailure: ({ error }) => note(error),
    })
    void this.#task.run(async () => {
      while (this.isBusy)
        await (this.#keys.size > 0 ? this.#deleteKeys() : this.#deleteIncrements())
      this.#emptied.resolve(() => true)
      note(undefined)
      return Infinity
    }, Infinity)
  }

  get isBusy(): boolean {
    return this.#keys.size > 0 || this.#hasIncrement !== undefined
  }

  /** Resolves once the objects are gone. Failures are retried until the collector is stopped. */
  delete({ keys, hasIncrement }: Garbage): Promise<void> {
    for (const key of keys) this.#keys.add(key)
    // Garbage never becomes needed again, so the test from a later search can replace the earlier test.
    this.#hasIncrement = hasIncrement ?? this.#hasIncrement
    this.#task.wake()
    return this.#emptied.add()
  }

  /** Resolves when all garbage is deleted, or an attempt has failed. */
  async settled(): Promise<void> {
    if (this.#emptied.size === 0 || this.#task.isStopped) return
    this.#task.wake()
    await this.#attempted.add()
  }

  stop(): void {
    this.#task.stop()
    this.#attempted.resolve(() => true)
  }

  /** Deletes manifests first, so that an interruption never leaves a manifest without its objects. */
  #deleteKeys(): Promise<void> {
    const { bucket, signal } = this.#history
    const all = [...this.#keys]
    const manifests = all.filter((key) => key.startsWith('manifests/'))
    return inParallel(manifests.length > 0 ? manifests : all, SMALL_AT_ONCE, async (key) => {
      await bucket.delete(key, signal)
      this.#keys.delete(key)
    })
  }

  async #deleteIncrements(): Promise<void> {
    const { bucket, signal } = this.#history
    const isGarbage = this.#hasIncrement as (key: string) => boolean
    const isCurrent = (): boolean => this.#hasIncrement === isGarbage
    const deletePage = async (keys: readonly string[]): Promise<boolean> => {
      await inParallel(keys.filter(isGarbage), SMALL_AT_ONCE, (key) => bucket.delete(key, signal))
      return isCurrent()
    }
    await bucket.scan('increments/', deletePage, signal)
    if (isCurrent()) this.#hasIncrement = undefined
  }
}
