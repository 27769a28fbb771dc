// Checks the oldest event of each fact against changed schemas, so that a deployment fails instead of its commands.

import { within } from '../../base/loop/time.js'
import { TIMEOUTS } from '../../base/timeouts.js'
import { LogQuery } from '../../log/read/query.js'
import type { Session } from '../../log/read/session.js'

/** How many erased, redacted or unreadable events of a fact are passed over. */
const MAX_PASSED = 64

/** Throws ERR_MISSING_FIELD. A bucket or a vault that fails or is slow leaves its events unchecked. */
export async function checkOldestEvents(session: Session, facts: readonly string[]): Promise<void> {
  const abort = new AbortController()
  const refusalOf = async (fact: string): Promise<Error | undefined> => {
    const options = { limit: MAX_PASSED, signal: abort.signal, decrypt: session.keys !== undefined }
    for await (const event of new LogQuery(session, [{ fact: [fact] }], options)) {
      if (event.redacted || event.erased) continue
      try {
        return session.requiredFields?.examine(event, event.payload)
      } catch {
        // An unreadable payload is reported to the code that reads it.
      }
    }
    return undefined
  }
  const checks = facts.map((fact) =>
    within(TIMEOUTS.oldestEvents, refusalOf(fact), undefined).catch(() => undefined),
  )
  const refusal = (await Promise.all(checks)).find((one) => one !== undefined)
  abort.abort()
  if (refusal !== undefined) throw refusal
}
