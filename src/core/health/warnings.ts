import { printable } from '../errors/printable.js'
import { emitWarning } from '../loop/platform.js'

/** Users' text must not begin a line of a log, so only the indented frames of a stack keep their line breaks. */
const inOneLine = (text: string): string =>
  text
    .split(/\n(?= {4}at )/)
    .map(printable)
    .join('\n')

/**
 * There is no code for an operational condition. That is an entry of `problems()`, which `Conditions` logs, or a member
 * of a call's result.
 */
type WarningCode =
  'TETRALOG_PROBLEM' | 'TETRALOG_PROBLEM_ENDED' | 'TETRALOG_HANDLER_FAILED' | 'TETRALOG_BUG'

export function warn(code: WarningCode, message: string, detail?: string): void {
  emitWarning(inOneLine(message), {
    type: 'TetralogWarning',
    code,
    ...(detail !== undefined && { detail: inOneLine(detail) }),
  })
}

/** The method of a `Store` or a `Delivery` that tells adapters whether an error may quote decrypted data. */
export const DECRYPTS = Symbol.for('tetralog.decrypts')
