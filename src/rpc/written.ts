// What the error of a remote call says in `written`.

import { type ErrorData, toData } from '../base/error-data.js'
import { failedOutcomes, Outcomes } from '../log/append/receipt.js'

/** Errors that are about the writer that has answered. They say nothing about the call, or about its earlier attempts. */
const OF_THE_WRITER: ReadonlySet<string> = new Set([
  ...['ERR_JOURNAL', 'ERR_BUCKET', 'ERR_OVERLOADED', 'ERR_CLOSED', 'ERR_READ_ONLY'],
  ...['ERR_DISK_FULL', 'ERR_IO', 'ERR_POISONED', 'ERR_CORRUPT'],
  ...['ERR_FORBIDDEN', 'ERR_LOCKED', 'ERR_UNREACHABLE', 'ERR_CALL_EXPIRED'],
])

export const isWriterFailure = ({ code }: Pick<ErrorData, 'code'>): boolean =>
  OF_THE_WRITER.has(code)

/** Returns the error that a retry of a writing call was answered with, as its caller gets it. */
export const afterRetry = (error: ErrorData): ErrorData =>
  isWriterFailure(error) && !error.written ? { ...error, written: 'unknown' } : error

/** The same for the packed outcomes of appends. */
export function outcomesAfterRetry(bytes: Uint8Array): Uint8Array {
  const parts: Uint8Array[] = []
  for (const outcomes = new Outcomes(bytes); !outcomes.atEnd; ) {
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
