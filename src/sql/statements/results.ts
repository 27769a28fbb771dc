// Inspects what a program's function returns after it has run statements, or has only built them.
import { isThenable } from '../../core/loop/thenable.js'

export const RETURNED_UNSENT = 'returned a query without running it: call its execute()'

/** Subclasses are left out, because some drivers run their statement only once `then()` is called. */
export const isPlainPromise = (value: unknown): value is Promise<unknown> =>
  (value as object | undefined)?.constructor?.name === 'Promise'

/** Whether a result is a query of Kysely, or a list with one. */
export const isUnsent = (result: unknown): boolean =>
  Array.isArray(result)
    ? result.some(isUnsent)
    : typeof (result as { toOperationNode?: unknown } | undefined)?.toOperationNode === 'function'

/** Whether a result is a thenable, or a list with one. The queries of some drivers start only when they are awaited. */
export const hasThenable = (result: unknown): boolean =>
  isThenable(result) || (Array.isArray(result) && result.some(hasThenable))
