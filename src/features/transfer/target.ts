// Where an export goes: a file, which is written beside its target and renamed when it is complete, or a stream.

import { randomBytes } from 'node:crypto'
import type { Stats } from 'node:fs'
import { type FileHandle, open, realpath, rename, rm, stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { createGzip } from 'node:zlib'
import { fromSystem, invalidArgument } from '../../base/errors.js'
import { zstdCompressed } from './zstd.js'

/** Endings that promise a format or compression which an export does not have, also before `.gz` or `.zst`. */
const OTHER_FORMAT =
  /\.(parquet|pq|avro|orc|arrow|feather|csv|tsv|xlsx?|ods|xml|html?|ya?ml|sql|sqlite3?|db|duckdb|bson|msgpack|cbor|pdf|zip|7z|rar|tar|tgz|bz2|xz|zstd|lz4|br|snappy|gzip)(?:\.gz|\.zst)?$|\.zst\.gz$|\.(gz|zst)\.zst$/i

/** Writes all chunks. After an error or abort, a file is as it was. Only its owner may read a new file that `isPrivate`. */
export async function writeTo(
  target: string | NodeJS.WritableStream,
  chunks: AsyncIterable<Buffer>,
  signal: AbortSignal,
  { argument, isPrivate }: { readonly argument: string; readonly isPrivate: boolean },
): Promise<void> {
  // pipeline() would wait for ever.
  if (typeof target !== 'string' && target.writable === false) {
    throw invalidArgument('target', 'is a stream that has ended or was destroyed: give a new one')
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

/** Compresses the chunks if the ending of the file's name asks for it. */
function compressedFor(path: string, chunks: AsyncIterable<Buffer>): AsyncIterable<Buffer> {
  if (/\.zst$/i.test(path)) return zstdCompressed(chunks)
  return /\.gz$/i.test(path) ? gzipped(chunks) : chunks
}

async function* gzipped(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer, void> {
  const gzip = createGzip()
  // An error of the chunks comes out of the stream too.
  pipeline(chunks, gzip).catch(() => {})
  yield* gzip
}

async function writeFile(
  path: string,
  chunks: AsyncIterable<Buffer>,
  signal: AbortSignal,
  isPrivate: boolean,
): Promise<void> {
  // A symbolic link is kept, and leads to the new file.
  const target = await realpath(path).catch(() => path)
  const there = await stat(target).catch(() => undefined)
  // A device or a pipe cannot be replaced. Opening a directory says that it is one.
  if (there !== undefined && !there.isFile()) return writeAll(await open(target, 'w'), chunks)
  const temporary = `${target}.${randomBytes(4).toString('hex')}.tmp`
  // Nobody reads more of the new file than of the old one, not even while it is written.
  const file = await open(temporary, 'wx', there || isPrivate ? 0o600 : undefined)
  try {
    await writeAll(file, chunks, async () => {
      if (there !== undefined) await giveRights(file, there)
      await file.sync()
    })
    signal.throwIfAborted()
    await rename(temporary, target)
  } catch (error) {
    await rm(temporary, { force: true })
    throw error
  }
  await syncDirectory(dirname(target))
}

/** Copies to a new file the owner, group and mode of the one that it replaces, as far as this process may. */
async function giveRights(file: FileHandle, { uid, gid, mode }: Stats): Promise<void> {
  // Only root may change a file's owner. Others may choose among their own groups.
  await file.chown(uid, gid).catch(() => file.chown(-1, gid).catch(() => {}))
  const isOfGroup = (await file.stat()).gid === gid
  // Another group gets no more than everybody.
  const rights = isOfGroup ? mode : (mode & ~0o070) | ((mode & 0o007) << 3)
  // Some file systems have no modes.
  await file.chmod(rights & 0o777).catch(() => {})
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

/** Makes the new name durable, where the system can. */
async function syncDirectory(path: string): Promise<void> {
  const directory = await open(path, 'r').catch(() => undefined)
  await directory?.sync().catch(() => {})
  await directory?.close()
}
