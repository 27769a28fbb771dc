// Reads the history in a bucket, which is a chain of manifests, each followed by its increments.
import { bucketError } from '../base/errors.js'
import type { Bucket } from './backends/bucket.js'
import {
  decodeIncrement,
  decodeManifest,
  type Increment,
  type Manifest,
  type Point,
  type Span,
} from './format.js'
import { incrementKey, incrementNumber, isKeyIn, leaseOf } from './keys.js'

/** A lease may have millions of increments, so each listing covers only those that differ in this many final digits. */
const UNLISTED_DIGITS = 4

export interface KeyedManifest extends Manifest {
  readonly key: string
  /** The number after its last increment, if a later manifest has fixed that. */
  readonly end: number | undefined
}

/** The newest restore point of a history. */
export interface Head {
  readonly manifest: KeyedManifest
  readonly span: Span
  readonly point: Point
}

export class History {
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

  async newestKey(): Promise<string | undefined> {
    const keys = await this.bucket.list('manifests/', this.signal)
    return keys.findLast((key) => isKeyIn('manifests/', key))
  }

  async manifest(key: string, end?: number): Promise<KeyedManifest | undefined> {
    const bytes = await this.bucket.get(key, undefined, this.signal)
    return bytes && { ...decodeManifest(bytes, this.where(key)), key, end }
  }

  /** Returns the newest manifest, or undefined if the prefix has no backup. */
  async newest(): Promise<KeyedManifest | undefined> {
    for (let key = await this.newestKey(); key !== undefined; ) {
      const manifest = await this.manifest(key)
      if (manifest !== undefined) return manifest
      // The writer may have put a newer manifest and deleted this one since the listing.
      const next = await this.newestKey()
      if (next === key) throw this.missing(key)
      key = next
    }
    return undefined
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

  /** Returns the number after a manifest's last increment. Earlier increments may be missing. */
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
    const bytes = await this.bucket.get(own, undefined, this.signal)
    return bytes && decodeIncrement(bytes, this.where(own))
  }

  /** Finds the last restore point after a manifest. */
  async headOf(manifest: KeyedManifest): Promise<Head> {
    const span = { manifest: manifest.key, end: await this.endOf(manifest) }
    for (let number = span.end - 1; number >= manifest.next; number--) {
      const point = (await this.increment(manifest, number))?.point
      if (point !== undefined) return { manifest, span, point }
    }
    return { manifest, span, point: manifest.point }
  }

  missing(key: string, advice = 'Restore an earlier point with asOf.'): Error {
    return bucketError(
      'missing',
      `The object ${this.where(key)} is missing. ${advice} Make sure that no lifecycle rule deletes or archives objects there.`,
    )
  }
}
