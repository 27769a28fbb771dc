// Rejections whose stack names the caller. The engine answers when no function of the caller runs, so the stack of a
// new error would name nobody. Remembering the stack of each call would slow down the calls that succeed. But V8 knows
// which functions wait for a promise while a callback settles it, so the stack is taken there, for failed calls only.
import { makeRoomForCallers, TetralogError } from './errors.js'

const { captureStackTrace } = Error

/** Replaces the stack of a TetralogError by the calls that led to the function `below`, and returns the error. */
export function withCallerStack(error: unknown, below: (...args: never) => unknown): unknown {
  if (!(error instanceof TetralogError)) return error
  const done = makeRoomForCallers()
  captureStackTrace?.(error, below)
  done()
  return error
}

/**
 * Rejects the promise that `resolve` belongs to, after some microtasks. The error's stack names the functions that wait
 * for the promise. `done` is called after their callbacks.
 */
export function rejectTraced(
  resolve: (value: PromiseLike<never>) => void,
  error: unknown,
  done?: () => void,
): void {
  let begin: (() => void) | undefined
  const begun = new Promise<void>((go) => {
    begin = go
  })
  const failing = begun.then(function fail(): never {
    withCallerStack(error, fail)
    // Not earlier, because V8 follows a promise only if exactly one other waits for it.
    if (done !== undefined) failing.then(undefined, done)
    throw error
  })
  // Resolved first, because the promise has to wait for this one before it fails.
  resolve(failing)
  begin?.()
}
