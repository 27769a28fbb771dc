// Converts errors to and from the plain data that RPC sends, and defines the errors of RPC itself.
import { messageOf } from './describe.js'
import { CodedError, type ErrorFields, fromNative, hasCode } from './errors.js'

export interface ErrorData extends ErrorFields {
  readonly [field: string]: unknown
}

/** Converts an error to plain data. An error that is not a TetralogError is reported as an invalid argument. */
export function toData(thrown: unknown): ErrorData {
  const error = fromNative(thrown)
  if (error instanceof CodedError) {
    return { ...error, message: error.message, retryable: error.retryable }
  }
  return {
    code: 'ERR_INVALID_ARGUMENT',
    message: `The call failed: ${messageOf(error)}`,
    argument: 'call',
  }
}

export function fromData(error: ErrorData): Error {
  const { code, message, written, retryable, ...details } = error
  return new CodedError({ code, message, written, retryable }, details)
}

export function unreachable(url: string, reason: string): ErrorData {
  const message = `The server at ${url} cannot be reached: ${reason}. Check that it is running, and try again.`
  return { code: 'ERR_UNREACHABLE', message, retryable: true, url, reason }
}

/** The process that writes a shared directory does not respond. */
export function writerUnresponsive(path: string, pid: number | undefined): ErrorData {
  const writer = pid === undefined ? 'another process' : `process ${pid}`
  const message = `The store at ${path} is written by ${writer}, which does not answer: resume or stop that process, and try again.`
  return { code: 'ERR_LOCKED', message, retryable: true, path, pid }
}

/** The peer is not the expected store, or does not speak the RPC protocol. */
export function otherStore(path: string, problem: string): ErrorData {
  return { code: 'ERR_FORMAT', message: `${path}: ${problem}.`, path }
}

/**
 * The two sides of a connection have different protocols. Either side may detect that, and the message is for the one
 * that has connected.
 */
export function otherRelease(ofClient: number, ofServer: number): ErrorData {
  const age = ofClient < ofServer ? 'an older' : 'a newer'
  const message = `This process runs ${age} release of Tetralog than the one that serves or writes the store (protocol ${ofClient}, not ${ofServer}). Stop every process of the store, and start them all with the newer release.`
  return { code: 'ERR_FORMAT', message, path: '' }
}

/** The client reconnected during a call, with a token that covers different events. */
export function limitsChanged(): ErrorData {
  const message =
    'This call began with one token, and the next token is limited to other events: make the call again.'
  return { code: 'ERR_FORBIDDEN', message, needed: 'read' }
}

/** Whether a call was cut short because its server was restored. That says nothing about the caller's own checkpoint. */
export const isLogReplaced = (error: unknown): boolean =>
  hasCode(error, 'ERR_CHECKPOINT_DIVERGED') && (error as ErrorData).isLogReplaced === true

/** The server's log no longer has the last event that the client saw. */
export function diverged(position: number): ErrorData {
  const message = `The server's log no longer has the event that this client saw at position ${position}, or a deletion that it saw: it was restored from a backup, or lost events that were not synced. Further calls use the log as it is now.`
  return { code: 'ERR_CHECKPOINT_DIVERGED', message, position, isLogReplaced: true }
}
