// store.erase() and store.rewrap(). They change only the vault.

import { describe } from '../../base/describe.js'
import { invalidArgument } from '../../base/errors.js'
import { checkSubject, encryptionMissing } from '../../log/codec/envelope.js'
import type { StoreContext } from '../../log/context.js'
import type { Erased } from '../../types/index.js'
import { KeyCache } from './key-cache.js'
import { ofVault } from './vault.js'

export async function erase(open: StoreContext, given: unknown): Promise<Erased> {
  const subjects = [...new Set(checkSubjects(given))]
  const keys = await inVault(open, 'erase()', async (cache) =>
    subjects.length === 0 ? 0 : cache.vault.erase(subjects, (one) => cache.noteErased(one)),
  )
  return { keys }
}

export function rewrap(open: StoreContext): Promise<void> {
  return inVault(open, 'rewrap()', ({ vault }) => vault.rewrap())
}

function checkSubjects(given: unknown): string[] {
  if (typeof given === 'string') return [checkSubject(given, 'subjects')]
  if (Array.isArray(given))
    return Array.from(given, (one, nth) => checkSubject(one, `subjects[${nth}]`))
  throw invalidArgument('subjects', `must be a string or an array of them, not ${describe(given)}`)
}

/** Runs work after the calls before it. It may take long, so later calls do not wait, but `close()` does. */
async function inVault<T>(
  { session, order }: StoreContext,
  call: string,
  work: (cache: KeyCache) => Promise<T>,
): Promise<T> {
  const { keys } = session
  session.refuseIfClosed()
  if (!(keys instanceof KeyCache)) throw encryptionMissing(call)
  return await order.runBeside('\0vault', () =>
    work(keys).catch((error: unknown) => {
      throw ofVault(error, call)
    }),
  )
}
