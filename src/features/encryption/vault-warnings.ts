// Warns of uses of a vault that succeed, but lose data or leave it readable. No message quotes a subject.

import { realpathSync } from 'node:fs'
import { sep } from 'node:path'
import process from 'node:process'
import { ERASURE_TAG } from '../../base/index-tags.js'
import { getBuiltinModule } from '../../base/platform.js'
import { isFirstWarningOf, warn } from '../../base/warnings.js'
import type { StoreContext } from '../../log/context.js'
import type { VaultGate } from './gate.js'

const ADDRESS = /[^\s@]@[\w.-]+\.[a-z]{2,}\b/i

export function warnIfInMemory(store: StoreContext, vault: StoreContext): void {
  if (vault.path !== undefined || vault.session.isRemote) return
  if (store.info.readOnly || isTemporary(store)) return
  warn(
    'TETRALOG_VAULT',
    `The store is on ${store.session.isRemote ? 'a server' : 'disk'}, but its vault is in memory, so nothing that it encrypts can be read after this process ends. Open the vault with Store.open().`,
  )
}

/**
 * Whether a store seems to belong to a test, for which a vault in memory is fine. A client cannot see where its
 * server's files are, so it checks `NODE_ENV` instead.
 */
function isTemporary({ path, session }: StoreContext): boolean {
  try {
    if (session.isRemote) return process.env.NODE_ENV !== 'production'
    if (path === undefined) return true
    return realpathSync
      .native(path)
      .startsWith(realpathSync.native(getBuiltinModule('node:os').tmpdir()) + sep)
  } catch {
    // There is no such folder, or the runtime denies access to it or to the environment.
    return false
  }
}

export function warnIfAddress(gate: VaultGate, subject: string): void {
  if (!ADDRESS.test(subject) || !isFirstWarningOf(gate, 'address')) return
  warn(
    'TETRALOG_SUBJECT',
    'The subject of an encrypted event looks like an e-mail address. Subjects are not encrypted, and stay in the store and the vault after an erasure. Use an opaque id instead.',
  )
}

export function warnOfOlderVault(): void {
  warn(
    'TETRALOG_VAULT',
    `acceptVault() has accepted an older copy of the vault, so anybody who was erased after that copy was made is readable again. Erase them again. The events that erase() has appended have the tag '${ERASURE_TAG}'.`,
  )
}
