// Keys of protected stores, and what somebody without them can do to the files.
import { createHash } from 'node:crypto'
import { lstatSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { generateKey, generateSigner } from '../../index.js'
import { temporaryFolder } from './stores.js'

export const keys = generateKey()
export const { signer, verifier } = generateSigner('example.com/shop')
/** The options of a protected store that signs. */
export const SIGNING = { integrity: { keys, signer } }

export function secretFile(text: string, folder = temporaryFolder()): string {
  const path = join(folder, 'secret')
  writeFileSync(path, `${text}\n`, { mode: 0o600 })
  return path
}

export function filesIn(folder: string): string[] {
  const names = readdirSync(folder, { recursive: true, encoding: 'utf8' })
  return names.map((name) => join(folder, name)).filter((path) => lstatSync(path).isFile())
}

/** Returns the hash of each file but the lock, which names the last process that tried for it. */
export function hashesOf(folder: string): string[] {
  return filesIn(folder)
    .filter((path) => !path.endsWith('LOCK'))
    .map((path) => `${path} ${createHash('sha1').update(readFileSync(path)).digest('hex')}`)
}

/** Changes a text in the segments by the polynomial of CRC-32, so that all CRCs still hold. */
export function forge(folder: string, text: string): void {
  const path = filesIn(folder).find(
    (one) => one.endsWith('.seg') && readFileSync(one).includes(text),
  )
  const bytes = readFileSync(path as string)
  const at = bytes.indexOf(text)
  for (const [nth, bits] of [0x41, 0x06, 0x71, 0xdb, 0x01].entries())
    bytes.writeUInt8(bytes.readUInt8(at + nth) ^ bits, at + nth)
  writeFileSync(path as string, bytes)
}
