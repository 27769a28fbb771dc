// Reports the errors of processors and hooks.

import type { Delivery, Store } from '../../index.js'
import { framesOf } from '../core/errors/describe.js'
import { DECRYPTS, warn } from '../core/health/warnings.js'
import { withheld } from '../personal/read/impersonal.js'

/** Whether a store has keys, or an attempt has used personal data. */
export const decrypts = (source: Store | Delivery): boolean =>
  Reflect.get(source, DECRYPTS)?.call(source) === true

/** Warnings end up in logs, which `erase()` cannot reach, so a private error shows only the stack's frames. */
export function warnOfFailure(what: string, error: unknown, isPrivate: boolean): void {
  const text = isPrivate ? withheld(error) : error
  warn('TETRALOG_HANDLER_FAILED', `${what}: ${text}`, isPrivate ? framesOf(error) : undefined)
}
