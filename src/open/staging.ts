// Fills a directory with a copy of a store, for a clone, a restore or an update. The copy is staged in a subfolder, so it
// does not become the directory's store until everything has arrived and been verified.
import { existsSync, lstatSync, statSync } from 'node:fs'
import { mkdir, readdir, rename, rm, rmdir } from 'node:fs/promises'
import { join } from 'node:path'
import { BUCKET_FILE, RESTORED_FILE } from '../bucket/record.js'
import { COPIED } from '../cluster/copy-stream.js'
import { lockDirectory } from '../core/addon/binding.js'
import { fromNative, hasCode, invalidArgument } from '../core/errors/errors.js'
import { now, pid, platform, wait } from '../core/loop/platform.js'
import { readFileAtMost, SMALL_FILE_BYTES } from '../files/bounded-reads.js'
import { refuseBuildFolder } from '../files/build-folders.js'
import {
  createStoreFile,
  type FileAccess,
  giveAccessTo,
  makePrivateFolder,
  storeAccessIn,
} from '../files/file-access.js'
import { syncFolder } from '../files/folders.js'
import type { OpenOptions } from './options.js'

/**
 * While this file exists without a manifest, the engine neither opens nor creates a store. A backup uses the same file
 * with different text.
 */
const MARKER = 'UNFINISHED'
const MARKER_TEXT = /^clone \d+\n$/
const LOCK = 'LOCK'
/**
 * What is moved out of the stage, in order. `runs` has the declared indexes of cold segments, which a restore brings.
 */
const INSTALLED = ['runs', RESTORED_FILE, ...COPIED]
/** Nobody else can enter the stage, so its files need their permissions only when they are installed. */
const STAGE = '.clone'
const STAGE_MODE = 0o700
/** Together with its inode, this file identifies the directory in a bucket's lease. */
export const WRITER_FILE = 'WRITER'
/** A newly formatted volume contains this folder, and still counts as empty. */
const LOST_AND_FOUND = 'lost+found'
const LOCK_POLL_MS = 50
const RENAMING_MS = 10_000

export const isUnfinishedClone = (directory: string): boolean =>
  existsSync(join(directory, STAGE)) && !existsSync(join(directory, 'MANIFEST'))

/** Whether a name in a directory makes that directory occupied. */
export const isStoreEntry = (name: string): boolean =>
  name !== LOST_AND_FOUND && name !== LOCK && name[0] !== '.'

/**
 * Whether a directory is missing, is empty, or holds only the remains of an interrupted copy. Like the engine, this
 * ignores hidden files.
 */
export async function isVacant(directory: string): Promise<boolean> {
  // If the directory cannot be listed, the attempt to write to it reports why.
  const all = await readdir(directory).catch((): string[] => [])
  const names = all.filter(isStoreEntry)
  if (names.length === 0) return true
  if (names.includes('MANIFEST')) return false
  const text = await readFileAtMost(join(directory, MARKER), SMALL_FILE_BYTES)
    .then(String)
    .catch(() => undefined)
  // The marker has just disappeared, because another process finished or abandoned its copy.
  if (names.includes(MARKER) && !lstatSync(join(directory, MARKER), { throwIfNoEntry: false }))
    return isVacant(directory)
  return text === '' ? names.length === 1 : MARKER_TEXT.test(text ?? '')
}

/** Returns false if the directory exists. */
function makeDirectory(directory: string): Promise<boolean> {
  refuseBuildFolder('store', directory)
  return makePrivateFolder(directory)
}

/**
 * Runs `fill` while holding the writer's lock, which is released even if the process is killed. `advice` ends the error
 * message for a directory that is not empty.
 */
export async function fillVacant<T>(
  directory: string,
  advice: string,
  fill: () => Promise<T>,
): Promise<T> {
  const refuseOccupied = async (): Promise<void> => {
    if (!(await isVacant(directory))) throw invalidArgument(directory, `is not empty: ${advice}`)
  }
  const isNew = await makeDirectory(directory)
  await refuseOccupied()
  const lock = await lockDirectory(directory).catch((error) => Promise.reject(fromNative(error)))
  const removeDirectory = async (): Promise<void> => {
    // Windows removes no locked file. For that reason it is safe to release first: a next holder keeps its file too.
    if (platform === 'win32') lock.release()
    await remove(directory, [LOCK])
    await rmdir(directory)
  }
  try {
    await refuseOccupied()
    return await fill().catch(async (error: unknown) => {
      // If cleaning up fails, the marker remains, and the next copy removes the files.
      await abandon(directory)
        .then(() => (isNew ? removeDirectory() : undefined))
        .catch(() => {})
      throw error
    })
  } finally {
    lock.release()
  }
}

/**
 * Fills the directory of a store that is being opened, unless another process does so first. It waits for that process
 * as long as opening would wait for the lock.
 */
