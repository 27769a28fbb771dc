// Store.open(). This folder is the only place that assembles a store. The parts, which parts.ts lists, are written
// against a `StoreContext`, and do not know where the writer runs. The modules here build that context for each mode:
// embedded.ts when this thread is the writer, shared/ when several processes share a directory, connected.ts for a
// server, and node.ts for a cluster node.
//
// This module supplies the directory and the vault if the program has left them out, and path.ts opens the files.

import { journalError, missingStore } from '../cluster/errors.js'
import { CLUSTER_STATS } from '../cluster/interface/calls.js'
import { defaultVault } from '../cluster/interface/default-vault.js'
import { homeOf } from '../cluster/interface/journal-home.js'
import type { NodeSettings } from '../cluster/interface/node-settings.js'
import { isTemporaryCopy } from '../cluster/interface/node-settings.js'
import { closeStore } from '../core/close.js'
import type { StoreContext } from '../core/context.js'
import { isRecord } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import { directoryOf } from '../files/directory.js'
import { openWithKeys } from '../integrity/protect.js'
import type { StoreOptions } from '../types/index.js'
import {
  followsDefaultVault,
  needsDefaultVault,
  noteVault,
  openDefaultVault,
  vaultOpener,
} from './default-vault.js'
import { type ContextOf, checkBeforeVault, openEncrypting } from './encryption.js'
import { withHome } from './from-base.js'
import { type OpenOptions, storeOptions } from './options.js'
import { openPath } from './path.js'
import { admitted } from './schema-checks.js'
import { makeTemporaryDirectory } from './temporary.js'

type Options = StoreOptions<unknown> | undefined

/** Takes the arguments of `Store.open()`. */
export async function openStore(
  first: unknown,
  second: Options,
  contextOf: ContextOf,
): Promise<StoreContext> {
  if (!isRecord(first) || !('journal' in first) || second !== undefined) {
    const directory = directoryOf(first)
    return admitted(openIn(directory, storeOptions(second), contextOf), second)
  }
  const given = first as Options
  return admitted(openWithoutDirectory(storeOptions(given), contextOf), given)
}

export async function openWithoutDirectory(
  options: OpenOptions,
  contextOf: ContextOf,
): Promise<StoreContext> {
  const { node, bucket, create } = options
  if (node === undefined || homeOf(node.journal) === undefined)
    throw invalidArgument(
      'path',
      "can be left out only with postgresJournal(), whose database holds the whole store: write Store.open('./data', { journal })",
    )
  if (bucket !== undefined)
    throw invalidArgument(
      'options.bucket',
      'needs a directory. Without one, the database holds the whole store: back up the database instead',
    )
  if (!create)
    await withHome(options, async ({ journal }) => {
      if ((await journal.last()) === 0) throw missingStore(journal)
    })
  const temporary: NodeSettings = { ...node, isTemporary: true }
  const directory = await makeTemporaryDirectory()
  try {
    const own = { ...options, create: true, node: temporary }
    const store = await openIn(directory.path, own, contextOf)
    isTemporaryCopy.set(store, true)
    store.shutdown.afterwards.push(directory.remove)
    await refuseStoppedNode(store)
    await directory.listKeptCopies(store)
    return store
  } catch (error) {
    await directory.remove()
    await Promise.try(() => node.journal.close()).catch(() => {})
    throw error
  }
}

/** An existing directory opens for reading even if it cannot follow its journal. A new copy has nothing of its own to offer. */
async function refuseStoppedNode(store: StoreContext): Promise<void> {
  const { problem } = (await store.writer.call(CLUSTER_STATS, undefined)) ?? {}
  if (problem === undefined || problem.reason === 'away' || problem.reason === 'local') return
  await closeStore(store).catch(() => {})
  throw journalError(problem.reason, problem.message)
}

async function openIn(
  directory: string,
  options: OpenOptions,
  contextOf: ContextOf,
): Promise<StoreContext> {
  const openFiles = (checked: OpenOptions) =>
    openWithKeys(directory, checked, (keyed) => openPath(directory, keyed))
  const isDefault = needsDefaultVault(directory, options)
  const { encryption, ...withoutKeys } = options
  const checked = isDefault ? await checkBeforeVault(directory, options) : undefined
  // The default vault comes second, because only the store can tell whether it may be created.
  const store = await (isDefault
    ? openFiles(withoutKeys)
    : openEncrypting(directory, options, contextOf, openFiles))
  try {
    if (isDefault || followsDefaultVault(directory, options)) {
      const vault = await openDefaultVault(store, options)
      defaultVault.set(store, vault)
      store.shutdown.afterwards.push(() => closeStore(vault))
      const withVault = { ...options, encryption: { ...checked, vault } }
      if (isDefault)
        await openEncrypting(
          directory,
          withVault,
          () => vault,
          async () => store,
        )
    }
    if (options.node && encryption) await noteVault(store, isDefault)
  } catch (error) {
    if (!store.session.closed) await closeStore(store).catch(() => {})
    throw error
  }
  const { node } = options
  const home = node && homeOf(node.journal)
  if (home)
    vaultOpener.set(store, () => {
      const own = { ...node, journal: home.vault(), link: undefined, isCommand: true }
      return openWithoutDirectory(
        { ...storeOptions({ create: false, journal: own.journal }), node: own },
        contextOf,
      )
    })
  return store
}
