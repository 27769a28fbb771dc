// The async context of callbacks, as an AsyncLocalStorage sees it.
import { AsyncResource } from 'node:async_hooks'

const NAME = 'tetralog.callback'

/**
 * Returns a function that runs in the async context of now, whoever calls it. What one call does to its context, as by
 * `enterWith()`, reaches neither the next call nor the caller.
 */
export function inPresentContext<A extends readonly unknown[], R>(
  run: (...args: A) => R,
): (...args: A) => R {
  const present = new AsyncResource(NAME)
  return (...args) =>
    present.runInAsyncScope(() =>
      // Node.js before 24 keeps changes in the resource that is running, so each call gets one of its own.
      new AsyncResource(NAME).runInAsyncScope(() => run(...args)),
    )
}
