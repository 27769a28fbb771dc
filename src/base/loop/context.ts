// Preserves the caller's async context, as AsyncLocalStorage sees it, for callbacks that run later.
import { AsyncResource } from 'node:async_hooks'

const NAME = 'tetralog.callback'

/**
 * Binds a function to the current async context. If one invocation changes its context, for example with `enterWith()`,
 * the change affects neither the next invocation nor the invoker.
 */
export function bindAsyncContext<A extends readonly unknown[], R>(
  run: (...args: A) => R,
): (...args: A) => R {
  const present = new AsyncResource(NAME)
  return (...args) =>
    present.runInAsyncScope(() =>
      // Before version 24, Node.js stores such changes in the running resource, so each invocation needs its own.
      new AsyncResource(NAME).runInAsyncScope(() => run(...args)),
    )
}
