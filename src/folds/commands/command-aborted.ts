// What `Store` and 'tetralog/client' have in common when a command is aborted after its append was sent. The client
// runs in browsers, so this file must not import from Node.js.
import { CodedError } from '../../core/errors/coded-error.js'

/** How long such a command still waits for its outcome. */
export const ABORT_GRACE_MS = 1000

export function commandAborted(reason: unknown, written: true | 'unknown'): Error {
  const message =
    written === true
      ? 'The command was aborted while it was reading its new state. Its events are stored.'
      : 'The command was aborted after its append was sent, and may be stored: repeat it only if it has an id, and otherwise read its events first.'
  const fields = { code: 'ERR_ABORTED', message, written, retryable: written !== true }
  return new CodedError(fields, {}, { cause: reason })
}
