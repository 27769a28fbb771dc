// Reads whole files and streams from outside, each with a maximum. See docs/internals/limits.md.
import { type FileHandle, open } from 'node:fs/promises'
import { decodedText } from '../core/codec/decoding.js'
import { coded } from '../core/errors/errors.js'

/** The maximum for a file with keys, tokens, certificates or settings. */
export const SMALL_FILE_BYTES = 16 * 1024 * 1024
const PIECE_BYTES = 16 * 1024

/** Reads to the end, and throws as soon as there are more than `limit` bytes. `name` is the subject of that error. */
export async function readAtMost(
  chunks: AsyncIterable<Uint8Array>,
  limit: number,
  name: string,
): Promise<Buffer> {
  const parts: Uint8Array[] = []
  let actual = 0
  for await (const chunk of chunks) {
    actual += chunk.length
    if (actual > limit) {
      const message = `${name} has more than ${limit} bytes: check that it is the right file.`
      throw coded('ERR_LIMIT_EXCEEDED', message, { argument: name, limit, actual })
    }
    parts.push(chunk)
  }
  // Buffer.concat() would put a secret into a pool whose memory unrelated buffers share.
  const bytes = Buffer.alloc(actual)
  let at = 0
  for (const part of parts) {
    bytes.set(part, at)
    at += part.length
  }
  return bytes
}

/** Yields the rest of a file. Its size is not consulted, because pipes and devices report none. */
export async function* piecesOf(file: FileHandle): AsyncGenerator<Uint8Array> {
  const buffer = new Uint8Array(PIECE_BYTES)
  for (;;) {
    const { bytesRead } = await file.read(buffer, 0, PIECE_BYTES, null)
    if (bytesRead === 0) return
    yield buffer.slice(0, bytesRead)
  }
}

export async function readFileAtMost(path: string, limit: number): Promise<Buffer> {
  const file = await open(path, 'r')
  try {
    return await readAtMost(piecesOf(file), limit, path)
  } finally {
    await file.close()
  }
}

/** Reads a file that a person has saved, such as one with tokens or certificates. */
export async function readTextFile(path: string, limit = SMALL_FILE_BYTES): Promise<string> {
  return decodedText(await readFileAtMost(path, limit), path)
}
