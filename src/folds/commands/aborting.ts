// Handles the abort of a command whose append is already queued. An append that has not been sent is withdrawn, and the
// command rejects with the signal's reason, which always means that nothing was stored. For an append that has been
// sent, the command waits one more second for the result.

import { offAbort, onAbort } from '../../core/loop/abort.js'
import { now } from '../../core/loop/platform.js'
import { noteAbortedWait } from '../../core/loop/stalled-calls.js'
import { systemTime, type Timer } from '../../core/loop/time.js'
import { ABORT_GRACE_MS, commandAborted } from './command-aborted.js'
import type { DecisionAppend } from './decision-append.js'

/** Runs the wait for the bucket with a signal that is aborted one second after the command's. */
export async function withDelayedAbort<T>(
  signal: AbortSignal | undefined,
  work: (signal: AbortSignal | undefined) => Promise<T>,
): Promise<T> {
  if (signal === undefined) return await work(undefined)
  const delayed = new AbortController()
  let timer: Timer | undefined
  const abort = (): void => {
    timer = systemTime.after(ABORT_GRACE_MS, () => delayed.abort(signal.reason))
  }
  onAbort(signal, abort)
  try {
    return await work(delayed.signal)
  } finally {
    timer?.cancel()
    offAbort(signal, abort)
  }
}

/** Settles like `outcome`, unless the command is aborted and its append is withdrawn or exceeds the grace period. */
export function withAbortGrace<S, T>(append: DecisionAppend<S>, outcome: Promise<T>): Promise<T> {
  const { signal } = append
  if (signal === undefined) return outcome
  const { queue } = append.request.context
  const since = now()
  return new Promise((resolve, reject) => {
    let timer: Timer | undefined
    // The queue itself refuses an append that is still waiting for its schema.
    const withdraw = (awaitsSent: boolean): boolean =>
      append.pending === undefined || queue.withdraw(append.pending, awaitsSent)
    const abandon = (): void => {
      noteAbortedWait(signal, since)
      if (withdraw(false)) reject(signal.reason)
      else reject(commandAborted(signal.reason, append.isStored || 'unknown'))
    }
    const abort = (): void => {
      noteAbortedWait(signal, since)
      if (withdraw(true)) reject(signal.reason)
      else timer = systemTime.after(ABORT_GRACE_MS, abandon)
    }
    outcome.then(resolve, reject).then(() => {
      timer?.cancel()
      offAbort(signal, abort)
    })
    if (signal.aborted) abort()
    else onAbort(signal, abort)
  })
}
