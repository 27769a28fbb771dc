// Makes the first connection to the writer of a shared directory, and decides how long to wait for it.

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { ProgressOptions } from '../../core/addon/progress.js'
import { fromData } from '../../core/errors/error-data.js'
import { offAbort, onAbort } from '../../core/loop/abort.js'
import { KeepAlive } from '../../core/loop/alive.js'
import { now, wait } from '../../core/loop/platform.js'
import { RpcClient } from '../rpc/client.js'
import { LocalDialer, TIMEOUT_MS } from './dialer.js'
import type { WritingOptions } from './writing-options.js'

/** The minimum wait for a writer that does not share the directory. */
const UNSHARED_MS = 2000
/** The minimum wait for a writer that has not published its `LINK` yet, and so may or may not share the directory. */
const UNKNOWN_MS = 5000
/** The wait for another process that is recovering the store, unless `lockTimeoutMs` is set. */
const OPENING_MS = 600_000
const POLL_MS = 50

/**
 * Connects to the writer of a directory, which may be a new thread of this process. With `joinsAny`, this also joins a
 * writer that was not opened as shared.
 */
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
  // Nothing else keeps the process alive while the dialer pauses, even after an abort.
  const alive = new KeepAlive()
  alive.set(true)
  void (async () => {
    const hasTimedOut = timeoutCheck(dialer, directory, lockTimeoutMs, joinsAny)
    while (!isOver && !hasTimedOut()) await wait(POLL_MS)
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
    // There is no timeout while this process recovers the store, or before anything is known about a writer.
    if (hasLock || (locked === undefined && found === undefined)) return false
    // Ignore a `LINK` that an earlier writer left behind.
    const writer = locked?.pid === undefined || locked.pid === found?.pid ? found : undefined
    if (locked === undefined || writer?.isShared || !existsSync(join(directory, 'MANIFEST'))) {
      lockedAt = undefined
      const isOpening = writer?.isOpening && locked !== undefined && lockTimeoutMs === undefined
      if (isOpening && now() - beganAt < OPENING_MS) waitsSince = now()
      return now() - waitsSince >= Math.max(timeoutMs, UNSHARED_MS)
    }
    lockedAt ??= now()
    const minMs = writer === undefined && !joinsAny ? UNKNOWN_MS : UNSHARED_MS
    return now() - lockedAt >= Math.max(lockTimeoutMs ?? 0, minMs)
  }
}
