// Reads the history in a bucket, which is a chain of manifests, each followed by its increments.
import { bucketError, bucketReason } from '../core/errors/errors.js'
import type { Bucket } from './backends/bucket.js'
import {
  damaged,
  decodeIncrement,
  decodeManifest,
  type Increment,
  MAX_INCREMENT_BYTES,
  MAX_MANIFEST_BYTES,
  type Manifest,
  type RestoredPoint,
  type StoredRange,
} from './format.js'
import { type Folder, incrementKey, incrementNumber, isKeyIn, leaseOf } from './keys.js'
import { ignoreMissing, sha256 } from './work.js'

/** A lease may have millions of increments, so each listing covers only those that differ in this many final digits. */
const UNLISTED_DIGITS = 4

export interface KeyedManifest extends Manifest {
  readonly key: string
  /** The number of the manifest's last increment plus one, if a later manifest has recorded it. */
  readonly end: number | undefined
}

/** The newest restore point of a history. */
export interface Head extends RestoredPoint {
  readonly manifest: KeyedManifest
}

/** Whether a history ends before the point that a lease records as uploaded, which means that objects are missing. */
export function endsBefore(
  head: RestoredPoint | undefined,
  { point, span }: RestoredPoint,
): boolean {
  if (head === undefined || head.span.manifest > span.manifest) return head === undefined
  return (
    head.point.log.events < point.log.events ||
    head.point.tombstones < point.tombstones ||
    (leaseOf(head.span.manifest) === leaseOf(span.manifest) && head.span.end < span.end)
  )
}

export class BucketHistory {
  readonly bucket: Bucket
  readonly signal: AbortSignal | undefined

  constructor(bucket: Bucket, signal: AbortSignal | undefined) {
    this.bucket = bucket
    this.signal = signal
  }

  /** Returns an object's location for error messages. */
  where(key: string): string {
    return `${key} in ${this.bucket.label}`
  }

  #get(key: string, maxBytes: number): Promise<Buffer | undefined> {
    return this.bucket.get(key, maxBytes, this.signal).catch((error: unknown) => {
      throw bucketReason(error) === 'missing' ? damaged(this.where(key)) : error
    })
  }

  async newestKey(): Promise<string | undefined> {
    return (await this.keysIn('manifests/')).at(-1)
  }

  async manifest(key: string, end?: number): Promise<KeyedManifest | undefined> {
    const bytes = await this.#get(key, MAX_MANIFEST_BYTES)
    return bytes && { ...decodeManifest(bytes, this.where(key)), key, end }
  }

  /** Returns the newest manifest, or undefined if the prefix has no backup. */
  async newest(): Promise<KeyedManifest | undefined> {
    for (let key = await this.newestKey(); key !== undefined;) {
      const manifest = await this.manifest(key)
      if (manifest !== undefined) return manifest
      // The writer may have put a newer manifest and deleted this one since the listing.
      const next = await this.newestKey()
      if (next === key) throw this.missing(key)
      key = next
    }
    return undefined
  }

  /** Returns the newest manifest that is intact. */
  async newestIntact(): Promise<KeyedManifest | undefined> {
    for (const key of (await this.keysIn('manifests/')).reverse()) {
      const manifest = await this.manifest(key).catch(ignoreMissing)
      if (manifest !== undefined) return manifest
    }
    return undefined
  }

  /** Whether the prefix has any of a store's data, with or without a manifest. */
  async hasData(): Promise<boolean> {
    let hasFound = false
    for (const folder of ['files/', 'increments/'] as const) {
      const findsNone = (keys: readonly string[]): boolean => {
        hasFound = keys.some((key) => isKeyIn(folder, key))
        return !hasFound
      }
      if (!hasFound) await this.bucket.scan(folder, findsNone, this.signal)
    }
    return hasFound
  }

  /** Lists a folder. There can be too many increments to hold in memory, so use `Bucket.scan()` for those. */
  async keysIn(folder: Exclude<Folder, 'increments/'>): Promise<string[]> {
    return (await this.bucket.list(folder, this.signal)).filter((key) => isKeyIn(folder, key))
  }

  /** Yields a manifest and those of its ancestors that have not been garbage collected. */
  async *ancestry(newest: KeyedManifest): AsyncGenerator<KeyedManifest> {
    let manifest: KeyedManifest | undefined = newest
    for (; manifest !== undefined; manifest = await this.#parentOf(manifest)) yield manifest
  }

  async #parentOf({ key, parent }: KeyedManifest): Promise<KeyedManifest | undefined> {
    const isOlder = parent !== undefined && parent.manifest < key
    return isOlder ? await this.manifest(parent.manifest, parent.end) : undefined
  }

  /** Returns the number of a manifest's last increment plus one. It does not check that earlier increments exist. */
  async endOf({ key, next, end }: KeyedManifest): Promise<number> {
    if (end !== undefined) return end
    const step = 10 ** UNLISTED_DIGITS
    let found = next
    for (let from = next; ; from += step) {
      const prefix = incrementKey(leaseOf(key), from).slice(0, -UNLISTED_DIGITS)
      const keys = await this.bucket.list(prefix, this.signal)
      const last = keys.findLast((one) => isKeyIn('increments/', one))
      if (last === undefined) return found
      found = Math.max(found, incrementNumber(last) + 1)
    }
  }

  async increment({ key }: KeyedManifest, number: number): Promise<Increment | undefined> {
    const own = incrementKey(leaseOf(key), number)
    const bytes = await this.#get(own, MAX_INCREMENT_BYTES)
    return bytes && decodeIncrement(bytes, this.where(own))
  }

  /** Downloads an object, and verifies its size and hash. */
  async object({ key, size, sha256: hash }: StoredRange): Promise<Buffer> {
    const bytes = await this.#get(key, size)
    if (bytes === undefined) throw this.missing(key)
    if (bytes.length !== size || (await sha256(bytes)) !== hash) throw damaged(this.where(key))
    return bytes
  }

  /** Finds the last restore point after a manifest. With `onDamage`, it skips damaged increments. */
  async headOf(manifest: KeyedManifest, onDamage?: (error: unknown) => undefined): Promise<Head> {
    const span = { manifest: manifest.key, end: await this.endOf(manifest) }
    for (let number = span.end - 1; number >= manifest.next; number--) {
      const point = (await this.increment(manifest, number).catch(onDamage))?.point
      if (point !== undefined) return { manifest, span, point }
    }
    return { manifest, span, point: manifest.point }
  }

  missing(key: string, advice = 'Restore an earlier point with asOf or --as-of.'): Error {
    return bucketError(
      'missing',
      `The object ${this.where(key)} is missing. ${advice} Make sure that no lifecycle rule deletes or archives objects there.`,
    )
  }
}
