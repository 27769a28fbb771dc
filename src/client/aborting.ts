// What a command's signal does once the command has decided. While no request can have arrived, the command rejects with
// the signal's reason, which always means that nothing is stored. Otherwise it gets one more second.
import { afterAppend } from '../core/errors/coded-error.js'
import { offAbort, onAbort } from '../core/loop/abort.js'
import { ABORT_GRACE_MS, commandAborted } from '../folds/commands/command-aborted.js'

export interface Storing {
  /** Takes the place of the command's signal. */
  readonly signal: AbortSignal | undefined
  /** Must be told whenever it changes whether the append is stored. */
  onWritten(written: boolean | 'unknown'): void
}

export async function withAbortGrace<T>(
  signal: AbortSignal | undefined,
  store: (storing: Storing) => Promise<T>,
): Promise<T> {
  const cutoff = signal && new AbortController()
  let written = false as boolean | 'unknown'
  let timer: ReturnType<typeof setTimeout> | undefined
  const abandon = (): void => cutoff?.abort(signal?.reason)
  const check = (): void => {
    if (signal?.aborted !== true) return
    if (written) timer ??= setTimeout(abandon, ABORT_GRACE_MS)
    else abandon()
  }
  const onWritten: Storing['onWritten'] = (now) => {
    written = now
    check()
  }
  onAbort(signal, check)
  check()
  try {
    return await store({ signal: cutoff?.signal, onWritten })
  } catch (error) {
    if (cutoff?.signal.aborted)
      throw written ? commandAborted(signal?.reason, written) : signal?.reason
    throw written === true ? afterAppend(error) : error
  } finally {
    clearTimeout(timer)
    offAbort(signal, check)
  }
}
