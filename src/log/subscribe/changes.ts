// Publishes the beginning and the end of a subscription.
import { offAbort, onAbort } from '../../base/loop/abort.js'
import { subscriptionChanges } from '../../base/telemetry.js'
import type { SubscriptionChange } from '../../types/index.js'
import type { Session } from '../read/session.js'

let lastId = 0

/** Publishes the beginning, if somebody listens. Returns the function that publishes the end, once. */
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
  // An abort and the store's close() end it too, even if no loop is there to notice.
  const stopping = { fail: () => end() }
  session.wait(stopping)
  onAbort(signal, stopping.fail)
  publish({ change: 'begin' })
  if (signal?.aborted) end()
  return end
}
