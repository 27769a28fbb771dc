// Opens the store in a directory, in the way that the options ask for.
import { resolve } from 'node:path'
import { hasCode } from '../base/errors.js'
import type { StoreContext } from '../log/context.js'
import { restoreIfVacant } from './bucket/restore.js'
import { clonePeerIfNeeded } from './clone-peer.js'
import { openDirectory, tracedOpening } from './embedded.js'
import type { OpenOptions } from './options.js'
import { inviteCommands } from './shared/commands.js'
import { openShared } from './shared/open.js'

export function openPath(path: string, { shared, ...options }: OpenOptions): Promise<StoreContext> {
  return tracedOpening(path, options.readOnly, async () => {
    if (options.bucket !== undefined) await restoreIfVacant(path, { ...options, shared })
    if (options.node !== undefined) await clonePeerIfNeeded(path, { ...options, shared })
    return await (shared ? openShared(path, options, false) : openAlone(path, options, false))
  })
}

/** Opens a store for a command that changes it: beside its writer if it has one, and for others to join if not. */
export function openForCommand(
  path: string,
  { shared: _, ...options }: OpenOptions,
): Promise<StoreContext> {
  return openAlone(path, options, true).catch((error: unknown) => {
    if (!hasCode(error, 'ERR_LOCKED')) throw error
    return openShared(path, options, true)
  })
}

async function openAlone(
  path: string,
  options: Omit<OpenOptions, 'shared'>,
  mayBeJoined: boolean,
): Promise<StoreContext> {
  const directory = resolve(path)
  const open = await openDirectory(path, options)
  if (!options.readOnly) open.shutdown.last = inviteCommands(open, directory, mayBeJoined)
  return open
}
