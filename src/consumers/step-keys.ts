// The idempotency keys of a handler's appends and commands. After a restore, the handled event may be appended again, with
// the same id but another link. Its effects must then get the same ids as before, because other systems may know them.

import { isUnusedNow, receiptFor } from '../core/append/idempotency.js'
import type { StoreContext } from '../core/context.js'
import { stringifyJson } from '../core/loop/platform.js'
import { hasGeneratedId } from '../core/read/event.js'
import type { RecordedEvent } from '../types/index.js'

/** The consumer on whose behalf a step runs. */
export interface StepOwner {
  readonly context: StoreContext
  readonly name: string
  /** How often it was reset with `again`. Appends are deduplicated only within one generation. */
  readonly generation: number
}

/** For each store, the last step that is still looking for its key. Later steps wait for it, to keep the order of calls. */
const starting = new WeakMap<StoreContext, Promise<void>>()

/** Resolves once all steps so far have made their calls, which their handlers may not have awaited. */
export const stepsStarted = (context: StoreContext): Promise<void> | undefined =>
  starting.get(context)

/** Calls `act` with the key of a step. That happens at once, unless a key has to be looked up. */
export function withStepKey<T>(
  { context, name, generation }: StepOwner,
  event: RecordedEvent,
  step: unknown,
  act: (idempotencyKey: Uint8Array) => Promise<T>,
): Promise<T> {
  const { session, info } = context
  const keyOf = (cause: unknown) =>
    Buffer.from(stringifyJson(['consumer', info.id, generation, name, cause, step]))
  // Releases up to 0.2.0 used the link for all events, and one of them may have run this step.
  const byLink = keyOf(Buffer.from(event.link).toString('hex'))
  const key = hasGeneratedId(event) ? byLink : keyOf([event.entity, event.id])
  const isCertain = key === byLink || isUnusedNow(session, byLink)
  const before = starting.get(context)
  if (isCertain && before === undefined) return act(key)
  const begun = Promise.all([!isCertain && receiptFor(session, byLink), before]).then(
    ([earlier]) => [act(earlier ? byLink : key)] as const,
  )
  const last = Promise.allSettled([begun, before]).then(() => {
    if (starting.get(context) === last) starting.delete(context)
  })
  starting.set(context, last)
  return begun.then(([result]) => result)
}
