// A bucket in a folder, usually on another disk or a network share. Each object is a file, and its key is the file's
// path.
//
// An unmounted disk must not be mistaken for an empty bucket. So the first put creates the folder but not its parent,
// and it is an error if the parent is missing or the folder disappears.

import type { Dir, Dirent } from 'node:fs'
import {
  type FileHandle,
  open,
  opendir,
  readdir,
  rename,
  rmdir,
  stat,
  unlink,
} from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { messageOf } from '../../core/errors/describe.js'
import { platform, randomBytes } from '../../core/loop/platform.js'
import {
  type FileAccess,
  giveAccess,
  makeFolder,
  privateAccessIn,
} from '../../files/file-access.js'
import { syncData, syncFile } from '../../files/file-sync.js'
import type { Backend, BackendCall } from './backend.js'
import type { PageVisitor, ReadExtent } from './bucket.js'
import { FileCalls } from './file-calls.js'
import { ObjectTooLarge, Refusal, type RequestAttempt } from './retries.js'

/** Files are read, written and synced in pieces, so that a slow disk shows progress. */
const PIECE_BYTES = 2 * 1024 * 1024
/** How many entries of a large folder are read at a time. */
const PAGE_ENTRIES = 1000
const TEMPORARY_NAME = /^\.tetralog-[\da-f]{16}\.tmp$/

const ACCESS = 'give this user access to the folder'
/** Advice for the errors that a retry cannot fix. */
const ADVICE: Readonly<Record<string, string>> = {
  EACCES: ACCESS,
  // On Windows it also means that another program has the file open.
  ...(platform !== 'win32' && { EPERM: ACCESS }),
  EROFS: 'mount the disk for writing',
  ENOSPC: 'free some space there',
  EDQUOT: 'free some space there, or raise the quota',
  EFBIG: 'use a file system that allows larger files',
  ENAMETOOLONG: 'use a shorter path',
  ENOTDIR: 'move the file that is in the way',
  EISDIR: 'move the folder that is in the way',
}

/** The error codes which mean that a path is not an existing file. */
const ABSENT = ['ENOENT', 'ENOTDIR', 'EISDIR']

const codeOf = (error: unknown): string => (error as NodeJS.ErrnoException).code ?? ''

/** Returns a rejection handler that resolves with undefined for these codes, and rethrows other errors. */
const ignoring =
  (...codes: string[]) =>
  (error: unknown): undefined => {
    if (!codes.includes(codeOf(error))) throw error
    return undefined
  }

/** Runs a file system call for one attempt, and reports its completion as progress. */
type Io = <T>(call: () => Promise<T>) => Promise<T>

export class FolderBackend implements Backend {
  readonly hedges = false
  readonly #root: string
  readonly #calls = new FileCalls()
  /** The temporary files of the puts that are running. */
  readonly #writing = new Set<string>()
  #hasExisted = false
  #isRootSynced = false
  /** The root's device and inode. They change if its disk is unmounted, which leaves an empty folder in its place. */
  #identity: string | undefined

  constructor(root: string) {
    this.#root = root
  }

