// Timers and signals, with only what every runtime provides.
import { unlessAborted } from '../core/loop/abort.js'

/** Resolves after `ms`, or as soon as `early` settles. It always clears its timer. */
export async function sleep(
  ms: number,
  signal?: AbortSignal,
  early?: Promise<unknown>,
): Promise<void> {
  let timer: ReturnType<typeof setTimeout> | undefined
  const elapsed = new Promise((resolve) => {
    timer = setTimeout(resolve, ms)
    early?.then(resolve, resolve)
  })
  await Promise.resolve(unlessAborted(elapsed, signal)).finally(() => clearTimeout(timer))
}

/** Replaces the signal's own method, which React Native lacks. */
export function throwIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted) throw signal.reason
}
