// Uploads the files that a manifest lists. It remembers what the bucket already has, even after a failure, and sends
// only the rest.

import type { NativeRange } from '../core/addon/binding.js'
import { bucketError } from '../core/errors/errors.js'
import type { BucketReason } from '../types/index.js'
import type { Bucket } from './backends/bucket.js'
import { SMALL_OBJECT_BYTES } from './backends/bucket.js'
import { lostObject } from './cold-reads.js'
import {
  lengthOf,
  type NamedRange,
  type StoredFile,
  type StoredRange,
  withoutLost,
} from './format.js'
import { fileKey } from './keys.js'
import type { LocalFile, Moment } from './source.js'
import { inParallel, SMALL_AT_ONCE, sha256 } from './work.js'

/** Once a growing file consists of this many objects, it is uploaded again as one. */
const MAX_OBJECTS = 16
/** Each file is held in memory. With two, the next is compressed while one is being sent. */
const FILES_AT_ONCE = 2
const WHOLE = Number.MAX_SAFE_INTEGER

export class StoredFiles {
  readonly #bucket: Bucket
  readonly #lease: string
  #byName = new Map<string, StoredFile>()
  /** Whether the last upload included a sealed segment whose index was still being written. */
  #awaitsIndex = false
  /** The keys of segment objects that turned out to be missing or damaged. */
  readonly #lost = new Set<string>()
  /** The files of declared indexes for each segment, as of the last upload. */
  #valueFiles = new Map<string, string[]>()

  constructor(bucket: Bucket, lease: string) {
    this.#bucket = bucket
    this.#lease = lease
  }

  /**
   * Reuses the objects that were uploaded under an earlier lease, if their fingerprints match. Name and salt are not
   * enough, because a restored copy has the same ones and may have appended different bytes.
   */
  async adopt(files: readonly StoredFile[], moment: Moment): Promise<void> {
    const local = new Map(moment.files().map((file) => [file.name, file]))
    await inParallel(files, SMALL_AT_ONCE, async (file) => {
      const own = local.get(file.name)
      const isSame =
        own?.salt === file.salt &&
        (own.isCold || (await moment.fingerprint(file.name, lengthOf(file))) === file.fingerprint)
      if (isSame) this.#byName.set(file.name, file)
    })
    for (const [name, key] of await moment.coldKeys())
      if (key !== null && this.#byName.get(name)?.objects[0]?.key !== key) this.#byName.delete(name)
  }

  /** Builds the manifest entry for a cold segment that no manifest lists, with the key that its cold file names. */
  async #describeCold(
    moment: Moment,
    { name, salt, length }: LocalFile,
    signal: AbortSignal,
  ): Promise<StoredFile> {
    const key = (await moment.pin.coldKey(name)) as string
    // The limit has a margin, because compression makes incompressible data slightly larger.
    const bytes = await this.#bucket.get(
      key,
      length + Math.ceil(length / 64) + SMALL_OBJECT_BYTES,
      signal,
    )
    if (bytes === undefined) throw lostObject(this.#bucket, key)
    // This verifies the object against the cold file.
    await moment.pin.coldFile(name, key, bytes)
    const { end } = await moment.pin.read(name, length, WHOLE)
    const objects = [
      { key, offset: 0, length: end, size: bytes.length, sha256: await sha256(bytes) },
    ]
    const fingerprint = (await moment.fingerprint(name, end)) as string
    return { name, salt, objects, fingerprint, sealed: true, compressed: true }
  }

  get(name: string): StoredFile | undefined {
    return this.#byName.get(name)
  }

