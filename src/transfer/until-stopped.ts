// Stops an export or import when it is aborted or the store closes, even while the caller's stream is stalled.

import type { StoreContext } from '../core/context.js'
import { closed } from '../core/errors/errors.js'
import { offAbort, onAbort } from '../core/loop/abort.js'

/** Runs `work` with a signal that aborts when the caller's does, or with `ERR_CLOSED` when the store closes. */
export async function untilStopped<T>(
  { shutdown }: StoreContext,
  given: AbortSignal | undefined,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  given?.throwIfAborted()
  if (shutdown.isClosing) throw closed()
  const stop = new AbortController()
  const abort = (): void => stop.abort(given?.reason)
  onAbort(given, abort)
  const unregister = shutdown.add('consumers', async () => stop.abort(closed()))
  try {
    return await work(stop.signal)
  } finally {
    offAbort(given, abort)
    unregister()
  }
}
