// A folder as one file. Before compression with Brotli, it is a line of JSON that lists the files, followed by their
// bytes without the zeros at their ends.
import {
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { brotliCompressSync, brotliDecompressSync, constants } from 'node:zlib'

/** Stands for the folder's own URL in the file BUCKET, so that a store finds its bucket wherever both are unpacked. */
const HERE = 'file:///fixture'

const moved = (name, bytes, from, to) =>
  /(^|\/)BUCKET$/.test(name) ? Buffer.from(`${bytes}`.replaceAll(from, to)) : bytes

export function pack(folder) {
  const names = readdirSync(folder, { recursive: true }).sort()
  const files = names
    .filter((name) => statSync(join(folder, name)).isFile())
    .map((name) => {
      const bytes = moved(name, readFileSync(join(folder, name)), pathToFileURL(folder).href, HERE)
      const kept = bytes.subarray(0, bytes.findLastIndex((byte) => byte !== 0) + 1)
      return { name, length: bytes.length, kept }
    })
  const list = files.map(({ name, length, kept }) => [name, kept.length, length - kept.length])
  const parts = [Buffer.from(`${JSON.stringify(list)}\n`), ...files.map(({ kept }) => kept)]
  const params = { [constants.BROTLI_PARAM_LGWIN]: 24, [constants.BROTLI_PARAM_QUALITY]: 9 }
  return brotliCompressSync(Buffer.concat(parts), { params })
}

export function unpack(archive, folder) {
  const all = brotliDecompressSync(archive)
  let offset = all.indexOf('\n') + 1
  for (const [name, kept, zeros] of JSON.parse(all.subarray(0, offset))) {
    const path = join(folder, name)
    const bytes = moved(name, all.subarray(offset, offset + kept), HERE, pathToFileURL(folder).href)
    mkdirSync(dirname(path), { recursive: true })
    writeFileSync(path, bytes)
    truncateSync(path, bytes.length + zeros)
    offset += kept
  }
}
