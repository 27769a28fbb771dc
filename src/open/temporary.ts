// The directory of a node that was opened without one. It is deleted when the store closes, or after a kill by the next
// such node on the machine, unless it has writes that the database has lost.

import { existsSync } from 'node:fs'
import { lstat, mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { getuid } from 'node:process'
import { defaultVault } from '../cluster/interface/default-vault.js'
import { AHEAD_FILE, setAsideProblem } from '../cluster/interface/former-copies.js'
import { lockDirectory } from '../core/addon/binding.js'
import type { StoreContext } from '../core/context.js'
import { fromNative, fromSystem } from '../core/errors/errors.js'
import { clearInterval, dateNow, setInterval } from '../core/loop/platform.js'
import { TIMEOUTS } from '../core/loop/timeouts.js'
import { readFileAtMost, SMALL_FILE_BYTES } from '../files/bounded-reads.js'
import { VAULT_FOLDER } from './default-vault.js'

const PREFIX = 'tetralog-node-'
/** The store is one level down, so that the folder's own lock lasts while the store's passes from thread to thread. */
const STORE = 'store'
const NEW_MS = 60_000

export interface TemporaryDirectory {
  readonly path: string
  /** Lists the copies of this store that earlier nodes on this machine have had to keep, until they are deleted. */
  listKeptCopies(store: StoreContext): Promise<void>
  /** Call this once the store is closed. It never rejects, because the next node tries again. */
  remove(): Promise<void>
}

export async function makeTemporaryDirectory(): Promise<TemporaryDirectory> {
  const parent = tmpdir()
  const kept = await removeAbandoned(parent)
  const folder = await mkdtemp(join(parent, PREFIX)).catch((cause: unknown) => {
    const error = fromSystem(parent, cause) as Error
    error.message +=
      ' A store without a directory keeps its files there: set TMPDIR to a writable folder.'
    throw error
  })
  const lock = await lockDirectory(folder).catch((error) => Promise.reject(fromNative(error)))
  return {
    path: join(folder, STORE),
    listKeptCopies: (store) => listKeptCopies(kept, store),
    remove: async () => void (await removeUnlessAhead(folder, lock)),
  }
}

async function listKeptCopies(copies: readonly string[], store: StoreContext): Promise<void> {
  const { session, info, shutdown } = store
  for (const copy of copies) {
    const marker = join(copy, AHEAD_FILE)
    const id = await readFileAtMost(marker, SMALL_FILE_BYTES).then(String, () => '')
    if (id !== info.id && id !== defaultVault(store)?.info.id) continue
    const check = () =>
      session.health.conditions.set(copy, existsSync(marker) ? setAsideProblem(copy) : undefined)
    const timer = setInterval(check, TIMEOUTS.problemCheck).unref()
    shutdown.afterwards.push(async () => clearInterval(timer))
    check()
  }
}

/** Returns the copies that have to stay. */
async function removeAbandoned(parent: string): Promise<string[]> {
  const kept: string[] = []
  const names = await readdir(parent).catch((): string[] => [])
  for (const name of names.filter((one) => one.startsWith(PREFIX))) {
    const folder = join(parent, name)
    const found = await lstat(folder).catch(() => undefined)
    const isOwn = found?.isDirectory() && found.uid === (getuid?.() ?? found.uid)
    if (!found || !isOwn) continue
    // A new folder is locked a moment after it is made, and gets its store only then.
    if (!existsSync(join(folder, STORE)) && dateNow() - found.mtimeMs < NEW_MS) continue
    const lock = await lockDirectory(folder).catch(() => undefined)
    if (lock !== undefined) kept.push(...(await removeUnlessAhead(folder, lock)))
  }
  return kept
}

async function removeUnlessAhead(folder: string, lock: { release(): void }): Promise<string[]> {
  const store = join(folder, STORE)
  const kept = [store, join(store, VAULT_FOLDER)].filter((one) => existsSync(join(one, AHEAD_FILE)))
  const remove = (path: string) => rm(path, { recursive: true, force: true }).catch(() => {})
  if (kept.length === 0) await remove(store)
  // Windows removes no locked file.
  lock.release()
  if (kept.length === 0) await remove(folder)
  return kept
}
