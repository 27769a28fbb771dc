// Moves old segments from the disk to the bucket. A segment leaves the disk only after its object has been read back,
// and a confirmed manifest lists it with its cold file. See docs/internals/cold-segments.md.
import { bucketError, bucketReason, fromNative } from '../core/errors/errors.js'
import { now } from '../core/loop/platform.js'
import type { Bucket } from './backends/bucket.js'
import type { StoredFiles } from './files.js'
import type { StoredRange } from './format.js'
import type { Moment } from './source.js'
import { ignoreMissing, inParallel, sha256 } from './work.js'

/** Each segment is held in memory. With two, the next is downloaded while one is being verified. */
const SEGMENTS_AT_ONCE = 2
/** The limit on a batch's cold files, which stay in memory until their manifest is confirmed. */
const BATCH_BYTES = 64 << 20

/** The segments that become cold with one manifest. */
export class OffloadBatch {
  readonly #moment: Moment
  readonly #coldFiles = new Map<string, Uint8Array>()
  #failure: { readonly error: unknown } | undefined

  constructor(moment: Moment) {
    this.#moment = moment
  }

  /**
   * Verifies the segments that are due and uploads their cold files, for about `ms`. A failure is saved for
   * `throwIfFailed()`, because the backup needs its manifest regardless.
   */
  async prepare(
    bucket: Bucket,
    files: StoredFiles,
    localBytes: number,
    ms: number,
    signal: AbortSignal,
  ): Promise<void> {
    const { pin } = this.#moment
    const endsAt = now() + ms
    let bytes = 0
    const prepare = async (name: string): Promise<void> => {
      const stored = files.get(name)
      if (stored?.index === undefined || bytes >= BATCH_BYTES || now() >= endsAt) return
      const [object] = stored.objects as [StoredRange]
      try {
        const coldFile = await pin.coldFile(
          name,
          object.key,
          await readBack(bucket, object, signal),
        )
        await files.addColdFile(this.#moment, name, coldFile, signal)
        this.#coldFiles.set(name, coldFile.bytes)
        bytes += coldFile.bytes.length
      } catch (error) {
        if (bucketReason(fromNative(error)) === 'missing') files.markLost(new Set([object.key]))
        throw error
      }
    }
    try {
      await inParallel(await pin.dueForOffloading(localBytes), SEGMENTS_AT_ONCE, prepare)
    } catch (error) {
      signal.throwIfAborted()
      this.#failure = { error }
    }
  }

  /**
   * Removes the segments from the disk. The caller must have put their manifest, and confirmed its lease afterwards.
   */
  async commit(signal: AbortSignal): Promise<void> {
    for (const [name, coldFile] of this.#coldFiles) {
      signal.throwIfAborted()
      await this.#moment.pin.offload(name, coldFile).catch((error: unknown) => {
        this.#failure ??= { error }
      })
    }
  }

  /** Throws the error that kept a segment on the disk. Call this last, so that the error does not delay a purge. */
  throwIfFailed(): void {
    if (this.#failure !== undefined) throw this.#failure.error
  }
}

async function readBack(
  bucket: Bucket,
  { key, size, sha256: hash }: StoredRange,
  signal: AbortSignal,
): Promise<Buffer> {
  const bytes = await bucket.get(key, size, signal).catch(ignoreMissing)
  if (bytes !== undefined && (await sha256(bytes)) === hash) return bytes
  throw bucketError(
    'missing',
    `The object ${key} in ${bucket.label} is missing or damaged, so its segment stays on the disk, and is uploaded again.`,
  )
}
