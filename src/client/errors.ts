// The errors that the client raises itself, and those that it reads from a server's responses.
import { CodedError } from '../core/errors/coded-error.js'

/** Problem details (RFC 9457), with the fields of a `TetralogError`. */
export interface ProblemDetails {
  readonly code: string
  readonly detail: string
  readonly status?: number
  readonly written?: boolean | 'unknown'
  readonly retryable?: boolean
  readonly [field: string]: unknown
}

export function errorOf(problem: ProblemDetails, cause?: unknown): CodedError {
  const { code, detail, title: _, status: __, written, retryable, ...fields } = problem
  const options = cause === undefined ? undefined : { cause }
  return new CodedError({ code, message: detail, written, retryable }, fields, options)
}

/** Whether a response's body is an error from Tetralog. Gateways send problem details too. */
export function isOwnProblem(body: unknown): body is ProblemDetails {
  return /^ERR_/.test(Object(body).code)
}

/** The errors of calls that have retried until their time ran out. */
export const timedOut = new WeakSet<Error>()

export const problemOf = (error: CodedError): ProblemDetails => ({
  ...error,
  detail: error.message,
  retryable: error.retryable,
})

/** It does not say whether anything was written, because a proxy may have replaced the server's response. */
export function foreignResponse(url: string, status: number): ProblemDetails {
  const detail = `The response from ${url} has status ${status}, and is not from Tetralog: check the address, and the limits of your proxy.`
  return { code: 'ERR_FORMAT', detail, status, path: url }
}

/** Corrects `written` in an error that was raised without knowledge of the call's earlier attempts. */
export function withWritten(error: unknown, written: boolean | 'unknown'): unknown {
  if (!(error instanceof CodedError) || error.written === written) return error
  return errorOf({ ...problemOf(error), written }, error)
}

/** Translates ERR_NOT_FOUND, which exists only in HTTP, to the code that a `Store` uses for the same mistake. */
export function withStoreErrorCode(problem: ProblemDetails, url: string): ProblemDetails {
  if (problem.code !== 'ERR_NOT_FOUND') return problem
  if (problem.argument) return { ...problem, code: 'ERR_INVALID_ARGUMENT' }
  const detail = `The server at ${url} lacks a route that the client needs: upgrade it, or check the address. ${problem.detail}`
  return { code: 'ERR_FORMAT', detail, path: url, written: false }
}

export const keyMissing = (what: string, subject?: string): CodedError =>
  errorOf({
    code: 'ERR_KEY',
    detail: `${what} needs the keys, which only a Store with the option encryption has. For the clear fields, set decrypt: false in the fold, query(), stream() or subscribe(), or call event.json().`,
    reason: 'missing',
    ...(subject !== undefined && { subject }),
  })
