// Decompresses a gzip file. Node.js reads all its members, but stops silently at a zero byte after one. So this checks
// that only zeros are left over.
import { createGunzip, type Gunzip } from 'node:zlib'

/** The most zeros or white space that an import skips in a row, so that it ends on a source such as /dev/zero. */
export const MAX_GAP_BYTES = 64 * 1024 * 1024

/** Too many zeros follow the compressed data. */
export class EndlessZeros extends Error {}

/** Other bytes follow the zeros after the compressed data. */
export class LeftOverBytes extends Error {}

export async function* gzipDecompressed(
  chunks: AsyncIterable<Buffer>,
): AsyncGenerator<Buffer, void> {
  const gunzip = createGunzip()
  const feeding = feed(gunzip, chunks)
  feeding.catch((error: Error) => gunzip.destroy(error))
  yield* gunzip
  if (!(await feeding)) throw new LeftOverBytes()
}

/** Writes chunks for as long as the stream takes them. Returns whether all the bytes that it left are zeros. */
async function feed(gunzip: Gunzip, chunks: AsyncIterable<Buffer>): Promise<boolean> {
  let onTaken = (): void => {}
  // A stream that has ended may never confirm its last write.
  gunzip.once('close', () => onTaken())
  let offered = 0
  for await (const chunk of chunks) {
    if (gunzip.bytesWritten === offered) {
      await new Promise<void>((resolve) => {
        onTaken = resolve
        gunzip.write(chunk, () => resolve())
      })
    }
    const left = chunk.subarray(Math.max(gunzip.bytesWritten - offered, 0))
    if (left.some((byte) => byte !== 0)) return false
    offered += chunk.length
    if (offered - gunzip.bytesWritten > MAX_GAP_BYTES) throw new EndlessZeros()
  }
  gunzip.end()
  return true
}
