// The thread that competes for the lock of a shared directory, and becomes the writer for all processes if it wins.
// Several processes start one at the same time, so it loads little code until it has the lock.

import { workerData } from 'node:worker_threads'
import { openFiles } from '../../bucket/store/cold.js'
import { journalFromProxy } from '../../cluster/journal-proxy.js'
import type { NativeStore } from '../../core/addon/binding.js'
import { runWithProgress } from '../../core/addon/progress.js'
import { toData } from '../../core/errors/error-data.js'
import { hasCode } from '../../core/errors/errors.js'
import { wait } from '../../core/loop/platform.js'
import { commitLoneAppends } from '../../remote/lone-appends.js'
import { announceOpening } from '../../remote/shared/discovery-file.js'
import type { WriterMessage, WriterThreadData } from '../../remote/shared/writing-options.js'
import { end, endRequested, parent, quickCommitMs } from '../../threads/parent-thread.js'
import type { OpenProgress } from '../../types/index.js'

const TRY_MS = 10
/** `ERR_FORMAT` is reported only after this many attempts, because another process may be creating the store. */
const FORMAT_TRIES = 20

const { directory, options, stopFlag, node: proxied } = workerData as WriterThreadData
const node = proxied && journalFromProxy(proxied)
const post = (message: WriterMessage): void => parent.postMessage(message)

const stop = new AbortController()
void endRequested.then(() => stop.abort())
let announced: Promise<void> | undefined

/** Announces to the parent and to other processes that this thread holds the lock. */
function announce(): Promise<void> {
  if (announced === undefined) post({ is: 'opening' })
  // If `LINK` cannot be written, the listener fails with the same error later.
  announced ??= announceOpening(directory).catch(() => {})
  return announced
}

function open(): Promise<NativeStore> {
  const onProgress = (progress: OpenProgress): void => {
    void announce()
    post({ is: 'progress', progress })
  }
  return runWithProgress(
    { signal: stop.signal, onProgress },
    async (opening) => {
      if (node === undefined) return openFiles(directory, options, opening, () => {})
      const { openNodeEngine } = await import('../node.js')
      return openNodeEngine(directory, options, node, stop.signal, opening, () => {})
    },
    async (native) => void (await native.close()),
  )
}

async function lock(): Promise<NativeStore | undefined> {
  for (let tries = 1; Atomics.load(stopFlag, 0) === 0; tries++) {
    try {
      return await open()
    } catch (error) {
      if (stop.signal.aborted) break
      if (hasCode(error, 'ERR_LOCKED')) post({ is: 'locked', error: toData(error) })
      else if (!hasCode(error, 'ERR_FORMAT') || tries >= FORMAT_TRIES) throw error
    }
    await wait(TRY_MS)
  }
  return undefined
}

async function write(): Promise<WriterMessage> {
  const native = await lock()
  if (native === undefined) return { is: 'ended' }
  try {
    await announce()
    commitLoneAppends(quickCommitMs)
    const { writeForAll } = await import('./writing.js')
    const hasResigned = await writeForAll(
      native,
      directory,
      { ...options, node },
      endRequested,
      stop.signal,
    )
    return { is: hasResigned ? 'resigned' : 'ended' }
  } catch (error) {
    if (stop.signal.aborted && error === stop.signal.reason) return { is: 'ended' }
    throw error
  } finally {
    await native.close()
  }
}

await end(
  await write().catch((error: unknown): WriterMessage => ({ is: 'ended', error: toData(error) })),
)
