// Writer calls that report their progress.

import type { Progress } from '../../types/index.js'
import { offAbort, onAbort } from '../loop/abort.js'
import type { Call } from './writer.js'

/** Runs a call that reports progress. The call is stopped if the signal is aborted or the listener throws. */
export async function withProgress<T>(
  signal: AbortSignal | undefined,
  onProgress: ((progress: Progress) => void) | undefined,
  work: (call: Call<Progress>) => Promise<T>,
): Promise<T> {
  signal?.throwIfAborted()
  const stop = new AbortController()
  const abort = (): void => stop.abort(signal?.reason)
  const ask = (progress: Progress): void => {
    try {
      if (!stop.signal.aborted) onProgress?.(progress)
    } catch (error) {
      stop.abort(error)
    }
  }
  onAbort(signal, abort)
  try {
    const result = await work({ signal: stop.signal, ask })
    stop.signal.throwIfAborted()
    return result
  } finally {
    offAbort(signal, abort)
  }
}

/** Sends progress from a handler to its caller. Errors are ignored, because the caller may have disconnected. */
export function reportProgress(call: Call<Progress>, progress: Progress): void {
  Promise.resolve(call.ask?.(progress)).catch(() => {})
}