  put(key: string, body: Uint8Array, call: BackendCall): Promise<void> {
    return this.#retry(call, async (io) => {
      await this.#createRoot(io)
      const access = await this.#accessOfObjects(io)
      const temporary = this.#temporaryPath()
      const folders = this.#foldersOf(key)
      this.#writing.add(temporary)
      try {
        await this.#withFile(io, temporary, 'wx', async (file) => {
          await io(() => giveAccess(file, access, access.fileMode))
          await writeAll(io, file, body)
        })
        // Not recursive, because that would recreate the root if it has disappeared.
        for (const folder of folders) await io(() => makeFolder(folder, access))
        await io(() => rename(temporary, join(this.#root, key)))
      } catch (error) {
        await this.#calls.run(() => unlink(temporary)).catch(() => {})
        throw error
      } finally {
        this.#writing.delete(temporary)
      }
      // Sync every folder on the path, because a concurrent put may have created one without syncing it yet.
      for (const folder of [this.#root, ...folders]) await this.#sync(io, folder)
    })
  }

  get(key: string, extent: ReadExtent, call: BackendCall): Promise<Buffer | undefined> {
    return this.#retry(call, async (io) => {
      const reading = this.#withFile(io, join(this.#root, key), 'r', (file) =>
        readRange(io, file, extent),
      )
      const bytes = await reading.catch(ignoring(...ABSENT))
      if (bytes === undefined) await this.#checkRoot(io)
      else this.#hasExisted = true
      return bytes
    })
  }

  async list(prefix: string, call: BackendCall, visit: PageVisitor): Promise<void> {
    const folders = [prefix.slice(0, prefix.lastIndexOf('/') + 1)]
    for (const folder of folders) {
      for await (const entries of this.#entriesOf(folder, call)) {
        const keys: string[] = []
        for (const entry of entries) {
          const key = folder + entry.name
          // Skip lost+found at the top of a disk, which only root may read.
          if (!key.startsWith(prefix) || key === 'lost+found') continue
          if (entry.isDirectory()) folders.push(`${key}/`)
          else if (!TEMPORARY_NAME.test(entry.name)) keys.push(key)
        }
        if (!(await visit(keys))) return
      }
    }
    await this.#retry(call, (io) => this.#checkRoot(io))
  }

  /** Reading a folder at once is faster, so only `increments/`, which can be very large, is read in pages. */
  async *#entriesOf(folder: string, call: BackendCall): AsyncGenerator<readonly Dirent[]> {
    const path = join(this.#root, folder)
    if (folder !== 'increments/') {
      const read = (io: Io) => io(() => readdir(path, { withFileTypes: true }))
      yield (await this.#retry(call, (io) => read(io).catch(ignoring(...ABSENT)))) ?? []
      return
    }
    const close = (dir: Dir | undefined) =>
      this.#calls.run(async () => dir?.close()).catch(() => {})
    const opened = new Set<Dir>()
    let current: Dir | undefined
    const nextPage = async (io: Io) => {
      // A failed attempt has consumed entries, so the next one must read the folder from its beginning.
      let dir = current
      current = undefined
      dir ??= await io(() => opendir(path, { bufferSize: PAGE_ENTRIES })).catch(ignoring(...ABSENT))
      if (dir !== undefined) opened.add(dir)
      return { dir, entries: await io(async () => (dir ? readPage(dir) : [])) }
    }
    try {
      for (;;) {
        const { dir, entries } = await this.#retry(call, nextPage)
        current = dir
        yield entries
        if (entries.length < PAGE_ENTRIES) return
      }
    } finally {
      for (const dir of opened) await close(dir)
    }
  }

  /** Compares the object's time with that of a new file, so that both come from the same clock. */
  ageOf(key: string, call: BackendCall): Promise<number> {
    return this.#retry(call, async (io) => {
      // Opening a file makes a network file system refresh its cached times.
      const timeOf = (path: string, flags: string) =>
        this.#withFile(io, path, flags, async (file) => (await io(() => file.stat())).mtimeMs)
      const temporary = this.#temporaryPath()
      const present = await timeOf(temporary, 'wx').finally(() =>
        this.#calls.run(() => unlink(temporary)).catch(() => {}),
      )
      const putAt = await timeOf(join(this.#root, key), 'r').catch(ignoring(...ABSENT))
      return present - (putAt ?? present)
    })
  }

  delete(key: string, call: BackendCall): Promise<void> {
    return this.#retry(call, async (io) => {
      await io(() => unlink(join(this.#root, key))).catch(ignoring(...ABSENT))
      const folders = this.#foldersOf(key)
      for (const folder of folders.toReversed()) {
        const isGone = await io(() => rmdir(folder)).then(
          () => true,
          (error: unknown) => ABSENT.includes(codeOf(error)),
        )
        if (!isGone) break
        folders.pop()
      }
      if (!(await this.#checkRoot(io))) return
      // Erased data must not come back after a power cut.
      await this.#sync(io, folders.at(-1) ?? this.#root)
      await this.#removeAbandoned(io)
    })
  }

  #retry<T>(call: BackendCall, operation: (io: Io) => Promise<T>): Promise<T> {
    return call.retry((attempt) =>
      operation(this.#ioOf(attempt)).catch((error: unknown) => {
        const advice = ADVICE[codeOf(error)]
        throw advice === undefined ? error : new Refusal(`${messageOf(error)}: ${advice}`)
      }),
    )
  }

  #ioOf({ signal, progress }: RequestAttempt): Io {
    let done = 0
    return async (call) => {
      const result = await this.#calls.run(call, signal)
      progress(++done)
      return result
    }
  }

  #temporaryPath(): string {
    return join(this.#root, `.tetralog-${randomBytes(8).toString('hex')}.tmp`)
  }

  /** Returns the folders between the root and an object, outermost first. */
  #foldersOf(key: string): string[] {
    const names = key.split('/').slice(0, -1)
    return names.map((_, index) => join(this.#root, ...names.slice(0, index + 1)))
  }

  /** Returns whether the root exists. Throws if it is missing for any reason other than that nothing was put yet. */
  async #checkRoot(io: Io): Promise<boolean> {
    const hadExisted = this.#hasExisted
    const found = await io(() => stat(this.#root)).catch(ignoring('ENOENT'))
    if (found?.isDirectory() === false) throw new Refusal('it is a file: name a folder instead')
    const identity = found && `${found.dev} ${found.ino}`
    if (identity !== undefined && !(await this.#isReplacedByEmpty(io, identity))) {
      this.#hasExisted = true
      this.#identity = identity
      return true
    }
    if (hadExisted) throw new Refusal('its folder is gone: mount its disk, or put the folder back')
    const parent = dirname(this.#root)
    if ((await io(() => stat(parent)).catch(ignoring('ENOENT'))) !== undefined) return false
    throw new Refusal(`the folder ${parent} does not exist: mount its disk, or create it`)
  }

  async #isReplacedByEmpty(io: Io, identity: string): Promise<boolean> {
    if (identity === (this.#identity ?? identity)) return false
    return (await io(() => readdir(this.#root))).length === 0
  }

  async #createRoot(io: Io): Promise<void> {
    if (!(await this.#checkRoot(io))) {
      const access = await io(() => privateAccessIn(dirname(this.#root)))
      await io(() => makeFolder(this.#root, access))
      await this.#checkRoot(io)
    }
    this.#hasExisted = true
    if (this.#isRootSynced) return
    await this.#sync(io, dirname(this.#root)).catch(ignoring('EACCES', 'EROFS'))
    this.#isRootSynced = true
  }

  /** New objects follow the bucket's manifests. A new bucket is closed to other users, even in an existing folder. */
  async #accessOfObjects(io: Io): Promise<FileAccess> {
    const found = await io(() => stat(join(this.#root, 'manifests'))).catch(ignoring(...ABSENT))
    if (found === undefined) return io(() => privateAccessIn(this.#root))
    const { uid, gid, mode } = found
    return { uid, gid, fileMode: mode & 0o666, folderMode: mode & 0o2777 }
  }

  /**
   * Removes the temporary files that a crash or an outage has left, because they may hold data that a purge must
   * remove. `delete()` calls this, because every purge deletes some object, and only the lease's holder deletes. If
   * another client is still writing such a file, that client retries its put.
   */
  async #removeAbandoned(io: Io): Promise<void> {
    for (const name of await io(() => readdir(this.#root))) {
      const path = join(this.#root, name)
      if (!TEMPORARY_NAME.test(name) || this.#writing.has(path)) continue
      await io(() => unlink(path)).catch(ignoring('ENOENT'))
      await this.#sync(io, this.#root)
    }
  }

  /**
   * Makes a folder's entries durable, where possible. Windows and some network file systems cannot sync folders, and a
   * concurrent delete may have removed this one.
   */
  async #sync(io: Io, folder: string): Promise<void> {
    if (platform === 'win32') return
    const syncing = this.#withFile(io, folder, 'r', (file) => io(() => syncFile(file)))
    await syncing.catch(ignoring('EINVAL', 'ENOTSUP', 'ENOENT'))
  }

  async #withFile<T>(
    io: Io,
    path: string,
    flags: string,
    use: (file: FileHandle) => Promise<T>,
  ): Promise<T> {
    const file = await io(() => open(path, flags, 0o600))
    try {
      return await use(file)
    } finally {
      await this.#calls.run(() => file.close())
    }
  }
}

async function readPage(dir: Dir): Promise<Dirent[]> {
  const entries: Dirent[] = []
  while (entries.length < PAGE_ENTRIES) {
    const entry = await dir.read()
    if (entry === null) break
    entries.push(entry)
  }
  return entries
}

async function writeAll(io: Io, file: FileHandle, body: Uint8Array): Promise<void> {
  let done = 0
  do {
    const length = Math.min(PIECE_BYTES, body.length - done)
    done += (await io(() => file.write(body, done, length))).bytesWritten
    await io(() => syncData(file))
  } while (done < body.length)
}

async function readRange(io: Io, file: FileHandle, extent: ReadExtent): Promise<Buffer> {
  const { size } = await io(() => file.stat())
  if (typeof extent === 'number' && size > extent) throw new ObjectTooLarge(extent)
  const { offset, length } = typeof extent === 'number' ? { offset: 0, length: size } : extent
  const bytes = Buffer.allocUnsafeSlow(Math.max(0, Math.min(length, size - offset)))
  for (let done = 0; done < bytes.length;) {
    const wanted = Math.min(PIECE_BYTES, bytes.length - done)
    const { bytesRead } = await io(() => file.read(bytes, done, wanted, offset + done))
    if (bytesRead === 0) throw new Error('the file became shorter while it was read')
    done += bytesRead
  }
  return bytes
}
