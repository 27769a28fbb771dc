// The thread that tries for the lock of a shared directory, and writes for all its processes if it gets it. Several processes
// start one at the same time, so it loads little until it has the lock.

import { workerData } from 'node:worker_threads'
import { type ErrorData, toData } from '../../base/error-data.js'
import { hasCode } from '../../base/errors.js'
import { wait } from '../../base/platform.js'
import { journalFromProxy, type ProxiedSettings } from '../../cluster/journal-proxy.js'
import type { NativeStore } from '../../native/binding.js'
import { watched } from '../../native/progress.js'
import type { OpenProgress } from '../../types/index.js'
import { openFiles } from '../bucket/cold.js'
import { end, parent, toldToEnd } from '../parent-thread.js'
import type { WritingOptions } from './dialer.js'
import { announceOpening } from './discovery-file.js'

export interface Candidacy {
  readonly directory: string
  readonly options: Omit<WritingOptions, 'node'>
  readonly node: ProxiedSettings | undefined
  /** Its only number becomes 1 when the parent has found another writer. */
  readonly isNeedless: Int32Array
}

export type WriterNews =
  | { readonly is: 'locked'; readonly error: ErrorData }
  | { readonly is: 'progress'; readonly progress: OpenProgress }
  | { readonly is: 'opening' | 'resigned' }
  | { readonly is: 'ended'; readonly error?: ErrorData }

const TRY_MS = 10
/** Tries after which a directory is no store. Until then another process may be making one there. */
const FORMAT_TRIES = 20

const { directory, options, isNeedless, node: proxied } = workerData as Candidacy
const node = proxied && journalFromProxy(proxied)
const tell = (news: WriterNews): void => parent.postMessage(news)

const needless = new AbortController()
void toldToEnd.then(() => needless.abort())
let announced: Promise<void> | undefined

/** Says that this thread has the lock. */
function announce(): Promise<void> {
  if (announced === undefined) tell({ is: 'opening' })
  // The listener meets the same error.
  announced ??= announceOpening(directory).catch(() => {})
  return announced
}

function open(): Promise<NativeStore> {
  const onProgress = (progress: OpenProgress): void => {
    void announce()
    tell({ is: 'progress', progress })
  }
  return watched(
    { signal: needless.signal, onProgress },
    async (opening) => {
      if (node === undefined) return openFiles(directory, options, opening, () => {})
      const { openNodeEngine } = await import('../node.js')
      return openNodeEngine(directory, options, node, needless.signal, opening, () => {})
    },
    async (native) => void (await native.close()),
  )
}

async function lock(): Promise<NativeStore | undefined> {
  for (let tries = 1; Atomics.load(isNeedless, 0) === 0; tries++) {
    try {
      return await open()
    } catch (error) {
      if (needless.signal.aborted) break
      if (hasCode(error, 'ERR_LOCKED')) tell({ is: 'locked', error: toData(error) })
      else if (!hasCode(error, 'ERR_FORMAT') || tries >= FORMAT_TRIES) throw error
    }
    await wait(TRY_MS)
  }
  return undefined
}

async function write(): Promise<WriterNews> {
  const native = await lock()
  if (native === undefined) return { is: 'ended' }
  try {
    await announce()
    const { writeForAll } = await import('./writing.js')
    const hasResigned = await writeForAll(
      native,
      directory,
      { ...options, node },
      toldToEnd,
      needless.signal,
    )
    return { is: hasResigned ? 'resigned' : 'ended' }
  } catch (error) {
    if (needless.signal.aborted && error === needless.signal.reason) return { is: 'ended' }
    throw error
  } finally {
    await native.close()
  }
}

end(await write().catch((error: unknown): WriterNews => ({ is: 'ended', error: toData(error) })))
