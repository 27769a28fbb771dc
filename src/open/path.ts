// Store.open(). This folder is the only place that assembles a store. Features are written against a `StoreContext`,
// and do not know where the writer runs. The modules here build that context for each mode: embedded.ts when this
// thread is the writer, shared/ when several processes share a directory, connected.ts for a server, and node.ts for a
// cluster node. handlers.ts binds the writer's calls to the features that implement them.
//
// This module first fills an empty directory from a bucket or a peer, if the options name one, and then chooses the
// mode.
import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { hasCode } from '../base/errors.js'
import { BUCKET_FILE } from '../log/bucket-record.js'
import type { StoreContext } from '../log/context.js'
import { restoreIfVacant } from './bucket/restore.js'
import { updatingIfOutdated } from './bucket/update.js'
import { clonePeerIfNeeded } from './clone-peer.js'
import { openDirectory, tracedOpening } from './embedded.js'
import { reportIfEphemeral } from './ephemeral.js'
import type { OpenOptions } from './options.js'
import { listenForCommands } from './shared/commands.js'
import { openShared } from './shared/open.js'

export function openPath(path: string, { shared, ...options }: OpenOptions): Promise<StoreContext> {
  const open = async (): Promise<StoreContext> => {
    if (options.bucket !== undefined) await restoreIfVacant(path, { ...options, shared })
    if (options.node !== undefined) await clonePeerIfNeeded(path, { ...options, shared })
    return shared ? openShared(path, options) : openUnshared(path, options, false)
  }
  return tracedOpening(path, options.readOnly, async () => {
    const context = await updatingIfOutdated(path, { ...options, shared }, open)
    reportIfEphemeral(context.session.health.conditions, path, options)
    return context
  })
}

/**
 * Opens a store for a command that changes it. If the store has a writer, the command joins it. Otherwise the command
 * becomes the writer, and lets other processes join.
 */
export function openForCommand(
  path: string,
  { shared: _, ...options }: OpenOptions,
): Promise<StoreContext> {
  // Only a shared writer can give its role to a process that has the store's bucket. But it needs room for its `LINK`.
  if (options.skipsBucket && existsSync(join(path, BUCKET_FILE)))
    return openShared(path, options, { joinsAny: true }).catch((error: unknown) => {
      if (!hasCode(error, 'ERR_DISK_FULL')) throw error
      return openUnshared(path, options, true)
    })
  return openUnshared(path, options, true).catch((error: unknown) => {
    if (!hasCode(error, 'ERR_LOCKED')) throw error
    return openShared(path, options, { joinsAny: true })
  })
}

async function openUnshared(
  path: string,
  options: Omit<OpenOptions, 'shared'>,
  mayBeJoined: boolean,
): Promise<StoreContext> {
  const directory = resolve(path)
  const context = await openDirectory(path, options)
  if (!options.readOnly) context.shutdown.last = listenForCommands(context, directory, mayBeJoined)
  return context
}
