// The discovery file LINK, in which the writer of a directory publishes where it listens.
import { type FileHandle, open, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { now, parseJson, pid, platform, stringifyJson, wait } from '../../core/loop/platform.js'
import { readFileAtMost, SMALL_FILE_BYTES } from '../../files/bounded-reads.js'
import { giveAccess } from '../../files/file-access.js'
import { withReserve } from '../../files/reserve.js'

const NAME = 'LINK'
/** How long a writer waits for readers to close the previous file. */
const READER_MS = 10_000

export interface DiscoveryFile {
  /** The name of a socket in the directory, or with `isOutside` its full address. */
  readonly socket: string
  readonly isOutside: boolean
  readonly pid: number
  /** Whether stores that are opened with `shared` may join. Commands may join any writer. */
  readonly isShared: boolean
  /**
   * A client starts its connection with the secret, and the writer replies with the proof. Each side thereby shows that
   * it can read this file.
   */
  readonly secret: string
  readonly proof: string
  /** Set while a shared writer is still opening the store, and not listening yet. */
  readonly isOpening?: boolean
}

/** Returns undefined if the file is missing or incomplete. Rejects if this process is not allowed to read it. */
export async function readDiscoveryFile(directory: string): Promise<DiscoveryFile | undefined> {
  try {
    const file = parseJson(
      await readFileAtMost(join(directory, NAME), SMALL_FILE_BYTES).then(String),
    ) as DiscoveryFile
    return typeof file.socket === 'string' ? file : undefined
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EACCES') throw error
    return undefined
  }
}

/** Returns the owner and group of a store's files, and a mode that admits only the users who may write to them. */
export async function writersOf(
  directory: string,
): Promise<{ readonly uid: number; readonly gid: number; readonly mode: number }> {
  const { uid, gid, mode } = await stat(join(directory, 'MANIFEST'))
  const writing = (mode & 0o222) | 0o200
  return { uid, gid, mode: writing | (writing << 1) }
}

/** On Windows, a removed file keeps its name while a reader has it open. Readers poll this file, so that is common. */
async function replaceFile(directory: string): Promise<FileHandle> {
  for (const until = now() + READER_MS; ; await wait(5)) {
    try {
      await removeDiscoveryFile(directory)
      return await open(join(directory, NAME), 'wx', 0o600)
    } catch (error) {
      const isInUse = /^(EEXIST|EPERM|EBUSY)$/.test(`${(error as NodeJS.ErrnoException).code}`)
      if (platform !== 'win32' || !isInUse || now() > until) throw error
    }
  }
}

/** Only the holder of the store's lock may call this. */
export async function writeDiscoveryFile(directory: string, content: DiscoveryFile): Promise<void> {
  const { uid, gid, mode } = await writersOf(directory)
  await withReserve(directory, async () => {
    const file = await replaceFile(directory)
    try {
      await giveAccess(file, { uid, gid }, mode)
      await file.writeFile(`${stringifyJson(content)}\n`)
    } finally {
      await file.close()
    }
  })
}

/** Announces that the lock's holder is opening the directory as shared, so that other processes wait for it. */
export async function announceOpening(directory: string): Promise<void> {
  // Keep the old socket's name, so that the listener can remove that socket.
  const { socket = '' } = (await readDiscoveryFile(directory).catch(() => undefined)) ?? {}
  const nobody = { socket, isOutside: true, secret: '', proof: '' }
  await writeDiscoveryFile(directory, { ...nobody, pid, isShared: true, isOpening: true })
}

export function removeDiscoveryFile(directory: string): Promise<void> {
  return rm(join(directory, NAME), { force: true })
}

/** Returns an id that distinguishes a directory from its copies, which have the same `LINK` and store id. */
export async function identityOf(directory: string): Promise<string> {
  const { dev, ino } = await stat(directory, { bigint: true })
  return `${dev}:${ino}`
}

/**
 * Returns the address of the socket that `LINK` names, valid until `close()`. Node.js silently truncates long socket
 * paths, so a socket inside the directory is reached through a handle to the directory.
 */
export async function addressOf(
  directory: string,
  { socket, isOutside }: Pick<DiscoveryFile, 'socket' | 'isOutside'>,
): Promise<{ readonly address: string; close(): Promise<void> }> {
  if (isOutside) return { address: socket, close: async () => {} }
  const handle = await open(directory, 'r')
  return { address: `/proc/self/fd/${handle.fd}/${socket}`, close: () => handle.close() }
}
