// The first connection to the writer of a shared directory.
import type { Watching } from '../arguments/store-options.js'
import type { NativeOptions } from '../engine/binding.js'
import { offAbort, onAbort } from '../loop/abort.js'
import { clearInterval, now, setInterval } from '../platform.js'
import { fromData } from './errors.js'
import { Link } from './link.js'
import { LocalDialer, PATIENCE_MS } from './local-dialer.js'

/** A lock whose holder does not share the directory counts after this long. A writer that does needs a moment to say so. */
const PLAIN_MS = 2000
/** Another process that recovers the store is waited for this long, unless lockTimeoutMs is set. */
const OPENING_MS = 600_000
const LOOK_MS = 50

/** Joins the writer of a directory, which may be a new thread of this process. With `joinsAny` also one that does not share it. */
export async function joinDirectory(
  directory: string,
  options: NativeOptions,
  { signal, onProgress, lockTimeoutMs }: Partial<Watching>,
  joinsAny: boolean,
): Promise<Link> {
  signal?.throwIfAborted()
  const patienceMs = lockTimeoutMs || PATIENCE_MS
  const dialer = new LocalDialer(directory, options, patienceMs, joinsAny)
  const stop = new AbortController()
  const abort = (): void => stop.abort(signal?.reason)
  dialer.onProgress = (progress) => {
    try {
      onProgress?.(progress)
    } catch (error) {
      stop.abort(error)
    }
  }
  const beganAt = now()
  let lockedAt: number | undefined
  // This keeps the process alive too.
  const timer = setInterval(() => {
    const { found, locked, hasLock } = dialer
    // The recovery of a store takes as long as it takes.
    if (hasLock || (locked === undefined && found === undefined)) return
    if (locked !== undefined) lockedAt ??= now()
    const isShared = found?.isShared === true
    const isOpening = found?.isOpening && found.pid === locked?.pid
    if (isOpening && lockTimeoutMs === undefined && now() - beganAt < OPENING_MS) return
    const isOver =
      isShared || lockedAt === undefined
        ? now() - beganAt >= Math.max(patienceMs, PLAIN_MS)
        : now() - lockedAt >= Math.max(lockTimeoutMs ?? 0, PLAIN_MS)
    if (isOver) stop.abort(fromData(dialer.silence()))
  }, LOOK_MS)
  onAbort(signal, abort)
  try {
    return new Link(dialer, await dialer.dial(stop.signal))
  } catch (error) {
    await dialer.close().catch(() => {})
    throw error
  } finally {
    dialer.onProgress = undefined
    clearInterval(timer)
    offAbort(signal, abort)
  }
}
