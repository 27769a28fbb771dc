// Compresses and decompresses streams with zstd. The addon, which has zstd for segments anyway, does the work on the thread
// pool.

import { NativeZstd } from '../core/addon/binding.js'
import { fromNative } from '../core/errors/errors.js'

/** Input is passed in pieces of this size, because the addon copies it on the JavaScript thread. */
const PIECE_BYTES = 256 * 1024
const NOTHING = new Uint8Array(0)

/** The data is not valid zstd. The message comes from the zstd library. */
export class InvalidZstd extends Error {}

/** Whether a file starts with a zstd frame, or with a skippable frame, as `pzstd` writes. */
export function isZstd(start: Buffer): boolean {
  const magic = start.length < 4 ? 0 : start.readUInt32LE(0)
  return magic === 0xfd2fb528 || magic >>> 4 === 0x184d2a5
}

export const zstdCompressed = (chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer, void> =>
  converted(chunks, true)

export const zstdDecompressed = (chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer, void> =>
  converted(chunks, false)

async function* converted(
  chunks: AsyncIterable<Buffer>,
  compresses: boolean,
): AsyncGenerator<Buffer, void> {
  const zstd = new NativeZstd(compresses)
  try {
    for await (const chunk of chunks) {
      for (let at = 0; at < chunk.length; at += PIECE_BYTES) {
        yield* outputOf(zstd, chunk.subarray(at, at + PIECE_BYTES), false)
      }
    }
    yield* outputOf(zstd, NOTHING, true)
  } finally {
    zstd.close()
  }
}

/** Yields the output in pieces, because a few bytes of input may expand to gigabytes. */
async function* outputOf(
  zstd: NativeZstd,
  input: Uint8Array,
  isLast: boolean,
): AsyncGenerator<Buffer, void> {
  for (let given = input; ; given = NOTHING) {
    const { output, hasMore, problem } = await zstd.step(given, isLast).catch((error: unknown) => {
      throw fromNative(error)
    })
    if (output.length > 0) yield output
    if (problem !== undefined) throw new InvalidZstd(problem)
    if (!hasMore) return
  }
}
