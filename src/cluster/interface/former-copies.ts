// The folders in which a node keeps its former copy of the store, after replacing it from the journal's database. They
// are hidden, so that the directory counts as empty meanwhile.

import { readdir } from 'node:fs/promises'
import { fromSystem } from '../../core/errors/errors.js'
import type { Problem } from '../../types/index.js'

/** The beginnings of their names. A copy is deleted or set aside once it has been compared with the new one. */
export const FORMER_COPY = {
  uncompared: '.replaced-',
  setAside: '.set-aside-',
  obsolete: '.obsolete-',
} as const

/** Marks a temporary directory that has writes which the database has lost, so that it is not deleted. It has the store's id. */
export const AHEAD_FILE = '.ahead'

export async function formerCopiesIn(
  directory: string,
  prefixes: readonly string[] = Object.values(FORMER_COPY),
): Promise<string[]> {
  const names = await readdir(directory).catch((error) =>
    Promise.reject(fromSystem(directory, error)),
  )
  return names.filter((name) => prefixes.some((prefix) => name.startsWith(prefix))).sort()
}

export const setAsideProblem = (folder: string): Problem => ({
  code: 'COPY_SET_ASIDE',
  message: `The copy of the store in ${folder} was set aside, because it may have acknowledged writes that the database has lost, as after a restore or a failover. They are not put back, because rows that were committed with them are gone. Save what you need with 'tetralog export', and then delete that folder.`,
})
