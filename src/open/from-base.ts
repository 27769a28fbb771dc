// Fills the empty directory of a node from the base in its journal's database.

import { downloadBase, PieceError, readBase } from '../cluster/base.js'
import { retryWhileUnavailable } from '../cluster/bootstrap.js'
import type { KeyedJournal } from '../cluster/chain.js'
import { incompleteDatabase } from '../cluster/errors.js'
import type { JournalHome } from '../cluster/interface/journal-home.js'
import type { NodeSettings } from '../cluster/interface/node-settings.js'
import { itemKeysOf } from '../cluster/item-macs.js'
import { startingPointOf } from '../cluster/starting-point.js'
import { TimeoutJournal } from '../cluster/timeout-journal.js'
import { fromSystem } from '../core/errors/errors.js'
import { offAbort, onAbort } from '../core/loop/abort.js'
import type { OpenOptions } from './options.js'
import { fillForOpening, fillVacant, install, isVacant, newStage } from './staging.js'

/** Runs `work` on a node's journal, and repeats it during an outage. If it fails, the journal is closed. */
export async function withHome<T>(
  { node, integrity, signal }: OpenOptions,
  work: (keyed: KeyedJournal, home: JournalHome) => Promise<T>,
): Promise<T> {
  const { journal: given, timeoutMs } = node as NodeSettings
  const journal = new TimeoutJournal(given, timeoutMs)
  const keyed = { journal, keys: itemKeysOf(integrity) }
  const abort = (): void => void journal.close()
  onAbort(signal, abort)
  try {
    const home = journal.home as JournalHome
    return await retryWhileUnavailable(timeoutMs, signal, () => work(keyed, home))
  } catch (error) {
    await journal.close()
    throw error
  } finally {
    offAbort(signal, abort)
  }
}

/** Does nothing if the directory has a store, or if the node will replay the journal or clone a peer instead. */
export async function fillFromBase(path: string, options: OpenOptions): Promise<void> {
  if (!options.create || !(await isVacant(path))) return
  await withHome(options, async (keyed, home) => {
    for (;;) {
      const { list, base } = await readBase(keyed.journal, home)
      const problem = await tryToFill(path, options, keyed, home, base)
      if (problem === undefined) return
      // A node may have replaced the base, and pruned the journal, since it was read.
      if (Buffer.compare(await home.list(), list) !== 0) continue
      if (options.node?.link === undefined) throw incompleteDatabase(keyed.journal, problem)
      return
    }
  }).catch((error: unknown) => Promise.reject(fromSystem(path, error)))
}

/** Returns why the database cannot fill the directory. */
async function tryToFill(
  path: string,
  options: OpenOptions,
  keyed: KeyedJournal,
  home: JournalHome,
  listed: Awaited<ReturnType<typeof readBase>>['base'],
): Promise<string | undefined> {
  // This comes first, because another empty node may start the journal at any moment.
  if ((await keyed.journal.last()) === 0) return undefined
  const start = await startingPointOf(keyed, home, listed)
  if (start === undefined) return 'it has neither the whole history nor a complete base'
  const { base } = start
  if (base === undefined) return undefined
  const download = async (): Promise<void> => {
    const stage = await newStage(path)
    // Each piece has its own timeout, so that a long download survives a dropped connection.
    const { timeoutMs } = options.node as NodeSettings
    const piece = (key: string) =>
      retryWhileUnavailable(timeoutMs, options.signal, () => home.piece(key))
    await downloadBase({ piece }, base, stage, (bytes, share) => {
      options.signal?.throwIfAborted()
      options.onProgress?.({ events: 0, bytes, share })
    })
    await install(stage, path)
  }
  try {
    await fillForOpening(path, options, () => fillVacant(path, 'use an empty directory', download))
    return undefined
  } catch (error) {
    if (error instanceof PieceError) return `in its base ${error.message}`
    throw error
  }
}
