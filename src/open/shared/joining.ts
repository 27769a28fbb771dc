// The first connection to the writer of a shared directory.

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { fromData } from '../../base/error-data.js'
import { offAbort, onAbort } from '../../base/loop/abort.js'
import { KeepAlive } from '../../base/loop/alive.js'
import { now, wait } from '../../base/platform.js'
import type { ProgressOptions } from '../../native/progress.js'
import { RpcClient } from '../../rpc/client.js'
import { LocalDialer, TIMEOUT_MS, type WritingOptions } from './dialer.js'

/** The least time for which a writer that does not share the directory is waited for. */
const PLAIN_MS = 2000
/** The same for one that has not said whether it does, which takes a moment. */
const UNKNOWN_MS = 5000
/** Another process that recovers the store is waited for this long, unless lockTimeoutMs is set. */
const OPENING_MS = 600_000
const POLL_MS = 50

/** Joins the writer of a directory, which may be a new thread of this process. With `joinsAny` also one that does not share it. */
export async function joinDirectory(
  directory: string,
  options: WritingOptions,
  { signal, onProgress, lockTimeoutMs }: Partial<ProgressOptions>,
  joinsAny: boolean,
): Promise<RpcClient> {
  signal?.throwIfAborted()
  const timeoutMs = lockTimeoutMs || TIMEOUT_MS
  const dialer = new LocalDialer(directory, options, timeoutMs, joinsAny)
  const stop = new AbortController()
  const abort = (): void => stop.abort(signal?.reason)
  dialer.onProgress = (progress) => {
    try {
      onProgress?.(progress)
    } catch (error) {
      stop.abort(error)
    }
  }
  let isOver = false
  // Nothing else does while the dialer pauses, also after it was asked to give up.
  const alive = new KeepAlive()
  alive.set(true)
  void (async () => {
    const hasWaitedEnough = timeoutCheck(dialer, directory, lockTimeoutMs, joinsAny)
    while (!isOver && !hasWaitedEnough()) await wait(POLL_MS)
    if (!isOver) stop.abort(fromData(dialer.silence()))
  })()
  onAbort(signal, abort)
  try {
    return new RpcClient(dialer, await dialer.dial(stop.signal))
  } catch (error) {
    await dialer.close().catch(() => {})
    throw error
  } finally {
    dialer.onProgress = undefined
    isOver = true
    alive.set(false)
    offAbort(signal, abort)
  }
}

/** Returns the function that decides whether opening has timed out. */
function timeoutCheck(
  dialer: LocalDialer,
  directory: string,
  lockTimeoutMs: number | undefined,
  joinsAny: boolean,
): () => boolean {
  const beganAt = now()
  let waitsSince = beganAt
  let lockedAt: number | undefined
  return () => {
    const { found, locked, hasLock, timeoutMs } = dialer
    // The recovery of a store takes as long as it takes.
    if (hasLock || (locked === undefined && found === undefined)) return false
    // The `LINK` of an earlier writer says nothing of this one.
    const rpc = locked?.pid === undefined || locked.pid === found?.pid ? found : undefined
    if (locked === undefined || rpc?.isShared || !existsSync(join(directory, 'MANIFEST'))) {
      lockedAt = undefined
      const isOpening = rpc?.isOpening && locked !== undefined && lockTimeoutMs === undefined
      if (isOpening && now() - beganAt < OPENING_MS) waitsSince = now()
      return now() - waitsSince >= Math.max(timeoutMs, PLAIN_MS)
    }
    lockedAt ??= now()
    const leastMs = rpc === undefined && !joinsAny ? UNKNOWN_MS : PLAIN_MS
    return now() - lockedAt >= Math.max(lockTimeoutMs ?? 0, leastMs)
  }
}
