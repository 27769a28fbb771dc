// Reports the log files that opening a store moves to `damaged/`, where the engine makes a folder for each incident.

import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { warn } from '../base/warnings.js'

/** Lists the folders in `damaged/`. For a store without any it takes one system call, which is not worth a thread. */
export function foldersSetAside(directory: string): string[] {
  const all = join(directory, 'damaged')
  try {
    return existsSync(all) ? readdirSync(all).map((name) => join(all, name)) : []
  } catch {
    // The store works without access to them.
    return []
  }
}

/** Runs `open`, and warns if that sets files aside. */
export async function reportingSetAside<T>(directory: string, open: () => Promise<T>): Promise<T> {
  const known = foldersSetAside(directory)
  const opened = await open()
  const folder = foldersSetAside(directory).find((one) => !known.includes(one))
  if (folder !== undefined) {
    warn(
      'TETRALOG_FILES_SET_ASIDE',
      `Log files that do not belong to the store's log were moved to ${folder}. If a backup was copied over the store, they have its newer events. To keep them, move that folder out of the store now, because a compaction may delete it.`,
    )
  }
  return opened
}
