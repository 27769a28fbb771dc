// The `admin` token that a server generates, and the file in the store's directory that keeps it across restarts.
import { link, lstat, open, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { randomBytes, randomUUID } from '../../core/loop/platform.js'
import { readFileAtMost } from '../../files/bounded-reads.js'
import { syncFile } from '../../files/file-sync.js'
import { syncFolder } from '../../files/folders.js'
import { writersOf } from '../../remote/shared/discovery-file.js'

const TOKEN_BYTES = 24
const GENERATED = /^[\da-f]{48}$/
const MAX_FILE_BYTES = 64
const READABLE_BY_OTHERS = 0o044

export const newToken = (): string => randomBytes(TOKEN_BYTES).toString('hex')

/** Backups, buckets and clones copy only the files that they know, and a hidden file does not make a directory occupied. */
export const tokenFileOf = (directory: string): string => join(directory, '.token')

/**
 * Returns undefined if the file is missing or invalid, or if users who may not write the store can read it, as after a
 * `chmod -R`. Rejects if this process is not allowed to read it.
 */
export async function readKeptToken(directory: string): Promise<string | undefined> {
  const path = tokenFileOf(directory)
  try {
    const [file, writers] = [await lstat(path), await writersOf(directory)]
    const isExposed = (file.mode & READABLE_BY_OTHERS & ~writers.mode) !== 0
    if (!file.isFile() || file.size > MAX_FILE_BYTES || isExposed) return undefined
    const token = String(await readFileAtMost(path, MAX_FILE_BYTES)).trim()
    return GENERATED.test(token) ? token : undefined
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    throw error
  }
}

/**
 * Returns the token that a directory keeps, and generates it if there is none. Returns undefined if the directory cannot keep
 * one, because a server must also start on a full disk, or beside another user's server.
 */
export async function keepToken(directory: string): Promise<string | undefined> {
  try {
    const kept = await readKeptToken(directory)
    if (kept !== undefined) return kept
    await writeNewToken(directory)
    return await readKeptToken(directory)
  } catch {
    return undefined
  }
}

/** The file appears complete or not at all. Of several servers that start at once, the first one's token counts. */
async function writeNewToken(directory: string): Promise<void> {
  const path = tokenFileOf(directory)
  const draft = `${path}-${randomUUID()}.tmp`
  const { uid, gid } = await writersOf(directory)
  const file = await open(draft, 'wx', 0o600)
  try {
    try {
      // A server that root has started once must not lock out the store's owner.
      await file.chown(uid, gid).catch(() => {})
      await file.writeFile(`${newToken()}\n`)
      await syncFile(file)
    } finally {
      await file.close()
    }
    // This fails if there is a file already, or if the file system has no hard links.
    await link(draft, path).catch(async () => {
      if ((await readKeptToken(directory)) === undefined) await rename(draft, path)
    })
  } finally {
    await rm(draft, { force: true })
  }
  await syncFolder(directory)
}