export async function fillForOpening(
  directory: string,
  { signal, shared, lockTimeoutMs = shared ? Number.POSITIVE_INFINITY : 0 }: OpenOptions,
  fill: () => Promise<void>,
): Promise<void> {
  const deadline = now() + lockTimeoutMs
  // Created here, so that a failed `fillVacant()` does not remove it while another process waits for its lock.
  await makeDirectory(directory)
  for (; ; await wait(LOCK_POLL_MS)) {
    signal?.throwIfAborted()
    try {
      return await fill()
    } catch (error) {
      if (!(await isVacant(directory))) return
      if (!hasCode(error, 'ERR_LOCKED') || now() >= deadline) throw error
    }
  }
}

/** Marks the directory as unfinished, and returns an empty folder for the copy. */
export async function newStage(directory: string): Promise<string> {
  const stage = join(directory, STAGE)
  await remove(directory, [...INSTALLED.toReversed(), BUCKET_FILE, STAGE])
  await markUnfinished(directory)
  await mkdir(stage, STAGE_MODE)
  await syncFolder(directory)
  return stage
}

/** An existing marker is kept, because the directory may still hold the id under which a killed restore took its lease. */
async function markUnfinished(directory: string): Promise<void> {
  if (
    !MARKER_TEXT.test(
      await readFileAtMost(join(directory, MARKER), SMALL_FILE_BYTES)
        .then(String)
        .catch(() => ''),
    )
  ) {
    await remove(directory, [MARKER])
    await createStoreFile(directory, MARKER, `clone ${pid}\n`)
  }
}

/** Whether a directory's store can be replaced. A folder on which another volume is mounted cannot be removed. */
export const isReplaceable = (directory: string): boolean =>
  INSTALLED.every((name) => {
    const found = lstatSync(join(directory, name), { throwIfNoEntry: false })
    return found === undefined || found.dev === statSync(directory).dev
  })

/**
 * Replaces a directory's store with the copy that `fill` makes, and calls `beforeInstalling` while it has neither. The
 * caller must hold the lock. A crash leaves the old store, the new one, or a vacant directory.
 */
export async function replaceStore<T>(
  directory: string,
  fill: (stage: string) => Promise<T>,
  beforeInstalling: (filled: T) => Promise<void>,
): Promise<void> {
  const stage = join(directory, STAGE)
  await remove(directory, [STAGE])
  await mkdir(stage, STAGE_MODE)
  const access = await storeAccessIn(directory)
  const filled = await fill(stage).catch(async (error: unknown) => {
    await remove(directory, [STAGE]).catch(() => {})
    throw error
  })
  await markUnfinished(directory)
  await syncFolder(directory)
  await remove(directory, ['MANIFEST'])
  await syncFolder(directory)
  await remove(directory, INSTALLED)
  await beforeInstalling(filled)
  await install(stage, directory, access)
  // `beforeInstalling` may have written this file while the directory had no store to follow.
  if (existsSync(join(directory, BUCKET_FILE)))
    await giveAccessTo(join(directory, BUCKET_FILE), access, access.fileMode)
}

/** Removes the copy that a crash has left beside a store, because no purge would reach it. The caller must hold the lock. */
export async function removeLeftoverStage(directory: string): Promise<void> {
  if (existsSync(join(directory, STAGE))) await remove(directory, [MARKER, STAGE])
}

/** Moves a verified copy from its stage into the directory, and removes the marker. */
export async function install(stage: string, directory: string, given?: FileAccess): Promise<void> {
  const access = given ?? (await storeAccessIn(directory))
  for (const entry of await readdir(stage, { recursive: true, withFileTypes: true })) {
    const path = join(entry.parentPath, entry.name)
    await giveAccessTo(path, access, entry.isDirectory() ? access.folderMode : access.fileMode)
    if (entry.isDirectory()) await syncFolder(path)
  }
  for (const name of INSTALLED.filter((one) => existsSync(join(stage, one)))) {
    await renamePatiently(join(stage, name), join(directory, name))
    await syncFolder(directory)
  }
  await remove(directory, [MARKER, STAGE])
}

/** Windows refuses to rename a folder while a virus scanner or an indexer has one of its new files open. */
async function renamePatiently(from: string, to: string): Promise<void> {
  for (const until = now() + RENAMING_MS; ; await wait(LOCK_POLL_MS)) {
    try {
      return await rename(from, to)
    } catch (error) {
      const isBusy = ['EPERM', 'EACCES', 'EBUSY'].includes(
        (error as NodeJS.ErrnoException).code ?? '',
      )
      if (platform !== 'win32' || !isBusy || now() >= until) throw error
    }
  }
}

/**
 * Removes a copy. The manifest goes first and the marker last, so that a crash never leaves something that opens as a
 * store.
 */
export const abandon = (directory: string): Promise<void> =>
  remove(directory, [...INSTALLED.toReversed(), BUCKET_FILE, WRITER_FILE, STAGE, MARKER])

async function remove(directory: string, names: readonly string[]): Promise<void> {
  for (const name of names) await rm(join(directory, name), { recursive: true, force: true })
}
