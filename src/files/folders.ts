// Makes changes to a directory durable.

import { open } from 'node:fs/promises'
import { platform } from '../core/loop/platform.js'
import { syncFile } from './file-sync.js'

/** Syncs a directory, which makes the creation, renaming and removal of its files durable. */
export async function syncFolder(path: string): Promise<void> {
  // Node.js cannot sync a directory on Windows.
  if (platform === 'win32') return
  const folder = await open(path, 'r')
  await syncFile(folder).finally(() => folder.close())
}
