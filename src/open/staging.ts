// Fills an empty directory with a copy of a store. It is not a store until everything has arrived and is verified.
import { existsSync, lstatSync } from 'node:fs'
import { mkdir, readdir, readFile, rename, rm, rmdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { fromNative, hasCode, invalidArgument } from '../base/errors.js'
import { syncFolder } from '../base/folders.js'
import { now, pid, wait } from '../base/platform.js'
import { COPIED } from '../cluster/copy-stream.js'
import { BUCKET_FILE } from '../log/bucket-record.js'
import { lockDirectory } from '../native/binding.js'
import type { OpenOptions } from './options.js'

/** Beside this file the engine neither opens nor makes a store, unless there is a manifest. A backup has other text in it. */
const MARKER = 'UNFINISHED'
const MARKER_TEXT = /^clone \d+\n$/
const LOCK = 'LOCK'
/** A restore also brings the declared indexes of cold segments. */
const INSTALLED = ['runs', ...COPIED]
const STAGE = '.clone'
/** With its inode, it identifies the directory in the lease of a bucket. */
export const WRITER_FILE = 'WRITER'
/** A new volume has it. */
const OF_THE_SYSTEM = 'lost+found'
const LOCK_POLL_MS = 50

export const isUnfinishedClone = (directory: string): boolean =>
  existsSync(join(directory, STAGE)) && !existsSync(join(directory, 'MANIFEST'))

/** Whether a directory is missing, is empty, or has only what a killed copy has left. Like the engine, it ignores hidden files. */
export async function isVacant(directory: string): Promise<boolean> {
  // Writing there reports why it cannot be listed.
  const all = await readdir(directory).catch((): string[] => [])
  const names = all.filter((name) => name !== OF_THE_SYSTEM && name !== LOCK && name[0] !== '.')
  if (names.length === 0) return true
  if (names.includes('MANIFEST')) return false
  const text = await readFile(join(directory, MARKER), 'utf8').catch(() => undefined)
  // Another process has just finished its copy, or given it up.
  if (names.includes(MARKER) && !lstatSync(join(directory, MARKER), { throwIfNoEntry: false }))
    return isVacant(directory)
  return text === '' ? names.length === 1 : MARKER_TEXT.test(text ?? '')
}

/** Runs `fill` with the writer's lock, which a kill frees. `advice` follows the refusal of a directory that is not empty. */
export async function fillVacant<T>(
  directory: string,
  advice: string,
  fill: () => Promise<T>,
): Promise<T> {
  const refuseOccupied = async (): Promise<void> => {
    if (!(await isVacant(directory))) throw invalidArgument(directory, `is not empty: ${advice}`)
  }
  const isNew = (await mkdir(directory, { recursive: true })) !== undefined
  await refuseOccupied()
  const lock = await lockDirectory(directory).catch((error) => Promise.reject(fromNative(error)))
  try {
    await refuseOccupied()
    return await fill().catch(async (error: unknown) => {
      // Files that stay are marked, and the next copy removes them.
      await abandon(directory)
        .then(() => (isNew ? remove(directory, [LOCK]).then(() => rmdir(directory)) : undefined))
        .catch(() => {})
      throw error
    })
  } finally {
    lock.release()
  }
}

/** Fills the directory of a store that is being opened, unless another process is faster. It waits for that one as an opening would. */
export async function fillForOpening(
  directory: string,
  { signal, shared, lockTimeoutMs = shared ? Number.POSITIVE_INFINITY : 0 }: OpenOptions,
  fill: () => Promise<void>,
): Promise<void> {
  const deadline = now() + lockTimeoutMs
  // Made here, so that a failure does not remove it under a process that waits for its lock.
  await mkdir(directory, { recursive: true })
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

/** Returns an empty folder for the copy. */
export async function newStage(directory: string): Promise<string> {
  const stage = join(directory, STAGE)
  await remove(directory, [...INSTALLED.toReversed(), BUCKET_FILE, STAGE])
  // A marker that is there stays, because the directory may still have the id under which a killed restore took its lease.
  if (!MARKER_TEXT.test(await readFile(join(directory, MARKER), 'utf8').catch(() => ''))) {
    await remove(directory, [MARKER])
    await writeFile(join(directory, MARKER), `clone ${pid}\n`, { flag: 'wx', flush: true })
  }
  await mkdir(stage)
  await syncFolder(directory)
  return stage
}

export async function install(stage: string, directory: string): Promise<void> {
  for (const entry of await readdir(stage, { recursive: true, withFileTypes: true })) {
    if (entry.isDirectory()) await syncFolder(join(entry.parentPath, entry.name))
  }
  for (const name of INSTALLED.filter((one) => existsSync(join(stage, one)))) {
    await rename(join(stage, name), join(directory, name))
    await syncFolder(directory)
  }
  await remove(directory, [MARKER, STAGE])
}

/** Removes a copy. The manifest goes first and the marker last, so that no step leaves a store. */
export const abandon = (directory: string): Promise<void> =>
  remove(directory, [...INSTALLED.toReversed(), BUCKET_FILE, WRITER_FILE, STAGE, MARKER])

async function remove(directory: string, names: readonly string[]): Promise<void> {
  for (const name of names) await rm(join(directory, name), { recursive: true, force: true })
}
