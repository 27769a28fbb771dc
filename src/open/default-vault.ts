// The vault of a store whose program names none. It is a node of the journal `NAME/vault` in the same database, and its
// files are in a hidden folder of the store's directory.

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { isRecord } from '../base/describe.js'
import { invalidArgument } from '../base/errors.js'
import { homeOf } from '../base/journal-home.js'
import { TIMEOUTS } from '../base/timeouts.js'
import { DEFAULT_VAULT, NOTE_DEFAULT_VAULT } from '../cluster/calls.js'
import { Members } from '../cluster/members.js'
import { backUp } from '../features/transfer/backup.js'
import type { CheckedBackup } from '../features/transfer/options.js'
import { closeStore } from '../log/close.js'
import type { StoreContext } from '../log/context.js'
import type { Backup } from '../types/index.js'
import { type OpenOptions, storeOptions } from './options.js'
import { openPath } from './path.js'

export const VAULT_FOLDER = '.vault'

/** Opens the default vault if the options need one. A backup, or a node that has left its cluster, has it without a journal. */
export async function openDefaultVault(
  directory: string,
  { encryption, node, bucket, create, readOnly, shared, lockTimeoutMs, signal }: OpenOptions,
): Promise<StoreContext | undefined> {
  if (!isRecord(encryption) || Reflect.get(encryption, 'vault') !== undefined) return undefined
  const path = join(directory, VAULT_FOLDER)
  const home = node && homeOf(node.journal)
  if (node === undefined ? !existsSync(path) : home === undefined) return undefined
  if (bucket !== undefined) {
    const vault = node
      ? "Store.open('./vault', { journal: postgresJournal({ connectionString, name: 'NAME/vault' }), bucket })"
      : `Store.open('${path}', { bucket })`
    throw invalidArgument(
      'options.encryption.vault',
      `is needed with a bucket, which would not get the default vault. Open that with a prefix of its own, as in ${vault}`,
    )
  }
  const mayCreate = node !== undefined && (create || existsSync(join(directory, 'MANIFEST')))
  const given = { create: mayCreate, readOnly, shared, lockTimeoutMs, signal }
  const journal = home?.vault()
  const options = storeOptions({
    ...given,
    journal,
    journalTimeoutMs: node?.timeoutMs,
    reads: node?.reads,
  })
  const isTemporary = node?.isTemporary
  return await openPath(path, {
    ...options,
    ...(options.node && { node: { ...options.node, isTemporary } }),
  })
}

/** Records which vault a node's program uses, so that processes without the keys know what a backup needs. */
export async function noteVault(
  { state, writer }: StoreContext,
  isDefault: boolean,
): Promise<void> {
  const wasDefault = (await state.get('node', DEFAULT_VAULT)) !== undefined
  if (wasDefault !== isDefault) await writer.call(NOTE_DEFAULT_VAULT, isDefault)
}

async function lastReportIn({ state }: StoreContext): Promise<number> {
  const members = new Members(state, '', undefined)
  await members.load()
  return Math.max(0, ...members.list().map(({ reportedAt }) => reportedAt))
}

/**
 * Runs `work` on the default vault in a store's directory, if the store uses one. Throws if that vault is missing or
 * outdated, because a copy of the store alone could never be decrypted. `call` is the name for that error.
 */
export async function withDefaultVault<T>(
  store: StoreContext,
  call: string,
  work: (vault: StoreContext) => Promise<T>,
): Promise<T | undefined> {
  const { path, session, state, defaultVault } = store
  if (defaultVault !== undefined) return await work(defaultVault)
  if (path === undefined || session.keys !== undefined) return undefined
  // A state log that cannot be read is reported by the call itself.
  if ((await state.get('node', DEFAULT_VAULT).catch(() => undefined)) === undefined)
    return undefined
  const refusal = () =>
    invalidArgument(
      call,
      "needs the store's vault, which is in the journal's database. This copy lacks it, because its node was last opened without encryption: use a node that has that option, or the database's URL",
    )
  const folder = join(path, VAULT_FOLDER)
  if (!store.openDefaultVault && !existsSync(folder)) throw refusal()
  const vault = await (store.openDefaultVault?.() ??
    openPath(folder, storeOptions({ readOnly: true })))
  try {
    const lagMs = (await lastReportIn(store)) - (await lastReportIn(vault))
    if (vault.info.readOnly && lagMs > TIMEOUTS.nodeAway) throw refusal()
    return await work(vault)
  } finally {
    await closeStore(vault)
  }
}

/** The vault is copied second, so that it has the key of every event in the backup. */
export async function backUpWithVault(
  store: StoreContext,
  target: string,
  options: CheckedBackup,
): Promise<Backup> {
  const withVault = await withDefaultVault(store, 'backup()', async (vault) => {
    const backup = await backUp(store, target, options)
    if (!vault.info.readOnly && vault.session.health.problem === undefined)
      await vault.session.catchUp?.().catch(() => {})
    await backUp(vault, join(target, VAULT_FOLDER), { ...options, onProgress: undefined })
    return backup
  })
  return withVault ?? (await backUp(store, target, options))
}
