// A store that a command creates, and removes again if the command fails before anybody has used it.
import { readdir, rm, rmdir } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { platform } from 'node:process'
import { bucketBackup } from '../bucket/store/interface.js'
import { hasCode } from '../core/errors/errors.js'
import { openDirectory } from '../open/embedded.js'
import type { OpenOptions } from '../open/options.js'
import { WRITER_CALLS } from '../open/parts.js'
import { type Store, storeOf } from '../store.js'

interface NewStore {
  readonly store: Store
  removeIfUnused(): Promise<void>
}

/** Creates a store that other processes can join. Returns undefined if another process took the lock first. */
export async function createStore(
  path: string,
  { shared: _, ...options }: OpenOptions,
): Promise<NewStore | undefined> {
  const { listenLocally } = await import('../remote/shared/listener.js')
  const before = await readdir(path).catch(() => undefined)
  const open = await openDirectory(path, options).catch((error: unknown) =>
    hasCode(error, 'ERR_LOCKED') ? undefined : Promise.reject(error),
  )
  if (open === undefined) return undefined
  const store = storeOf(open)
  let wasJoined = false
  const admit = (): typeof open => {
    wasJoined = true
    return open
  }
  const invitation = { directory: resolve(path), open: admit, calls: WRITER_CALLS, isShared: true }
  // If listening fails, the command still works. Other processes then find the store locked.
  const listening = await listenLocally(invitation).catch(() => undefined)
  let closing: Promise<void> | undefined
  const stopListening = async (): Promise<void> => {
    closing ??= listening?.close()
    await closing
  }
  open.shutdown.last = stopListening
  return {
    store,
    async removeIfUnused() {
      await stopListening()
      // The lock is still held, so no other process can join now. One that has joined keeps using the store, even if it is
      // empty.
      if (wasJoined || before?.includes('MANIFEST') || (await store.head()) >= 0) return
      // The store may already have been uploaded to its bucket.
      if (bucketBackup(open) !== undefined) return
      // Windows refuses to remove the mapped log, and half a store is worse than an empty one.
      if (platform !== 'win32') await removeNew(path, before)
    },
  }
}

/** Removes what was not in a directory before, and the directory itself if it was missing. */
async function removeNew(directory: string, before: readonly string[] | undefined): Promise<void> {
  const names = (await readdir(directory)).filter((name) => !before?.includes(name))
  // Remove the lock last. A process that waits for it then creates its own store here, which must not be removed.
  names.sort((a, b) => Number(a === 'LOCK') - Number(b === 'LOCK'))
  for (const name of names) await rm(join(directory, name), { recursive: true })
  if (before === undefined) await rmdir(directory).catch(() => {})
}
