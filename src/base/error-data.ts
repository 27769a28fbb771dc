// RPC errors, and the serialization of errors for RPC.
import { messageOf } from './describe.js'
import { CodedError, type ErrorFields, explainOlderWriter, fromNative } from './errors.js'

export interface ErrorData extends ErrorFields {
  readonly [field: string]: unknown
}

/** Turns an error into plain data. One without a code is a call that could not be done as it was given. */
export function toData(thrown: unknown): ErrorData {
  const error = fromNative(thrown)
  if (error instanceof CodedError) {
    return { ...error, message: error.message, retryable: error.retryable }
  }
  return {
    code: 'ERR_INVALID_ARGUMENT',
    message: `The call has failed: ${messageOf(error)}`,
    argument: 'call',
  }
}

export function fromData(error: ErrorData): Error {
  const { code, message, written, retryable, ...details } = explainOlderWriter(error)
  return new CodedError({ code, message, written, retryable }, details)
}

/** Says that a server does not answer. */
export function unreachable(url: string, reason: string): ErrorData {
  const message = `The server at ${url} cannot be reached: ${reason}. Check that it runs, and try again.`
  return { code: 'ERR_UNREACHABLE', message, retryable: true, url }
}

/** Says that the writer of a directory does not answer. */
export function writerSilent(path: string, pid: number | undefined): ErrorData {
  const writer = pid === undefined ? 'another process' : `process ${pid}`
  const message = `The store at ${path} is written by ${writer}, which does not answer: resume or stop that process, and try again.`
  return { code: 'ERR_LOCKED', message, retryable: true, path, pid }
}

/** Returns the error for a peer that is not the expected one, or does not speak the RPC protocol. */
export function otherStore(path: string, problem: string): ErrorData {
  return { code: 'ERR_FORMAT', message: `${path}: ${problem}.`, path }
}

/** Says that the other side is of an older version. */
export function unknownCall(name: string): ErrorData {
  const message = `The process that writes the store runs an older version, without the call '${name}': upgrade it.`
  return { code: 'ERR_FORMAT', message, path: '', isUnknownCall: true }
}

export const isUnknownCall = (error: unknown): boolean =>
  (error as { readonly isUnknownCall?: boolean }).isUnknownCall === true

/** Says that a client has reconnected during a call, with a token that covers other events. */
export function limitsChanged(): ErrorData {
  const message =
    'This call began with one token, and the next token is limited to other events: make the call again.'
  return { code: 'ERR_FORBIDDEN', message, needed: 'read' }
}

/** Says that the server's log lacks the event that its client has seen last. */
export function diverged(position: number): ErrorData {
  const message = `The server's log no longer has the event that this client has seen at position ${position}: it was restored from a backup, or has lost what was not synced. Further calls use the log as it is now.`
  return { code: 'ERR_CHECKPOINT_DIVERGED', message, position }
}
