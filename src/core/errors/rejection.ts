// Gives rejections a stack trace that shows the caller. When the engine responds, none of the caller's functions is
// running, so a new error would have a useless stack. Capturing a stack at every call would slow down the calls that
// succeed. However, V8 can list the async functions that await a promise while a callback is settling it. The stack is
// captured at that moment, and only for calls that fail.
import { raiseStackTraceLimit, TetralogError } from './errors.js'

const { captureStackTrace } = Error

/** Recaptures the stack of a TetralogError, omitting `below` and the frames that it called. Returns the error. */
export function withCallerStack(error: unknown, below: (...args: never) => unknown): unknown {
  if (!(error instanceof TetralogError)) return error
  const done = raiseStackTraceLimit()
  captureStackTrace?.(error, below)
  done()
  return error
}

/**
 * Rejects the promise of `resolve` after a few microtasks, with a stack that shows the functions awaiting it. `done` is
 * called after their callbacks.
 */
export function rejectTraced(
  resolve: (value: PromiseLike<never>) => void,
  error: unknown,
  done?: () => void,
): void {
  const { promise: begun, resolve: begin } = Promise.withResolvers<void>()
  const failing = begun.then(function fail(): never {
    withCallerStack(error, fail)
    // This must come after the capture, because V8 follows a promise only if it has exactly one reaction.
    if (done !== undefined) failing.then(undefined, done)
    throw error
  })
  // The caller's promise must adopt `failing` before that rejects, or V8 cannot find the caller.
  resolve(failing)
  begin()
}
