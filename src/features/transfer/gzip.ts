// Decompresses all members of a gzip file. Node.js stops silently at a zero byte after a member, but tapes and block devices
// pad files with zeros, and such files may have been joined.
import { createGunzip, type Gunzip } from 'node:zlib'

export async function* gzipDecompressed(
  chunks: AsyncIterable<Buffer>,
): AsyncGenerator<Buffer, void> {
  const input = chunks[Symbol.asyncIterator]()
  const next = async (): Promise<Buffer | undefined> => (await input.next()).value
  try {
    for (let rest = await next(); rest !== undefined; ) {
      const start = rest.findIndex((byte) => byte !== 0)
      if (start < 0) {
        rest = await next()
        continue
      }
      const gunzip = createGunzip()
      const feeding = feed(gunzip, rest.subarray(start), next)
      feeding.catch((error: Error) => gunzip.destroy(error))
      yield* gunzip
      rest = await feeding
    }
  } finally {
    // Not awaited, because the source may be stalled.
    input.return?.().catch(() => {})
  }
}

/** Writes chunks until the stream takes no more. Returns the rest of that chunk, or undefined at the end of the input. */
async function feed(
  gunzip: Gunzip,
  first: Buffer,
  next: () => Promise<Buffer | undefined>,
): Promise<Buffer | undefined> {
  let onTaken = (): void => {}
  // A stream that has ended may never confirm its last write.
  gunzip.once('close', () => onTaken())
  for (let chunk: Buffer | undefined = first; chunk !== undefined; chunk = await next()) {
    const before = gunzip.bytesWritten
    await new Promise<void>((resolve) => {
      onTaken = resolve
      gunzip.write(chunk, () => resolve())
    })
    const taken = gunzip.bytesWritten - before
    if (taken < chunk.length || gunzip.destroyed) return chunk.subarray(taken)
  }
  gunzip.end()
  return undefined
}
