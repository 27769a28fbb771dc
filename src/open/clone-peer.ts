// Clones a peer into the empty directory of a node, when the journal no longer has the whole history.

import { originOf, retryWhileUnavailable } from '../cluster/bootstrap.js'
import type { AppliedIndex, KeyedJournal } from '../cluster/chain.js'
import { cloneSources, hasEntry } from '../cluster/clone-sources.js'
import { isBehind, notCloned } from '../cluster/errors.js'
import { CopyError, fetchCopy } from '../cluster/fetch-copy.js'
import type { PeerAddress } from '../cluster/interface/node-settings.js'
import { itemKeysOf } from '../cluster/item-macs.js'
import { TimeoutJournal } from '../cluster/timeout-journal.js'
import { fromSystem } from '../core/errors/errors.js'
import { clusterChanges } from '../core/health/telemetry.js'
import { offAbort, onAbort } from '../core/loop/abort.js'
import { now, wait } from '../core/loop/platform.js'
import type { ClusterChange, Progress } from '../types/index.js'
import { type CloneSource, cloneInto } from './clone.js'
import type { OpenOptions } from './options.js'
import { fillForOpening, isUnfinishedClone, isVacant } from './staging.js'

/** The pause before all peers are tried again. */
const ROUND_MS = 500
const CREDENTIALS = { token: 'link.token (--node-token)', ca: 'link.ca or NODE_EXTRA_CA_CERTS' }

export async function clonePeerIfNeeded(path: string, options: OpenOptions): Promise<void> {
  const { node, signal } = options
  if (node?.link === undefined || !options.create || !(await isVacant(path))) return
  const { link, timeoutMs } = node
  const journal = new TimeoutJournal(node.journal, timeoutMs)
  const keyed = { journal, keys: itemKeysOf(options.integrity) }
  const fill = async (): Promise<void> => {
    if (!isUnfinishedClone(path) && (await hasWholeHistory(keyed))) return
    await fillForOpening(path, options, () => clonePeer(path, keyed, link, timeoutMs, options))
  }
  const abort = (): void => void journal.close()
  onAbort(signal, abort)
  try {
    await retryWhileUnavailable(timeoutMs, signal, fill)
  } catch (error) {
    await journal.close()
    signal?.throwIfAborted()
    throw error instanceof CopyError ? notCloned(journal, error.message) : fromSystem(path, error)
  } finally {
    offAbort(signal, abort)
  }
}

const hasWholeHistory = (keyed: KeyedJournal): Promise<boolean> =>
  originOf(keyed).then(
    () => true,
    (error: unknown) => (isBehind(error) ? false : Promise.reject(error)),
  )

/** Tries each peer in turn, and starts further rounds until `timeoutMs` has passed. */
async function clonePeer(
  path: string,
  keyed: KeyedJournal,
  link: PeerAddress,
  timeoutMs: number,
  { signal, onProgress, integrity }: OpenOptions,
): Promise<void> {
  const progressOptions = {
    signal,
    onProgress:
      onProgress && ((step: Progress) => onProgress({ ...step, events: step.events ?? 0 })),
  }
  async function* sources(): AsyncGenerator<CloneSource> {
    for (const deadline = now() + timeoutMs; ; await wait(ROUND_MS)) {
      for await (const { node, url } of cloneSources(keyed, link.url)) {
        clusterChanges.publish({ path, change: 'cloning', node } satisfies ClusterChange)
        yield (folder) => fetchCopy({ ...link, url }, folder, progressOptions, CREDENTIALS)
      }
      if (now() >= deadline) return
    }
  }
  // A peer's address may now belong to a different store, so check that the copy belongs to this journal.
  const accept = async (appliedIndex: AppliedIndex): Promise<void> => {
    if (!(await retryWhileUnavailable(timeoutMs, signal, () => hasEntry(keyed, appliedIndex))))
      throw new CopyError("a peer's copy does not continue in this journal")
  }
  await cloneInto(path, sources(), { ...progressOptions, integrity, accept })
}
