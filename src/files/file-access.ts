// Decides who can use a new file or folder, whatever the umask. The engine applies the same rules to its own files:
// a file of a store follows the others, and anything else is closed to other users.

import { constants } from 'node:fs'
import { type FileHandle, mkdir, open, stat, writeFile } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { platform } from '../core/loop/platform.js'

/** The owner, group and modes for new files and folders. */
export interface FileAccess {
  readonly uid: number
  readonly gid: number
  readonly fileMode: number
  readonly folderMode: number
}

const SETGID = 0o2000

/** Something new belongs to its folder's owner. Only a setgid folder passes on the access of its group. */
export async function privateAccessIn(folder: string): Promise<FileAccess> {
  const { uid, gid, mode } = await stat(folder)
  const shared = mode & SETGID ? mode & 0o2070 : 0
  return { uid, gid, fileMode: 0o600 | (shared & 0o060), folderMode: 0o700 | shared }
}

/** Returns the access of a store's files, or of a store that is going to be made in the directory. */
export async function storeAccessIn(directory: string): Promise<FileAccess> {
  const found = (name: string) => stat(join(directory, name)).catch(() => undefined)
  const [file, folder] = await Promise.all([found('MANIFEST'), found('segments')])
  if (file === undefined || folder === undefined) return privateAccessIn(directory)
  const { uid, gid, mode } = file
  return { uid, gid, fileMode: mode & 0o666, folderMode: folder.mode & 0o2777 }
}

/** Sets the owner, group and mode of a new file or folder, as far as this process may. */
export async function giveAccess(
  file: FileHandle,
  { uid, gid }: Pick<FileAccess, 'uid' | 'gid'>,
  mode: number,
): Promise<void> {
  if (platform === 'win32') return
  let now = await file.stat()
  if (now.uid !== uid || now.gid !== gid) {
    // Only root may change a file's owner. Others may choose among their own groups.
    await file.chown(uid, gid).catch(() => file.chown(-1, gid).catch(() => {}))
    now = await file.stat()
  }
  // If the group could not be kept, the new group gets only the permissions of everyone else.
  const wanted = now.gid === gid ? mode : (mode & ~0o070) | ((mode & 0o007) << 3)
  // Some file systems have no modes.
  if ((now.mode & 0o7777) !== wanted) await file.chmod(wanted).catch(() => {})
}

/** Like `giveAccess()`, by path. It never follows a symbolic link. */
export async function giveAccessTo(path: string, access: FileAccess, mode: number): Promise<void> {
  if (platform === 'win32') return
  const file = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW)
  await giveAccess(file, access, mode).finally(() => file.close())
}

/** Creates a small file in a store's directory, and syncs it. Fails if the file exists. */
export async function createStoreFile(
  directory: string,
  name: string,
  text: string,
): Promise<void> {
  const path = join(directory, name)
  await writeFile(path, text, { flag: 'wx', mode: 0o600, flush: true })
  const access = await storeAccessIn(directory)
  await giveAccessTo(path, access, access.fileMode)
}

/** Creates a folder in an existing one. Returns false if it exists. */
export async function makeFolder(path: string, access: FileAccess): Promise<boolean> {
  try {
    await mkdir(path, access.folderMode & 0o777)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EEXIST') return false
    throw error
  }
  await giveAccessTo(path, access, access.folderMode)
  return true
}

/** Creates a folder and its missing parents, closed to other users. Returns false if it exists. */
export async function makePrivateFolder(path: string): Promise<boolean> {
  const folder = resolve(path)
  const isMissing = await stat(folder).then(
    () => false,
    ({ code }: NodeJS.ErrnoException) => code === 'ENOENT' && dirname(folder) !== folder,
  )
  // This call creates nothing, but rejects with the reason if the path is not a usable folder.
  if (!isMissing) return (await mkdir(folder, { recursive: true, mode: 0o700 })) !== undefined
  await makePrivateFolder(dirname(folder))
  return makeFolder(folder, await privateAccessIn(dirname(folder)))
}
