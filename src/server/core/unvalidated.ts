// Warns when a server accepts payloads that its program's schemas would have validated. Schemas are code, so they cannot
// be sent to the server's thread. RPC clients do not count, because they can have schemas of their own.
import { warn } from '../../base/warnings.js'

/** Each server has its own thread, and so its own copy of this. */
let shouldWarn = false

export function warnOfNextAppend(): void {
  shouldWarn = true
}

/** Called for each append over HTTP or gRPC. */
export function noteAppend(): void {
  if (!shouldWarn) return
  shouldWarn = false
  warn(
    'TETRALOG_UNCHECKED',
    "A client is appending without validation, because the store's schemas do not apply to its server: export them from a module, and pass its path to serve() in the option schemas.",
  )
}
