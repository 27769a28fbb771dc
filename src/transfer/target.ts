// Writes an export to a stream or a file. A file is written under a temporary name, and renamed when it is complete.

import { type FileHandle, open, realpath, rename, rm, stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { createGzip } from 'node:zlib'
import { fromSystem, invalidArgument } from '../core/errors/errors.js'
import { randomBytes } from '../core/loop/platform.js'
import { giveAccess, privateAccessIn } from '../files/file-access.js'
import { syncFile } from '../files/file-sync.js'
import { zstdCompressed } from './zstd.js'

/** File extensions that imply a format or compression which exports do not support, even if `.gz` or `.zst` follows. */
const OTHER_FORMAT =
  /\.(parquet|pq|avro|orc|arrow|feather|csv|tsv|xlsx?|ods|xml|html?|ya?ml|sql|sqlite3?|db|duckdb|bson|msgpack|cbor|pdf|zip|7z|rar|tar|tgz|bz2|xz|zstd|lz4|br|snappy|gzip)(?:\.gz|\.zst)?$|\.zst\.gz$|\.(gz|zst)\.zst$/i

interface TargetOptions {
  /** The name of the target, for messages. */
  readonly argument: string
  /** Whether a new file is closed even to the group of a setgid folder. */
  readonly isPrivate: boolean
}

/** Writes all chunks. After an error or abort, an existing file is unchanged. */
export async function writeTo(
  target: string | NodeJS.WritableStream,
  chunks: AsyncIterable<Buffer>,
  signal: AbortSignal,
  { argument, isPrivate }: TargetOptions,
): Promise<void> {
  // `pipeline()` would never settle.
  if (typeof target !== 'string' && target.writable === false) {
    throw invalidArgument('target', 'is a stream that has ended or was destroyed: pass a new one')
  }
  const ending = typeof target === 'string' ? OTHER_FORMAT.exec(target)?.[0] : undefined
  if (ending !== undefined) {
    throw invalidArgument(
      argument,
      `ends in ${ending}, but events are written as NDJSON, one JSON object on each line: end the name in .ndjson, or in .ndjson.zst or .ndjson.gz to compress it`,
    )
  }
  try {
    if (typeof target === 'string')
      await writeFile(target, compressedFor(target, chunks), signal, isPrivate)
    else await pipeline(chunks, target, { signal })
  } catch (error) {
    if (signal.aborted) throw signal.reason
    throw typeof target === 'string' ? fromSystem(target, error) : error
  }
}

/** Compresses the chunks if the file's extension calls for it. */
function compressedFor(path: string, chunks: AsyncIterable<Buffer>): AsyncIterable<Buffer> {
  if (/\.zst$/i.test(path)) return zstdCompressed(chunks)
  return /\.gz$/i.test(path) ? gzipped(chunks) : chunks
}

async function* gzipped(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer, void> {
  const gzip = createGzip()
  // An error from the chunks also surfaces when the stream is read.
  pipeline(chunks, gzip).catch(() => {})
  yield* gzip
}

async function writeFile(
  path: string,
  chunks: AsyncIterable<Buffer>,
  signal: AbortSignal,
  isPrivate: boolean,
): Promise<void> {
  // Resolve a symbolic link, so that it survives and points to the new file.
  const target = await realpath(path).catch(() => path)
  const existing = await stat(target).catch(() => undefined)
  // A device or pipe cannot be replaced, so it is written directly. For a directory, opening fails with the right
  // error.
  if (existing !== undefined && !existing.isFile()) return writeAll(await open(target, 'w'), chunks)
  const temporary = `${target}.${randomBytes(4).toString('hex')}.tmp`
  // The new file must never be more widely readable than the old one, even while it is being written.
  const file = await open(temporary, 'wx', 0o600)
  try {
    await writeAll(file, chunks, async () => {
      if (existing !== undefined) await giveAccess(file, existing, existing.mode & 0o777)
      else if (!isPrivate) await shareWithGroup(file, dirname(target))
      await syncFile(file)
    })
    signal.throwIfAborted()
    await rename(temporary, target)
  } catch (error) {
    await rm(temporary, { force: true })
    throw error
  }
  await syncDirectory(dirname(target))
}

/** A new export stays its maker's, and only a setgid folder shares it with a group. */
async function shareWithGroup(file: FileHandle, folder: string): Promise<void> {
  const { gid, fileMode } = await privateAccessIn(folder)
  if (fileMode !== 0o600) await giveAccess(file, { uid: -1, gid }, fileMode)
}

async function writeAll(
  file: FileHandle,
  chunks: AsyncIterable<Buffer>,
  finish?: () => Promise<void>,
): Promise<void> {
  try {
    for await (const chunk of chunks) await file.writeFile(chunk)
    await finish?.()
  } finally {
    await file.close()
  }
}

/** Makes the rename durable, on systems that support it. */
async function syncDirectory(path: string): Promise<void> {
  const directory = await open(path, 'r').catch(() => undefined)
  if (directory === undefined) return
  await syncFile(directory).catch(() => {})
  await directory.close()
}
