// The writer's calls for the copies that an erasure cannot find by reading: replaced values in the state log, and files
// that were set aside.

import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { formerCopiesIn } from '../../cluster/interface/former-copies.js'
import { clusterNode } from '../../cluster/interface/node.js'
import type { CallDeclaration } from '../../core/calls/writer.js'
import type { WriterContext } from '../../core/context.js'
import { fromSystem } from '../../core/errors/errors.js'
import { compactFiles } from '../../deletion/compaction/compact-files.js'

/** Rewrites the state log without its replaced and removed values, unless it has none. */
export const PURGE_VALUES: CallDeclaration<undefined, void> = {
  name: 'purgeValues',
  action: 'erase()',
  right: 'append',
  lasts: 'long',
  writes: 'checkpoint',
}

export async function purgeValuesHere(context: WriterContext): Promise<void> {
  const { session, state } = context
  const cluster = clusterNode(context)
  await state.settled()
  await compactFiles(session, 'state', 0)
  await cluster?.purges.request('values')
}

const SET_ASIDE = ['damaged', 'torn']
/** Takes the place of a folder's name for the copies that any node has reported. */
export const ON_A_NODE = 'COPY_SET_ASIDE'

/** Lists the folders in which recovery, a repair or the replacement of a node's copy has kept files. */
export const READ_SET_ASIDE: CallDeclaration<undefined, string[]> = {
  name: 'readSetAside',
  action: 'erase()',
  right: 'read',
}

export async function setAsideHere({ directory, session }: WriterContext): Promise<string[]> {
  if (directory === undefined) return []
  const found = await formerCopiesIn(directory)
  if (session.health.conditions.known().some(({ code }) => code === ON_A_NODE))
    found.push(ON_A_NODE)
  for (const folder of SET_ASIDE) {
    const path = join(directory, folder)
    const names = await readdir(path).catch((error: NodeJS.ErrnoException) =>
      error.code === 'ENOENT' ? [] : Promise.reject(fromSystem(path, error)),
    )
    if (names.length > 0) found.push(folder)
  }
  return found
}
