// The format number in a store's MANIFEST, which is what makes an earlier release refuse the store.
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'

const FORMAT_AT = 8

export const formatOf = (folder: string): number =>
  readFileSync(join(folder, 'MANIFEST')).readUInt32LE(FORMAT_AT)

export function setFormat(folder: string, format: number): void {
  const bytes = readFileSync(join(folder, 'MANIFEST'))
  bytes.writeUInt32LE(format, FORMAT_AT)
  bytes.writeUInt32LE(crc32(bytes.subarray(0, -4)), bytes.length - 4)
  writeFileSync(join(folder, 'MANIFEST'), bytes)
}
