import { emitWarning } from './platform.js'
import { printableLines } from './printable.js'

/**
 * There is no code for an operational condition. That is an entry of `problems()`, which `Conditions` logs, or a member
 * of a call's result.
 */
type WarningCode =
  | 'TETRALOG_PROBLEM'
  | 'TETRALOG_PROBLEM_ENDED'
  | 'TETRALOG_HANDLER_FAILED'
  | 'TETRALOG_BUG'

export function warn(code: WarningCode, message: string, detail?: string): void {
  emitWarning(printableLines(message), {
    type: 'TetralogWarning',
    code,
    ...(detail !== undefined && { detail: printableLines(detail) }),
  })
}

/** The method of a `Store` or a `Delivery` that tells adapters whether an error may quote decrypted data. */
export const DECRYPTS = Symbol.for('tetralog.decrypts')
