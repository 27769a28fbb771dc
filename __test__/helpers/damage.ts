// Damage to the files of a store, as a disk does it.
import { closeSync, openSync, readdirSync, readFileSync, writeSync } from 'node:fs'
import { join } from 'node:path'

/** Zeroes some bytes wherever they occur in the segments below a directory, in place. */
export function overwrite(directory: string, wanted: string | Buffer): void {
  const names = readdirSync(directory, { recursive: true, encoding: 'utf8' })
  const zeros = Buffer.alloc(Buffer.byteLength(wanted))
  let found = 0
  for (const path of names
    .filter((name) => name.endsWith('.seg'))
    .map((name) => join(directory, name))) {
    const [bytes, file] = [readFileSync(path), openSync(path, 'r+')]
    for (let at = bytes.indexOf(wanted); at >= 0; at = bytes.indexOf(wanted, at + 1), found++) {
      writeSync(file, zeros, 0, zeros.length, at)
    }
    closeSync(file)
  }
  if (found === 0) throw new Error(`${directory} does not have these bytes`)
}
