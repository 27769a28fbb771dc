// Checks the oldest and the newest events of each fact against changed schemas, so that a deployment fails instead of its
// commands. Checking all of them would make a start as slow as the store is large.

import { within } from '../core/loop/time.js'
import { TIMEOUTS } from '../core/loop/timeouts.js'
import { LogQuery } from '../core/read/query.js'
import type { Session } from '../core/read/session.js'
import { dataKeys } from '../personal/hook.js'
import type { PayloadSchemas } from './payloads/payload-schemas.js'

/** How many events are read at each end of a fact's history. */
const SAMPLE = 1000

/** Throws ERR_MISSING_FIELD. A bucket or a vault that fails or is slow leaves its events unchecked. */
export async function checkSampledEvents(
  session: Session,
  { facts, requiredFields }: PayloadSchemas,
): Promise<void> {
  const abort = new AbortController()
  const refusalOf = async (fact: string, backwards: boolean): Promise<Error | undefined> => {
    const decrypt = dataKeys(session) !== undefined
    const options = { limit: SAMPLE, backwards, signal: abort.signal, decrypt }
    for await (const event of new LogQuery(session, [{ fact: [fact] }], options)) {
      if (event.redacted || event.erased) continue
      try {
        const refusal = requiredFields?.examine(event, event.payload)
        if (refusal !== undefined) return refusal
      } catch {
        // An unreadable payload is reported to the code that reads it.
      }
    }
    return undefined
  }
  const checks = [false, true].flatMap((backwards) =>
    facts.map((fact) =>
      within(TIMEOUTS.sampledEvents, refusalOf(fact, backwards), undefined).catch(() => undefined),
    ),
  )
  const refusal = (await Promise.all(checks)).find((one) => one !== undefined)
  abort.abort()
  if (refusal !== undefined) throw refusal
}
