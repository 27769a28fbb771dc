// Converts an import's bytes to UTF-8 text. It decompresses gzip or zstd, and decodes what has a byte-order mark of UTF-16.
import type { TextDecoder } from 'node:util'
import { decoderFor, MARK_BYTES } from '../core/codec/decoding.js'
import { EndlessZeros, gzipDecompressed, LeftOverBytes } from './gzip.js'
import { InvalidZstd, isZstd, zstdDecompressed } from './zstd.js'

/** The input, or a part of it, cannot be read as text. */
export class UnreadableInput extends Error {}

/** The number of bytes needed to recognise a compression. */
const SIGNATURE_BYTES = 4
export const LONG_GAP =
  'more than 64 MiB of zeros or white space have no event: check that this is the right file, and remove them'
const DAMAGED =
  'the compressed data is damaged, ends too early or has other bytes after it: pack the file again'

/** Returns the text of a file in UTF-8. Text that is in UTF-8 already is not checked, so that its errors get their exact location. */
export async function* textOf(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Buffer, void> {
  const [start, all] = await peeked(decompressed(chunks), MARK_BYTES)
  const decoder = decoderFor(start)
  yield* decoder.encoding === 'utf-8' ? all : transcoded(all, decoder)
}

async function* decompressed(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Buffer, void> {
  const [start, all] = await peeked(chunks, SIGNATURE_BYTES)
  if (start[0] === 0x1f && start[1] === 0x8b) yield* gunzipped(all)
  else yield* isZstd(start) ? unzstd(all) : all
}

/** Returns at least the first `length` bytes if there are as many, and all chunks including those bytes. */
async function peeked(
  chunks: AsyncIterable<Uint8Array>,
  length: number,
): Promise<[start: Buffer, all: AsyncIterable<Buffer>]> {
  const iterator = chunks[Symbol.asyncIterator]()
  let start = Buffer.alloc(0)
  while (start.length < length) {
    const { done, value } = await iterator.next()
    if (done) break
    start = Buffer.concat([start, value])
  }
  async function* all(): AsyncGenerator<Buffer, void> {
    yield start
    for await (const chunk of { [Symbol.asyncIterator]: () => iterator })
      yield Buffer.from(chunk.buffer, chunk.byteOffset, chunk.byteLength)
  }
  return [start, all()]
}

async function* gunzipped(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer, void> {
  try {
    yield* gzipDecompressed(chunks)
  } catch (error) {
    if (error instanceof EndlessZeros) throw new UnreadableInput(LONG_GAP)
    if (error instanceof LeftOverBytes) {
      throw new UnreadableInput(
        'the compressed data is followed by zeros, and then by other bytes: if files were joined, import each by itself',
      )
    }
    const isOfData = String((error as NodeJS.ErrnoException).code).startsWith('Z_')
    throw isOfData ? new UnreadableInput(DAMAGED) : error
  }
}

async function* unzstd(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer, void> {
  try {
    yield* zstdDecompressed(chunks)
  } catch (error) {
    if (!(error instanceof InvalidZstd)) throw error
    throw new UnreadableInput(
      error.message === 'Dictionary mismatch'
        ? 'this is compressed with a dictionary: decompress it with unzstd -D'
        : `${DAMAGED} (zstd: ${error.message})`,
    )
  }
}

/** Converts chunks from the decoder's encoding to UTF-8. */
export async function* transcoded(
  chunks: AsyncIterable<Buffer>,
  decoder: TextDecoder,
): AsyncGenerator<Buffer, void> {
  const decode = (chunk?: Buffer): Buffer => {
    try {
      return Buffer.from(decoder.decode(chunk, { stream: chunk !== undefined }))
    } catch {
      const encoding = decoder.encoding.toUpperCase()
      throw new UnreadableInput(
        `the text is marked as ${encoding}, but has bytes of another encoding`,
      )
    }
  }
  for await (const chunk of chunks) yield decode(chunk)
  yield decode()
}
