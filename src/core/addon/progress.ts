// Progress reports, cancellation and waiting for the lock, for long operations such as opening or repairing a store.

import type { OpenProgress } from '../../types/index.js'
import { fromNative, type TetralogError } from '../errors/errors.js'
import { offAbort, onAbort } from '../loop/abort.js'
import { clearInterval, now, parseJson, setInterval, wait } from '../loop/platform.js'
import { NativeOpening } from './binding.js'

/** The options with which a caller follows and aborts a long operation. */
export interface ProgressOptions {
  readonly signal: AbortSignal | undefined
  readonly onProgress: ((progress: OpenProgress) => void) | undefined
  /** How long to wait for another writer to close the store; 0 if left out. */
  readonly lockTimeoutMs?: number
}

const REPORT_MS = 100
/** The pause between attempts to open a store that another writer has locked. */
const LOCK_POLL_MS = 20

/**
 * Runs a long operation of the engine, and reports its progress every 100 ms. An abort, or an error thrown by the
 * listener, cancels it. If the operation completes anyway, `discard` gets its result to clean up.
 */
export async function runWithProgress<T>(
  { signal, onProgress, lockTimeoutMs = 0 }: ProgressOptions,
  open: (opening: NativeOpening) => Promise<T>,
  discard: (opened: T) => Promise<void>,
): Promise<T> {
  if (signal?.aborted) throw signal.reason
  const opening = new NativeOpening()
  let failure: { readonly reason: unknown } | undefined
  const fail = (reason: unknown): void => {
    failure ??= { reason }
    opening.cancel()
  }
  const abort = (): void => fail(signal?.reason)
  const report = (isOpen: boolean): void => {
    try {
      const progress = parseJson(opening.progress() ?? 'null') as OpenProgress | null
      if (progress === null || progress.bytes === 0) return
      onProgress?.(isOpen ? { ...progress, share: 1 } : progress)
    } catch (error) {
      fail(error)
    }
  }
  // Polls instead of blocking a thread, because the other writer may be in this process and need that thread to close.
  const lockTimeout = now() + lockTimeoutMs
  const openUnlocked = async (): Promise<T> => {
    for (;;) {
      try {
        return await open(opening)
      } catch (error) {
        const { code } = fromNative(error) as Partial<TetralogError>
        const left = lockTimeout - now()
        if (code !== 'ERR_LOCKED' || left <= 0) throw error
        await wait(Math.min(left, LOCK_POLL_MS))
      }
      if (failure !== undefined) throw failure.reason
    }
  }
  const timer = onProgress === undefined ? undefined : setInterval(report, REPORT_MS, false)
  onAbort(signal, abort)
  try {
    const opened = await openUnlocked()
    if (failure === undefined && onProgress !== undefined) report(true)
    if (failure === undefined) return opened
    await discard(opened)
  } catch (error) {
    if (failure === undefined) throw fromNative(error)
  } finally {
    clearInterval(timer)
    offAbort(signal, abort)
  }
  throw failure?.reason
}
