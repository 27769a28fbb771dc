// The vault of a store whose program names none. It is a node of the journal `NAME/vault` in the same database, and its
// files are in a hidden folder of the store's directory.

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { DEFAULT_VAULT, NOTE_DEFAULT_VAULT } from '../cluster/calls.js'
import { defaultVault } from '../cluster/interface/default-vault.js'
import { homeOf } from '../cluster/interface/journal-home.js'
import { Members } from '../cluster/members.js'
import { closeStore } from '../core/close.js'
import type { StoreContext } from '../core/context.js'
import { perStore } from '../core/context.js'
import { isRecord } from '../core/errors/describe.js'
import { invalidArgument, keyError } from '../core/errors/errors.js'
import { TIMEOUTS } from '../core/loop/timeouts.js'
import { dataKeys } from '../personal/hook.js'
import { READ_BINDING } from '../personal/vault/calls.js'
import { backUp } from '../transfer/backup.js'
import type { CheckedBackup } from '../transfer/options.js'
import type { Backup } from '../types/index.js'
import { withHome } from './from-base.js'
import { type OpenOptions, storeOptions } from './options.js'
import { openPath } from './path.js'

export const VAULT_FOLDER = '.vault'
const VAULT_IS_ELSEWHERE =
  "The store already has a vault, but the database has none for it. Pass that vault as encryption.vault, or move it into the database: open its directory once with postgresJournal() and the name 'NAME/vault'."

/** Whether the program has encryption, and relies on the default vault. Without a journal, only a directory can have one. */
export function needsDefaultVault(
  directory: string,
  { encryption, node, bucket }: OpenOptions,
): boolean {
  if (!isRecord(encryption) || Reflect.get(encryption, 'vault') !== undefined) return false
  const path = join(directory, VAULT_FOLDER)
  if (node === undefined ? !existsSync(path) : homeOf(node.journal) === undefined) return false
  if (bucket === undefined) return true
  const vault = node
    ? "Store.open('./vault', { journal: postgresJournal({ connectionString, name: 'NAME/vault' }), bucket })"
    : `Store.open('${path}', { bucket })`
  throw invalidArgument(
    'options.encryption.vault',
    `is needed with a bucket, which would not get the default vault. Open that with a prefix of its own, as in ${vault}`,
  )
}

/** A node without keys follows the vault that its directory has, so that this reaches the database, and loses erased keys. */
export const followsDefaultVault = (
  directory: string,
  { encryption, node }: OpenOptions,
): boolean =>
  encryption === undefined &&
  node !== undefined &&
  homeOf(node.journal) !== undefined &&
  existsSync(join(directory, VAULT_FOLDER))

/** Opens the default vault of an open store. It is created only if the store has never used another. */
export async function openDefaultVault(
  store: StoreContext,
  { node, readOnly, shared, lockTimeoutMs, signal }: OpenOptions,
): Promise<StoreContext> {
  const path = join(store.path as string, VAULT_FOLDER)
  const home = node && homeOf(node.journal)
  const given = { create: node !== undefined, readOnly, shared, lockTimeoutMs, signal }
  const journal = home?.vault()
  const options = storeOptions({
    ...given,
    journal,
    journalTimeoutMs: node?.timeoutMs,
    reads: node?.reads,
  })
  // The binding is read first, because another node may create the vault and bind it at any moment.
  if (home && !existsSync(path) && (await store.writer.call(READ_BINDING, '')) !== undefined)
    await withHome(options, async ({ journal }) => {
      if ((await journal.last()) === 0) throw keyError('vault', VAULT_IS_ELSEWHERE)
    })
  const isTemporary = node?.isTemporary
  return await openPath(path, {
    ...options,
    ...(options.node && { node: { ...options.node, isTemporary } }),
  })
}

/** Records which vault a node's program uses, so that processes without the keys know what a backup needs. */
export async function noteVault(store: StoreContext, isDefault: boolean): Promise<void> {
  if ((await usesDefaultVault(store)) !== isDefault)
    await store.writer.call(NOTE_DEFAULT_VAULT, isDefault)
}

/** A state log that cannot be read is reported by the caller's own work. */
export const usesDefaultVault = async ({ state }: StoreContext): Promise<boolean> =>
  (await state.get('node', DEFAULT_VAULT).catch(() => undefined)) !== undefined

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
  const { path, session } = store
  const own = defaultVault(store)
  if (own !== undefined) return await work(own)
  if (path === undefined || dataKeys(session) !== undefined) return undefined
  if (!(await usesDefaultVault(store))) return undefined
  const refusal = () =>
    invalidArgument(
      call,
      "needs the store's vault, which is in the journal's database. This copy lacks it, because its node was last opened without encryption: use a node that has that option, or the database's URL",
    )
  const folder = join(path, VAULT_FOLDER)
  if (!vaultOpener(store) && !existsSync(folder)) throw refusal()
  const vault = await (vaultOpener(store)?.() ?? openPath(folder, storeOptions({ readOnly: true })))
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

/** Opens the default vault in the journal's database, for a node that has no keys. */
export const vaultOpener = perStore<() => Promise<StoreContext>>()
