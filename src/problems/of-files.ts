// The problems that a store's directory shows: files that every user can read, and copies that a node has set aside.

import { realpath, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { FORMER_COPY, formerCopiesIn, setAsideProblem } from '../cluster/interface/former-copies.js'
import { platform } from '../core/loop/platform.js'
import type { Problem } from '../types/index.js'

const [OTHERS_READ, OTHERS_ENTER] = [0o004, 0o001]

export async function exposedFilesOf(directory: string | undefined): Promise<Problem[]> {
  if (directory === undefined || platform === 'win32') return []
  // Files that cannot be examined are reported as WRITER_FAILING.
  if (!(await isExposed(directory).catch(() => false))) return []
  const message = `Every user of the machine can read the store's files. Run 'chmod -R o= ${directory}', and likewise for its backups. To keep its group out too, write go= instead.`
  return [{ code: 'FILES_EXPOSED', message }]
}

/** All files of a store have the mode of its manifest. One closed folder above them protects them all. */
async function isExposed(directory: string): Promise<boolean> {
  const allows = async (path: string, bit: number) => ((await stat(path)).mode & bit) !== 0
  if (!(await allows(join(directory, 'MANIFEST'), OTHERS_READ))) return false
  for (let path = await realpath(directory); path !== dirname(path); path = dirname(path)) {
    if (!(await allows(path, OTHERS_ENTER))) return false
  }
  return true
}

export async function setAsideCopiesIn(directory: string | undefined): Promise<Problem[]> {
  if (directory === undefined) return []
  const names = await formerCopiesIn(directory, [FORMER_COPY.setAside]).catch(() => [])
  return names.map((name) => setAsideProblem(join(directory, name)))
}
