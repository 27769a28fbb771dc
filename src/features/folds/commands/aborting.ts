// What a command's signal does once its append is queued. An append that is not sent yet is withdrawn, and the command
// rejects with the signal's reason, which always means that nothing is stored. A sent append gets one more second.
import { ABORT_GRACE_MS, commandAborted } from '../../../base/command-aborted.js'
import { offAbort, onAbort } from '../../../base/loop/abort.js'
import { systemTime, type Timer } from '../../../base/loop/time.js'
import type { DecisionAppend } from './decision-append.js'

/** Settles like the outcome of an append, unless its signal ends the wait. */
export function unlessAbandoned<S, T>(append: DecisionAppend<S>, outcome: Promise<T>): Promise<T> {
  const { signal } = append
  if (signal === undefined) return outcome
  const { queue } = append.request.context
  return new Promise((resolve, reject) => {
    let timer: Timer | undefined
    // The queue itself refuses an append that is still waiting for its schema.
    const withdraw = (awaitsSent: boolean): boolean =>
      append.pending === undefined || queue.withdraw(append.pending, awaitsSent)
    const abandon = (): void => {
      if (withdraw(false)) reject(signal.reason)
      else reject(commandAborted(signal.reason, append.isStored || 'unknown'))
    }
    const abort = (): void => {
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
