// Uploads the files that a manifest lists. It remembers what the bucket has, also after a failure, and sends only the rest.
import type { NativeRange } from '../native/pin.js'
import type { Bucket } from './backends/bucket.js'
import { lengthOf, objectsOf, type StoredFile, type StoredRange } from './format.js'
import { fileKey } from './keys.js'
import type { LocalFile, Moment } from './source.js'
import { inParallel, SMALL_AT_ONCE, sha256 } from './work.js'

/** A growing file with this many objects is uploaded whole again. */
const MOST_OBJECTS = 16
/** Each is in memory. While one is sent, the next is compressed. */
const FILES_AT_ONCE = 2
const WHOLE = Number.MAX_SAFE_INTEGER

export class StoredFiles {
  readonly #bucket: Bucket
  readonly #lease: string
  #byName = new Map<string, StoredFile>()
  /** Whether the last upload has sent a sealed segment whose index was still being written. */
  #awaitsIndex = false

  constructor(bucket: Bucket, lease: string) {
    this.#bucket = bucket
    this.#lease = lease
  }

  /**
   * Reuses the files of an earlier lease. Name and salt are not enough for that: a restored copy has the same ones, and may
   * have appended other bytes.
   */
  async adopt(files: readonly StoredFile[], moment: Moment): Promise<void> {
    const salts = new Map(moment.files().map(({ name, salt }) => [name, salt]))
    const same = files.filter(({ name, salt }) => salts.get(name) === salt)
    await inParallel(same, SMALL_AT_ONCE, async (file) => {
      if ((await moment.fingerprint(file.name, lengthOf(file))) === file.fingerprint)
        this.#byName.set(file.name, file)
    })
  }

  /** Whether segments were sealed, replaced or compressed since the last upload. */
  differFrom(moment: Moment): boolean {
    const isSame = ({ name, salt, isSealed, isCompressed }: LocalFile): boolean => {
      const stored = this.#byName.get(name)
      return (
        stored?.salt === salt && stored.sealed === isSealed && stored.compressed === isCompressed
      )
    }
    return this.#awaitsIndex || !moment.files().every(isSame)
  }

  /** Forgets the files that have one of these objects, so that they are uploaded again. */
  forget(keys: ReadonlySet<string>): void {
    for (const file of this.#byName.values())
      if (objectsOf({ files: [file] }).some(({ key }) => keys.has(key)))
        this.#byName.delete(file.name)
  }

  async upload(moment: Moment, signal: AbortSignal): Promise<StoredFile[]> {
    const files = moment.files()
    this.#awaitsIndex = false
    await inParallel(files, FILES_AT_ONCE, (file) => this.#upload(moment, file, signal))
    const stored = files.map(({ name }) => this.#byName.get(name) as StoredFile)
    this.#byName = new Map(stored.map((file) => [file.name, file]))
    return stored
  }

  async #upload(moment: Moment, file: LocalFile, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted()
    const { name, salt, isSealed: sealed, isCompressed: compressed } = file
    const found = this.#byName.get(name)
    let stored = found?.salt === salt && found.sealed === sealed ? found : undefined
    const isNew = stored === undefined
    if (stored === undefined || (!sealed && lengthOf(stored) < file.length)) {
      const kept = stored !== undefined && stored.objects.length < MOST_OBJECTS ? stored : undefined
      const offset = kept === undefined ? 0 : lengthOf(kept)
      const range = await moment.pin.read(name, offset, WHOLE)
      const objects = [...(kept?.objects ?? []), await this.#put(name, offset, range, signal)]
      const fingerprint = (await moment.fingerprint(name, range.end)) as string
      stored = { name, salt, objects, fingerprint, sealed, compressed }
    }
    stored = { ...stored, compressed }
    this.#byName.set(name, stored)
    if (!sealed || stored.index !== undefined) return
    const index = await moment.pin.readIndex(name)
    if (index === null) this.#awaitsIndex ||= isNew
    else
      this.#byName.set(name, {
        ...stored,
        index: await this.#put(indexName(name), 0, index, signal),
      })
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

export const indexName = (segment: string): string => segment.replace(/seg$/, 'idx')
