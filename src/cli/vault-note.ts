// Reminds operators that the files of a store are not enough to read its encrypted events.

import { usesDefaultVault } from '../open/default-vault.js'
import { newestEnvelopeBound } from '../personal/declaring/envelope-bound.js'
import { contextOf, type Store } from '../store.js'

const ADVICE =
  'They cannot be read without the vault and the master keys, which the store does not contain. Back up the vault after the store, to a separate place, and keep a copy of the master keys.'

/**
 * Returns the note for a store that has encrypted events, or for one entity that has. Call it after a backup or a verification,
 * because the engine then knows the answer without reading the log again.
 */
export async function vaultNote(store: Store, entity?: string): Promise<string | undefined> {
  // A backup takes the default vault along.
  if (await usesDefaultVault(contextOf(store, 'verify'))) return undefined
  if (entity !== undefined) {
    for await (const { subject } of store.stream(entity))
      if (subject !== undefined) return `The entity has encrypted events. ${ADVICE}`
    return undefined
  }
  const bound = await newestEnvelopeBound(contextOf(store, 'verify'))
  if (bound === undefined)
    return `This server cannot tell whether the store has encrypted events. ${ADVICE}`
  return bound < 0 ? undefined : `The store has encrypted events. ${ADVICE}`
}
