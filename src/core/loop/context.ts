// Preserves the caller's async context, as AsyncLocalStorage sees it, for callbacks that run later.
import { AsyncResource } from 'node:async_hooks'

const NAME = 'tetralog.callback'

/**
 * Binds a function to the current async context. If one invocation changes its context, for example with `enterWith()`,
 * the change affects neither the next invocation nor the invoker.
 */
export function bindAsyncContext<A extends unknown[], R>(
  run: (...args: A) => R,
): (...args: A) => R {
  const present = new AsyncResource(NAME)
  return (...args) => present.runInAsyncScope(run, undefined, ...args)
}

export type AsyncContext = Pick<AsyncResource, 'runInAsyncScope'>

export const presentContext = (): AsyncContext => new AsyncResource(NAME)

/** Calls a function in the current async context, which is not affected if the function changes its own. */
export function inOwnAsyncContext<A extends unknown[], R>(run: (...args: A) => R, ...args: A): R {
  return new AsyncResource(NAME).runInAsyncScope(run, undefined, ...args)
}
