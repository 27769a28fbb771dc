// A store that a command creates, and removes again if the command fails before anybody has used it.
import { readdir, rm, rmdir } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { hasCode } from '../base/errors.js'
import { openDirectory } from '../open/embedded.js'
import type { OpenOptions } from '../open/options.js'
import { type Store, storeOf } from '../store.js'

interface Made {
  readonly store: Store
  removeIfUnused(): Promise<void>
}

/** Returns undefined if another process was faster. */
export async function makeStore(
  path: string,
  { shared: _, ...options }: OpenOptions,
): Promise<Made | undefined> {
  const { listenLocally } = await import('../open/shared/listener.js')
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
  const invitation = { directory: resolve(path), open: admit, isShared: true }
  // Without a listener the command works as well, and others find the store locked.
  const listening = await listenLocally(invitation).catch(() => undefined)
  let closing: Promise<void> | undefined
  const shutOut = async (): Promise<void> => {
    closing ??= listening?.close()
    await closing
  }
  open.shutdown.last = shutOut
  return {
    store,
    async removeIfUnused() {
      await shutOut()
      // The lock is still held, so nobody can come in any more. Who has joined goes on with the store, empty or not.
      if (wasJoined || before?.includes('MANIFEST') || (await store.head()) >= 0) return
      // Its bucket may have it by now.
      if (open.bucket !== undefined) return
      await removeNew(path, before)
    },
  }
}

/** Removes what was not in a directory before, and the directory itself if it was missing. */
async function removeNew(directory: string, before: readonly string[] | undefined): Promise<void> {
  const names = (await readdir(directory)).filter((name) => !before?.includes(name))
  // The lock goes last: from then on a process that waits for it makes its own store here, which stays.
  names.sort((a, b) => Number(a === 'LOCK') - Number(b === 'LOCK'))
  for (const name of names) await rm(join(directory, name), { recursive: true })
  if (before === undefined) await rmdir(directory).catch(() => {})
}
