// Corrects the field `written` in the errors of resent calls, whose earlier attempts may have been stored.

import { failedOutcomes, Outcomes } from '../../core/append/receipt.js'
import { type ErrorData, toData } from '../../core/errors/error-data.js'

/** Errors that describe the state of the writer. They reveal nothing about the outcome of earlier attempts. */
const WRITER_FAILURES: ReadonlySet<string> = new Set([
  ...['ERR_JOURNAL', 'ERR_BUCKET', 'ERR_OVERLOADED', 'ERR_CLOSED', 'ERR_READ_ONLY'],
  ...['ERR_DISK_FULL', 'ERR_IO', 'ERR_POISONED', 'ERR_CORRUPT'],
  ...['ERR_FORBIDDEN', 'ERR_LOCKED', 'ERR_UNREACHABLE', 'ERR_CALL_EXPIRED'],
])

export const isWriterFailure = ({ code }: Pick<ErrorData, 'code'>): boolean =>
  WRITER_FAILURES.has(code)

/** Marks the outcome of a resent write as unknown if the error does not rule out that an earlier attempt was stored. */
export const afterRetry = (error: ErrorData): ErrorData =>
  isWriterFailure(error) && !error.written ? { ...error, written: 'unknown' } : error

/** Applies `afterRetry()` to each error in the packed outcomes of appends. */
export function outcomesAfterRetry(bytes: Uint8Array): Uint8Array {
  const parts: Uint8Array[] = []
  for (const outcomes = new Outcomes(bytes); !outcomes.atEnd;) {
    const { offset, sequence } = outcomes
    const error = outcomes.failed ? toData(outcomes.error()) : undefined
    outcomes.next()
    parts.push(
      error !== undefined && isWriterFailure(error)
        ? failedOutcomes([sequence], afterRetry(error))
        : bytes.subarray(offset, outcomes.offset),
    )
  }
  return Buffer.concat(parts)
}
