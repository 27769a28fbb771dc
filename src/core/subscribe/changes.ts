// Publishes the start and end of each subscription on a diagnostics channel.

import type { SubscriptionChange } from '../../types/index.js'
import { subscriptionChanges } from '../health/telemetry.js'
import { offAbort, onAbort } from '../loop/abort.js'
import type { Session } from '../read/session.js'

let lastId = 0

/** Publishes the start, if the channel has subscribers. Returns a function that publishes the end, at most once. */
export function publishBegin(
  session: Session,
  subscription: { readonly position: number },
  signal: AbortSignal | undefined,
): ((error?: unknown) => void) | undefined {
  if (!subscriptionChanges.hasSubscribers) return undefined
  const id = ++lastId
  const publish = (more: Pick<SubscriptionChange, 'change' | 'error'>): void => {
    const { position } = subscription
    subscriptionChanges.publish({
      path: session.path,
      id,
      position,
      ...more,
    } satisfies SubscriptionChange)
  }
  let hasEnded = false
  const end = (error?: unknown): void => {
    if (hasEnded) return
    hasEnded = true
    session.done(stopping)
    offAbort(signal, stopping.fail)
    publish({ change: 'end', ...(error !== undefined && { error }) })
  }
  // An abort or the store's close() also ends the subscription, even if no loop is running to notice.
  const stopping = { fail: () => end() }
  session.wait(stopping)
  onAbort(signal, stopping.fail)
  publish({ change: 'begin' })
  if (signal?.aborted) end()
  return end
}
