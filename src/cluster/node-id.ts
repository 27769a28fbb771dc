// Gives a directory an id that none of its copies share. The id is a hash of a file's random content and its inode: a
// backup lacks the file, and any other copy has a different inode.

import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { fromSystem } from '../core/errors/errors.js'
import { piecesOf, readAtMost, SMALL_FILE_BYTES } from '../files/bounded-reads.js'
import { giveAccessTo, storeAccessIn } from '../files/file-access.js'
import { syncFile } from '../files/file-sync.js'
import { hashOf, randomId } from './items.js'

export const NODE_FILE = 'NODE'

export const nodeIdOf = (directory: string): Promise<string> => directoryIdOf(directory, NODE_FILE)

/**
 * Returns the id from the file `name`, and creates that file if it is missing. The caller must hold the store's lock.
 */
export async function directoryIdOf(directory: string, name: string): Promise<string> {
  const path = join(directory, name)
  try {
    const file = await open(path, 'a+', 0o600)
    try {
      let word = String(await readAtMost(piecesOf(file), SMALL_FILE_BYTES, path))
      if (word === '') {
        word = `${randomId()}\n`
        const access = await storeAccessIn(directory)
        await giveAccessTo(path, access, access.fileMode)
        await file.write(word)
        await syncFile(file)
      }
      const { ino } = await file.stat({ bigint: true })
      return hashOf(Buffer.from(`${word}${ino}`)).slice(0, 32)
    } finally {
      await file.close()
    }
  } catch (error) {
    throw fromSystem(path, error)
  }
}
