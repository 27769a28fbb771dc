// Creates the directory of a new node. It is not a store until everything has arrived and is verified.
import { existsSync } from 'node:fs'
import { mkdir, open, readdir, readFile, rename, rm, rmdir } from 'node:fs/promises'
import { join } from 'node:path'
import { isAlive, pid, platform } from '../../base/platform.js'
import { COPIED } from '../../cluster/copy-stream.js'
import { Store } from '../../store.js'
import type { IntegrityOptions, Progress } from '../../types/index.js'
import { isComplete, savedIndexOf } from './status.js'

/** Beside this file the engine neither opens nor makes a store, unless there is a manifest. A clone writes its pid into it. */
const MARKER = 'UNFINISHED'
const STAGE = '.clone'
/** A new volume has it. */
const OF_THE_SYSTEM = 'lost+found'

export interface CloneResult {
  readonly id: string
  readonly events: number
  readonly head: number
  readonly bytes: number
  /** The item of the journal after which the node reads on. */
  readonly item: number
}

interface Watch {
  readonly signal: AbortSignal
  readonly onProgress: (progress: Progress) => void
}

export const isUnfinishedClone = (directory: string): boolean =>
  existsSync(join(directory, STAGE)) && !existsSync(join(directory, 'MANIFEST'))

/** `fill` puts a backup of a node into a folder, and syncs its files. */
export async function cloneInto(
  directory: string,
  fill: (folder: string) => Promise<void>,
  watch: Watch,
  integrity: IntegrityOptions | undefined,
): Promise<CloneResult> {
  const isNew = (await mkdir(directory, { recursive: true })) !== undefined
  await claim(directory)
  const stage = join(directory, STAGE)
  try {
    await mkdir(stage)
    await syncFolder(directory)
    await fill(stage)
    const cloned = await verified(stage, watch, integrity)
    for (const entry of await readdir(stage, { recursive: true, withFileTypes: true })) {
      if (entry.isDirectory()) await syncFolder(join(entry.parentPath, entry.name))
    }
    watch.signal.throwIfAborted()
    for (const name of COPIED) {
      await rename(join(stage, name), join(directory, name))
      await syncFolder(directory)
    }
    await remove(directory, [STAGE, MARKER])
    return cloned
  } catch (error) {
    // Files that stay are marked, and the next clone removes them.
    await removeClone(directory)
      .then(() => (isNew ? rmdir(directory) : undefined))
      .catch(() => {})
    throw error
  }
}

/** Marks a directory that is empty, or has what a killed clone has left. */
async function claim(directory: string): Promise<void> {
  const names = (await readdir(directory)).filter((name) => name !== OF_THE_SYSTEM)
  const marker = join(directory, MARKER)
  const busy = (): Error =>
    new Error(
      `another clone into ${directory} is under way: wait for it, or if there is none, empty the directory`,
    )
  if (names.length > 0) {
    const text = await readFile(marker, 'utf8').catch(() => undefined)
    const [, owner] = /^clone (\d+)\n$/.exec(text ?? '') ?? []
    const isLeft =
      owner === undefined ? text === '' && names.length === 1 : !names.includes('MANIFEST')
    if (!isLeft) {
      throw new Error(
        `${directory} is not empty: give a new directory, or move this one away. A cloned node needs none of its old files`,
      )
    }
    if (owner !== undefined && Number(owner) !== pid && isAlive(Number(owner))) throw busy()
    await removeClone(directory)
  }
  const file = await open(marker, 'wx').catch((error: NodeJS.ErrnoException) => {
    throw error.code === 'EEXIST' ? busy() : error
  })
  try {
    await file.writeFile(`clone ${pid}\n`)
    await file.sync()
  } finally {
    await file.close()
  }
}

async function verified(
  folder: string,
  watch: Watch,
  integrity: IntegrityOptions | undefined,
): Promise<CloneResult> {
  const store = await Store.open(folder, { readOnly: true, integrity, ...watch })
  try {
    const { ok, damage } = await store.verify(watch)
    if (!ok) {
      throw new Error(
        `the copy is damaged (${damage[0]?.reason}): run 'tetralog verify' on the source, and clone another node or backup`,
      )
    }
    const appliedIndex = await savedIndexOf(store)
    if (appliedIndex === undefined)
      throw new Error('the copy has no applied index in a journal: clone another node or backup')
    if (!(await isComplete(store))) {
      throw new Error(
        "the source has lost values or events to damage, so a clone of it could not start: clone another node or backup, or begin a new journal from it with 'tetralog journal restore'",
      )
    }
    const { events, head, bytes } = await store.stats()
    return { id: store.id, events, head, bytes, item: appliedIndex.n }
  } finally {
    await store.close()
  }
}

/** The manifest goes first and the marker last, so that no step leaves a store. */
const removeClone = (directory: string): Promise<void> =>
  remove(directory, [...COPIED.toReversed(), STAGE, MARKER])

async function remove(directory: string, names: readonly string[]): Promise<void> {
  for (const name of names) await rm(join(directory, name), { recursive: true, force: true })
}

async function syncFolder(path: string): Promise<void> {
  // Node.js cannot sync a directory there.
  if (platform === 'win32') return
  const folder = await open(path, 'r')
  await folder.sync().finally(() => folder.close())
}