  /** Returns the files of the last upload. */
  list(): StoredFile[] {
    return [...this.#byName.values()]
  }

  /**
   * Returns whether segments were sealed, replaced or compressed since the last upload, or their index files need
   * uploading.
   */
  differFrom(moment: Moment): boolean {
    const valueFiles = valueFilesOf(moment)
    const isSame = ({ name, salt, isSealed, isCompressed, isCold }: LocalFile): boolean => {
      const stored = this.#byName.get(name)
      const values = stored?.values?.map((file) => file.name) ?? []
      return (
        stored?.salt === salt &&
        stored.sealed === isSealed &&
        stored.compressed === isCompressed &&
        (!isCold || values.join() === (valueFiles.get(name) ?? []).join())
      )
    }
    return this.#awaitsIndex || !moment.files().every(isSame)
  }

  /**
   * Marks these objects as lost, so that their files are uploaded again. That is impossible for a cold segment's own
   * data.
   */
  markLost(keys: ReadonlySet<string>): void {
    for (const file of this.#byName.values()) {
      this.#byName.set(file.name, withoutLost(file, keys))
      for (const { key } of file.objects) if (keys.has(key)) this.#lost.add(key)
    }
  }

  async upload(moment: Moment, signal: AbortSignal): Promise<void> {
    const files = moment.files()
    this.#awaitsIndex = false
    this.#valueFiles = valueFilesOf(moment)
    await inParallel(files, FILES_AT_ONCE, (file) => this.#upload(moment, file, signal))
    this.#byName = new Map(files.map(({ name }) => [name, this.#byName.get(name) as StoredFile]))
    this.#lost.clear()
  }

  /** Uploads a segment's cold file and declared indexes, and records the segment as cold for the next manifest. */
  async addColdFile(
    moment: Moment,
    name: string,
    file: NativeRange,
    signal: AbortSignal,
  ): Promise<void> {
    const cold = await this.#put(coldName(name), 0, file, signal)
    const values = await this.#uploadValues(moment, name, [], signal)
    this.#byName.set(name, {
      ...(this.#byName.get(name) as StoredFile),
      compressed: true,
      cold,
      values,
    })
  }

  async #upload(moment: Moment, file: LocalFile, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted()
    const { name, salt, isSealed: sealed, isCompressed: compressed, isCold } = file
    const found = this.#byName.get(name)
    const isLost = !isCold && found?.objects.some(({ key }) => this.#lost.has(key))
    let stored = found?.salt === salt && found.sealed === sealed && !isLost ? found : undefined
    const isNew = stored === undefined
    if (isNew && isCold) stored = await this.#describeCold(moment, file, signal)
    if (stored === undefined || (!sealed && lengthOf(stored) < file.length)) {
      const kept = stored !== undefined && stored.objects.length < MAX_OBJECTS ? stored : undefined
      const offset = kept === undefined ? 0 : lengthOf(kept)
      const range = await moment.pin.read(name, offset, WHOLE)
      const objects = [...(kept?.objects ?? []), await this.#put(name, offset, range, signal)]
      const fingerprint = (await moment.fingerprint(name, range.end)) as string
      stored = { name, salt, objects, fingerprint, sealed, compressed }
    }
    const { cold, values = [], ...local } = stored
    const update = (change: Partial<StoredFile>): void => {
      stored = { ...(stored as StoredFile), ...change }
      this.#byName.set(name, stored)
    }
    if (!isCold) stored = local
    update({ compressed })
    if (sealed && stored.index === undefined) {
      const index = await this.#putCompanion(moment, indexName(name), signal)
      if (index === undefined) this.#awaitsIndex ||= isNew
      else update({ index })
    }
    if (!isCold) return
    const coldFile = cold ?? (await this.#putCompanion(moment, coldName(name), signal))
    if (coldFile !== undefined) update({ cold: coldFile })
    update({ values: await this.#uploadValues(moment, name, values, signal) })
  }

  async #uploadValues(
    moment: Moment,
    segment: string,
    known: readonly NamedRange[],
    signal: AbortSignal,
  ): Promise<NamedRange[]> {
    const values: NamedRange[] = []
    for (const name of this.#valueFiles.get(segment) ?? []) {
      const stored =
        known.find((file) => file.name === name) ?? (await this.#putCompanion(moment, name, signal))
      if (stored !== undefined) values.push({ ...stored, name })
    }
    return values
  }

  /** Uploads an index or cold file. Returns undefined if there is no such file. */
  async #putCompanion(
    moment: Moment,
    name: string,
    signal: AbortSignal,
  ): Promise<StoredRange | undefined> {
    const file = await moment.pin.readCompanion(name)
    return file === null ? undefined : this.#put(name, 0, file, signal)
  }

  async #put(
    name: string,
    offset: number,
    { bytes, end }: NativeRange,
    signal: AbortSignal,
  ): Promise<StoredRange> {
    const key = fileKey(this.#lease, name)
    const [hash] = await Promise.all([sha256(bytes), this.#bucket.put(key, bytes, signal)])
    return { key, offset, length: end - offset, size: bytes.length, sha256: hash }
  }
}

/** `recorded` is the URL of the last prefix that has accepted the store. */
export function unlistedColdSegment(
  { label }: Bucket,
  name: string,
  reason: BucketReason,
  recorded: string | undefined,
): Error {
  const hint =
    recorded === undefined || recorded === label ? '' : `: it last uploaded to ${recorded}`
  return bucketError(
    reason,
    `The store has the cold segment ${name}, which ${label} lacks. Open it with the prefix to which it moved its segments${hint}. To change the prefix, close the store, and copy the backup with 'tetralog restore --to-bucket'.`,
  )
}

function valueFilesOf(moment: Moment): Map<string, string[]> {
  const bySegment = new Map<string, string[]>()
  for (const [segment, name] of moment.pin.valueFiles())
    bySegment.set(segment, [...(bySegment.get(segment) ?? []), name].sort())
  return bySegment
}

export const coldName = (segment: string): string => `${segment}.cold`

export const indexName = (segment: string): string => segment.replace(/seg$/, 'idx')
