// Converts an import's bytes to UTF-8 text. It decompresses gzip and zstd, decodes UTF-16, and recognises common
// formats that it cannot read.

import { TextDecoder } from 'node:util'
import { utf16Of } from '../../base/plain-text.js'
import { gzipDecompressed } from './gzip.js'
import { InvalidZstd, isZstd, zstdDecompressed } from './zstd.js'

/** The input, or a part of it, cannot be read as text. */
export class UnreadableInput extends Error {}

/** Unsupported file types, identified by their first bytes. */
const KINDS: readonly [start: string, problem: string][] = [
  ['504b0304', 'this is a .zip file, or one of a spreadsheet: unpack it, or save it as text'],
  ['425a68', 'this is compressed with bzip2: decompress it with bunzip2'],
  ['fd377a585a00', 'this is compressed with xz: decompress it with unxz'],
  ['04224d18', 'this is compressed with lz4: decompress it with unlz4'],
  ['377abcaf271c', 'this is a .7z archive: unpack it'],
  ['526172211a07', 'this is a .rar archive: unpack it'],
  ['53514c69746520666f726d617420', 'this is a SQLite database: export its rows as JSON'],
  ['50415231', 'this is a Parquet file: convert it to JSON'],
  ['4f626a01', 'this is an Avro file: convert it to JSON'],
  ['fffe0000', 'this is UTF-32: save the file as UTF-8'],
  ['0000feff', 'this is UTF-32: save the file as UTF-8'],
]
const GZIP = Buffer.from([0x1f, 0x8b])
/**
 * How many layers of compression are unpacked. A download may add one. Without a limit, a file that contains itself
 * would exhaust memory.
 */
const MAX_DEPTH = 4
const DAMAGED = 'the compressed data is damaged, or ends too early: pack the file again'

/** The number of bytes needed to tell file types apart, and to recognise UTF-16. */
const START_BYTES = 4

/** Returns the text of a file in UTF-8. */
export async function* textOf(
  chunks: AsyncIterable<Uint8Array>,
  depth = 0,
): AsyncGenerator<Buffer, void> {
  const whole = withFullStart(chunks)
  const { value: start, done } = await whole.next()
  if (done) return
  const rest = startingWith(start, whole)
  const isGzip = start.subarray(0, GZIP.length).equals(GZIP)
  if (isGzip || isZstd(start)) {
    if (depth < MAX_DEPTH) return yield* textOf(isGzip ? gunzipped(rest) : unzstd(rest), depth + 1)
    throw new UnreadableInput(
      `this is compressed more than ${MAX_DEPTH} times: decompress it with ${isGzip ? 'gunzip' : 'unzstd'}`,
    )
  }
  const hex = start.toString('hex', 0, 16)
  const kind = KINDS.find(([begins]) => hex.startsWith(begins))
  if (kind !== undefined) throw new UnreadableInput(kind[1])
  const encoding = utf16Of(start)
  yield* encoding === undefined ? rest : decoded(rest, new TextDecoder(encoding, { fatal: true }))
}

/** Joins the first chunks until they are long enough to identify the file's type. */
async function* withFullStart(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Buffer, void> {
  let start: Buffer | undefined = Buffer.alloc(0)
  for await (const given of chunks) {
    // A stream may yield strings, although its type says bytes.
    const chunk =
      typeof given === 'string'
        ? Buffer.from(given)
        : Buffer.from(given.buffer, given.byteOffset, given.byteLength)
    if (start === undefined) yield chunk
    else {
      start = Buffer.concat([start, chunk])
      if (start.length < START_BYTES) continue
      yield start
      start = undefined
    }
  }
  if (start !== undefined) yield start
}

async function* startingWith<T>(first: T, rest: AsyncIterable<T>): AsyncGenerator<T, void> {
  yield first
  yield* rest
}

async function* gunzipped(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer, void> {
  try {
    yield* gzipDecompressed(chunks)
  } catch (error) {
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

async function* decoded(
  chunks: AsyncIterable<Buffer>,
  decoder: TextDecoder,
): AsyncGenerator<Buffer, void> {
  const decode = (chunk?: Buffer): Buffer => {
    try {
      return Buffer.from(decoder.decode(chunk, { stream: chunk !== undefined }))
    } catch {
      throw new UnreadableInput('the file begins as UTF-16, but continues in another encoding')
    }
  }
  for await (const chunk of chunks) yield decode(chunk)
  yield decode()
}
